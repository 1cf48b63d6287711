// The tour of Apache's own client.

import java.io.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.admin.Config;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.config.*;
import org.apache.kafka.common.errors.ElectionNotNeededException;
import org.apache.kafka.common.errors.NoReassignmentInProgressException;
import org.apache.kafka.common.errors.WakeupException;
import org.apache.kafka.common.quota.*;
import org.apache.kafka.common.serialization.*;

public class Tour {
    static final List<String> CODECS = List.of("none", "gzip", "snappy", "lz4", "zstd");
    static final int EACH = 300;
    /** What the test reads. Log4j prints the client's errors to System.out, which main redirects. */
    static final java.io.PrintStream RESULTS = System.out;
    /** A file of properties that say how the user authenticates, or null. */
    static final String LOGIN = System.getenv("LOGIN_PROPERTIES");

    static Properties secured(Map<String, Object> config) {
        var all = new Properties();
        all.putAll(config);
        if (LOGIN == null) return all;
        try (var file = new FileReader(LOGIN)) {
            all.load(file);
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
        return all;
    }

    static void check(boolean right, Object what) {
        if (!right) throw new AssertionError(what);
    }

    static Producer<String, String> producer(String bootstrap, Map<String, Object> more) {
        var config = new HashMap<String, Object>(more);
        config.put("bootstrap.servers", bootstrap);
        return new KafkaProducer<>(secured(config), new StringSerializer(), new StringSerializer());
    }

    static Consumer<String, String> consumer(String bootstrap) {
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap,
            "enable.auto.commit", false, "auto.offset.reset", "none");
        return new KafkaConsumer<>(secured(config), new StringDeserializer(), new StringDeserializer());
    }

    static List<ConsumerRecord<String, String>> read(Consumer<String, String> consumer, int count) {
        var records = new ArrayList<ConsumerRecord<String, String>>();
        long deadline = System.nanoTime() + 30_000_000_000L;
        while (records.size() < count && System.nanoTime() < deadline)
            consumer.poll(Duration.ofMillis(500)).forEach(records::add);
        check(records.size() == count, records.size() + " of " + count + " records");
        return records;
    }

    /** Each broker learns of a change at its own time, as in Kafka. */
    static void waitUntilListed(Admin admin, String topic, boolean isListed) throws Exception {
        long deadline = System.nanoTime() + 30_000_000_000L;
        while (admin.listTopics().names().get().contains(topic) != isListed) {
            check(System.nanoTime() < deadline, "the list of topics is old");
            Thread.sleep(50);
        }
    }

    /** The first description that has the entry. Any broker may answer, and may not know of the change yet. */
    static Config waitForConfig(Admin admin, ConfigResource resource, ConfigEntry entry) throws Exception {
        var options = new DescribeConfigsOptions().includeSynonyms(true).includeDocumentation(true);
        long deadline = System.nanoTime() + 30_000_000_000L;
        while (true) {
            var config = admin.describeConfigs(List.of(resource), options).all().get().get(resource);
            var found = config.get(entry.name());
            if (found != null && entry.value().equals(found.value())) return config;
            check(System.nanoTime() < deadline, config);
            Thread.sleep(50);
        }
    }

