// A transactional consume-transform-produce application with Apache's client; test_routine_events.py
// describes its commands and its output.
//
// java Application BOOTSTRAP PROTOCOL GROUP OUTPUT

import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.*;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.serialization.*;

public class Application implements ConsumerRebalanceListener {
    /** What the test reads. Log4j prints the client's errors to System.out, which main redirects. */
    private static final java.io.PrintStream EVENTS = System.out;
    private final String member;
    private final String output;
    private final Consumer<String, String> consumer;
    private final Producer<String, String> producer;
    private final Set<TopicPartition> assigned = new HashSet<>();
    /** The next subscriptions. An empty one stops the member. */
    private final Queue<List<String>> subscriptions = new ConcurrentLinkedQueue<>();

    private Application(String bootstrap, String protocol, String group, String output, String member) {
        this.member = member;
        this.output = output;
        consumer = new KafkaConsumer<>(Map.of("bootstrap.servers", bootstrap, "group.id", group,
            "group.protocol", protocol, "group.instance.id", member, "enable.auto.commit", false,
            "auto.offset.reset", "earliest", "isolation.level", "read_committed"),
            new StringDeserializer(), new StringDeserializer());
        producer = new KafkaProducer<>(
            Map.of("bootstrap.servers", bootstrap, "transactional.id", group + "-" + member),
            new StringSerializer(), new StringSerializer());
    }

    public static void main(String[] args) {
        System.setOut(System.err);
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        var members = new HashMap<String, Application>();
        for (var input = new Scanner(System.in); input.hasNextLine(); ) {
            var words = List.of(input.nextLine().split(" "));
            var name = words.get(0);
            boolean isNew = !members.containsKey(name);
            if (isNew) members.put(name, new Application(args[0], args[1], args[2], args[3], name));
            members.get(name).subscriptions.add(words.subList(1, words.size()));
            if (isNew) new Thread(members.get(name)::run).start();
            if (words.size() == 1) members.remove(name);
        }
        System.exit(0);
    }

    private void run() {
        retrying(producer::initTransactions);
        while (true) {
            var topics = subscriptions.poll();
            if (topics != null && topics.isEmpty()) break;
            if (topics != null) consumer.subscribe(topics, this);
            var records = consumer.poll(Duration.ofMillis(200));
            if (!records.isEmpty()) transform(records);
        }
        consumer.close();
        producer.close();
        report("stopped", "");
    }

    private void transform(ConsumerRecords<String, String> records) {
        producer.beginTransaction();
        try {
            var offsets = new HashMap<TopicPartition, OffsetAndMetadata>();
            for (var record : records) {
                producer.send(new ProducerRecord<>(output, record.key(), record.value() + "!"));
                offsets.put(new TopicPartition(record.topic(), record.partition()),
                    new OffsetAndMetadata(record.offset() + 1));
            }
            producer.sendOffsetsToTransaction(offsets, consumer.groupMetadata());
            retrying(producer::commitTransaction);
            report("committed", "");
        } catch (ProducerFencedException | InvalidProducerEpochException | FencedInstanceIdException
                | OutOfOrderSequenceException | AuthorizationException | UnsupportedVersionException fatal) {
            throw fatal;
        } catch (KafkaException error) {
            // The abort throws if the client holds the error to be fatal.
            retrying(producer::abortTransaction);
            Throwable cause = error;
            while (cause.getCause() != null) cause = cause.getCause();
            report("aborted", cause.getClass().getSimpleName());
            for (var partition : records.partitions())
                consumer.seek(partition, records.records(partition).get(0).offset());
        }
    }

    private void retrying(Runnable call) {
        while (true) {
            try {
                call.run();
                return;
            } catch (TimeoutException error) {
                report("retried", "TimeoutException");
            }
        }
    }

    @Override
    public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
        assigned.addAll(partitions);
        report("assigned", assigned.size());
    }

    @Override
    public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
        assigned.removeAll(partitions);
        report("assigned", assigned.size());
    }

    private void report(String event, Object detail) {
        EVENTS.println(member + " " + event + " " + detail);
    }
}
