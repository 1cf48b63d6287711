// Consumes, transforms and produces, with one of the three delivery strategies. Several copies share
// the input. With exactly-once, each has a transactional id of its own.
//
// java Transform BOOTSTRAP STRATEGY INPUT OUTPUT GROUP TRANSACTIONAL_ID

import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public class Transform {
    private static final Duration POLL = Duration.ofMillis(500);

    public static void main(String[] args) throws InterruptedException {
        while (true) {
            try {
                run(args[0], args[1], args[2], args[3], args[4], args[5]);
            } catch (KafkaException | ExecutionException error) {
                // Whatever was not committed is read again.
                System.err.println("begins again after: " + error);
            }
        }
    }

    private static void run(String bootstrap, String strategy, String input, String output,
            String group, String id) throws ExecutionException, InterruptedException {
        Map<String, Object> reading = new HashMap<>();
        reading.put("bootstrap.servers", bootstrap);
        reading.put("group.id", group);
        reading.put("enable.auto.commit", false);
        reading.put("auto.offset.reset", "earliest");
        reading.put("isolation.level", "read_committed");
        reading.put("session.timeout.ms", 10_000);
        Map<String, Object> writing = new HashMap<>();
        writing.put("bootstrap.servers", bootstrap);
        if (strategy.equals("exactly-once")) {
            writing.put("transactional.id", id);
            writing.put("transaction.timeout.ms", 20_000);
        }
        StringDeserializer text = new StringDeserializer();
        StringSerializer bytes = new StringSerializer();
        try (KafkaConsumer<String, String> consumer = new KafkaConsumer<>(reading, text, text);
                KafkaProducer<String, String> producer = new KafkaProducer<>(writing, bytes, bytes)) {
            consumer.subscribe(List.of(input));
            switch (strategy) {
                case "at-most-once" -> atMostOnce(consumer, producer, output);
                case "at-least-once" -> atLeastOnce(consumer, producer, output);
                case "exactly-once" -> exactlyOnce(consumer, producer, output);
                default -> throw new IllegalArgumentException(strategy);
            }
        }
    }

    private static ProducerRecord<String, String> transform(
            ConsumerRecord<String, String> record, String output) {
        return new ProducerRecord<>(output, record.key(), record.value() + "!");
    }

    /** Commits before it works: what a failure interrupts is lost. */
    private static void atMostOnce(KafkaConsumer<String, String> consumer,
            KafkaProducer<String, String> producer, String output) {
        while (true) {
            ConsumerRecords<String, String> records = consumer.poll(POLL);
            consumer.commitSync();
            records.forEach(record -> producer.send(transform(record, output)));
        }
    }

    /** Commits what it has finished: what a failure interrupts may be done twice. */
    private static void atLeastOnce(KafkaConsumer<String, String> consumer,
            KafkaProducer<String, String> producer, String output)
            throws ExecutionException, InterruptedException {
        while (true) {
            List<Future<?>> sent = new ArrayList<>();
            for (ConsumerRecord<String, String> record : consumer.poll(POLL)) {
                sent.add(producer.send(transform(record, output)));
            }
            producer.flush();
            for (Future<?> written : sent) {
                written.get();
            }
            consumer.commitSync();
        }
    }

    /** Commits its results and what it has read in one transaction. */
    private static void exactlyOnce(KafkaConsumer<String, String> consumer,
            KafkaProducer<String, String> producer, String output) {
        producer.initTransactions();
        while (true) {
            ConsumerRecords<String, String> records = consumer.poll(POLL);
            if (records.isEmpty()) {
                continue;
            }
            producer.beginTransaction();
            records.forEach(record -> producer.send(transform(record, output)));
            producer.sendOffsetsToTransaction(records.nextOffsets(), consumer.groupMetadata());
            producer.commitTransaction();
        }
    }
}