    static void tour(String bootstrap, String topic) throws Exception {
        var admin = Admin.create(secured(Map.of("bootstrap.servers", bootstrap)));
        var cluster = admin.describeCluster();
        check(cluster.nodes().get().size() == 3, cluster.nodes().get());
        var wanted = new NewTopic(topic, 3, (short) 3).configs(Map.of("retention.ms", "3600000"));
        var created = admin.createTopics(List.of(wanted));
        check(created.numPartitions(topic).get() == 3, "partitions");
        check(created.config(topic).get().get("retention.ms").value().equals("3600000"), "config");
        waitUntilListed(admin, topic, true);

        for (String codec : CODECS) for (boolean idempotent : new boolean[] {false, true}) {
            var producer = producer(bootstrap,
                Map.of("compression.type", codec, "enable.idempotence", idempotent));
            var sent = new ArrayList<Future<RecordMetadata>>();
            for (int n = 0; n < EACH; n++) {
                var record = new ProducerRecord<>(topic, "k" + n, codec + idempotent + n);
                record.headers().add("h", new byte[] {1}).add("h", new byte[] {2});
                sent.add(producer.send(record));
            }
            for (var future : sent) future.get();
            producer.close();
        }
        int count = EACH * CODECS.size() * 2;
        var consumer = consumer(bootstrap);
        var partitions = consumer.partitionsFor(topic).stream()
            .map(it -> new TopicPartition(topic, it.partition())).toList();
        consumer.assign(partitions);
        consumer.seekToBeginning(partitions);
        var records = read(consumer, count);
        check(records.stream().map(ConsumerRecord::value).distinct().count() == count, "distinct");
        check(records.get(0).headers().toArray().length == 2, "headers");

        var first = partitions.get(0);
        long end = consumer.endOffsets(List.of(first)).get(first);
        long last = records.stream().filter(it -> it.partition() == first.partition())
            .mapToLong(ConsumerRecord::timestamp).max().getAsLong();
        long found = consumer.offsetsForTimes(Map.of(first, last)).get(first).offset();
        check(0 < found && found < end, "offset by time " + found);
        consumer.assign(List.of(first));
        consumer.seek(first, end - 5);
        check(read(consumer, 5).get(0).offset() == end - 5, "offset");
        consumer.close();
        administrate(admin, topic, first, end);
        findNothing(admin);
        admin.deleteTopics(List.of(topic)).all().get();
        waitUntilListed(admin, topic, false);
        admin.close();
    }

    /** Everything that the broker says it can. */
    static void administrate(Admin admin, String topic, TopicPartition partition, long end)
            throws Exception {
        var described = admin.describeTopics(List.of(topic)).allTopicNames().get().get(topic);
        check(described.partitions().get(0).isr().size() == 3, described);
        var byId = TopicCollection.ofTopicIds(List.of(described.topicId()));
        check(admin.describeTopics(byId).allTopicIds().get().size() == 1, "by id");
        var resource = new ConfigResource(ConfigResource.Type.TOPIC, topic);
        var entry = new ConfigEntry("retention.ms", "7200000");
        var set = List.of(new AlterConfigOp(entry, AlterConfigOp.OpType.SET));
        admin.incrementalAlterConfigs(Map.of(resource, set)).all().get();
        var config = waitForConfig(admin, resource, entry);
        check(config.get("retention.ms").synonyms().size() == 1, config);
        check(config.get("segment.bytes").synonyms().get(0).name().equals("log.segment.bytes"), config);
        var brokers = new ConfigResource(ConfigResource.Type.BROKER, "");
        var partitions = new AlterConfigOp(new ConfigEntry("num.partitions", "1"), AlterConfigOp.OpType.SET);
        admin.incrementalAlterConfigs(Map.of(brokers, List.of(partitions))).all().get();
        waitForConfig(admin, brokers, partitions.configEntry());
        admin.createPartitions(Map.of(topic, NewPartitions.increaseTo(5))).all().get();
        for (var spec : List.of(OffsetSpec.earliest(), OffsetSpec.latest(), OffsetSpec.maxTimestamp()))
            admin.listOffsets(Map.of(partition, spec)).all().get();
        var deleted = admin.deleteRecords(Map.of(partition, RecordsToDelete.beforeOffset(end - 5)));
        check(deleted.lowWatermarks().get(partition).get().lowWatermark() == end - 5, "trim");
        var nodes = admin.describeCluster().nodes().get().stream().map(Node::id).toList();
        check(admin.describeLogDirs(nodes).allDescriptions().get().size() == 3, "log dirs");
        check(admin.describeMetadataQuorum().quorumInfo().get().voters().size() == 3, "quorum");
        admin.describeProducers(List.of(partition)).all().get();
        var elected = admin.electLeaders(ElectionType.UNCLEAN, Set.of(partition)).partitions().get();
        check(elected.get(partition).get() instanceof ElectionNotNeededException, elected);
        reassign(admin, partition);
    }

