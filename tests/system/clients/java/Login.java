// Writes and reads one record as a user, with Apache's own client. The first argument is a file of
// properties that say how the user proves its identity.

import java.io.FileReader;
import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

public class Login {
    public static void main(String[] args) throws Exception {
        var config = new Properties();
        config.load(new FileReader(args[0]));
        config.put("bootstrap.servers", args[1]);
        var timeout = Duration.ofSeconds(Long.parseLong(System.getenv("LOGIN_TIMEOUT")));
        config.put("max.block.ms", timeout.toMillis());
        var partition = new TopicPartition(args[2], 0);
        long offset;
        try (var producer =
                new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            offset = producer.send(new ProducerRecord<>(args[2], 0, null, "hello")).get().offset();
        }
        try (var consumer =
                new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.assign(List.of(partition));
            consumer.seek(partition, offset);
            long deadline = System.nanoTime() + timeout.toNanos();
            while (System.nanoTime() < deadline)
                for (var record : consumer.poll(Duration.ofMillis(500)))
                    if (record.value().equals("hello")) return;
            throw new AssertionError("no record");
        }
    }
}