    /** A partition leaves a broker and returns to it. */
    static void reassign(Admin admin, TopicPartition partition) throws Exception {
        var nodes = admin.describeCluster().nodes().get().stream().map(Node::id).sorted().toList();
        for (var replicas : List.of(List.of(nodes.get(1), nodes.get(0)), nodes)) {
            var wanted = Optional.of(new NewPartitionReassignment(replicas));
            admin.alterPartitionReassignments(Map.of(partition, wanted)).all().get();
            long deadline = System.nanoTime() + 30_000_000_000L;
            while (!admin.listPartitionReassignments().reassignments().get().isEmpty()) {
                check(System.nanoTime() < deadline, "the partition does not arrive");
                Thread.sleep(50);
            }
            var described = admin.describeTopics(List.of(partition.topic())).allTopicNames().get();
            var now = described.get(partition.topic()).partitions().get(partition.partition()).replicas();
            check(now.stream().map(Node::id).toList().equals(replicas), now);
        }
        var cancelled = admin.alterPartitionReassignments(Map.of(partition, Optional.empty()));
        try {
            cancelled.all().get();
            throw new AssertionError("there was nothing to cancel");
        } catch (ExecutionException refused) {
            check(refused.getCause() instanceof NoReassignmentInProgressException, refused);
        }
    }

    /** A new cluster has no rules, quotas, users and transactions. */
    static void findNothing(Admin admin) throws Exception {
        check(admin.describeAcls(AclBindingFilter.ANY).values().get().isEmpty(), "rules");
        var quotas = admin.describeClientQuotas(ClientQuotaFilter.all()).entities();
        check(quotas.get().isEmpty(), "quotas");
        var users = admin.describeUserScramCredentials().all().get().keySet();
        check(users.equals(LOGIN == null ? Set.of() : Set.of("admin")), users);
        admin.listTransactions().all().get();
    }

    static void write(String bootstrap, String topic, long seconds) throws Exception {
        var producer = producer(bootstrap, Map.of("linger.ms", 2, "delivery.timeout.ms", 60_000));
        long end = System.nanoTime() + seconds * 1_000_000_000L;
        for (int n = 0; System.nanoTime() < end; n++) {
            String text = "" + n;
            producer.send(new ProducerRecord<>(topic, text, text), (done, error) -> {
                if (error == null) RESULTS.println(text);
            });
            if (n % 10 == 0) Thread.sleep(5);
        }
        producer.close();
    }

    static void member(String bootstrap, String topic, String group, String protocol, String instance) {
        var config = new HashMap<String, Object>(Map.of("bootstrap.servers", bootstrap,
            "group.id", group, "auto.offset.reset", "earliest", "auto.commit.interval.ms", 500));
        if (protocol.equals("cooperative"))
            config.put("partition.assignment.strategy",
                "org.apache.kafka.clients.consumer.CooperativeStickyAssignor");
        else config.put("group.protocol", protocol);
        if (instance != null) config.put("group.instance.id", instance);
        var consumer = new KafkaConsumer<>(secured(config), new StringDeserializer(), new StringDeserializer());
        var main = Thread.currentThread();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            consumer.wakeup();
            try {
                main.join();
            } catch (InterruptedException ignored) {
                // The process ends anyway.
            }
        }));
        consumer.subscribe(List.of(topic));
        try {
            while (true)
                consumer.poll(Duration.ofMillis(200)).forEach(it -> RESULTS.println(it.value()));
        } catch (WakeupException stopped) {
            consumer.close();
        }
    }

    public static void main(String[] args) throws Exception {
        System.setOut(System.err);
        if (args[0].equals("tour")) tour(args[1], args[2]);
        else if (args[0].equals("member"))
            member(args[1], args[2], args[3], args.length > 4 ? args[4] : "classic",
                args.length > 5 ? args[5] : null);
        else write(args[1], args[2], Long.parseLong(args[3]));
    }
}
