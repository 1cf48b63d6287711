// A program with Kafka Streams: it counts the words of reviews, and joins orders with the payments
// of the same customer that are at most ten seconds apart.
//
// java Shop STREAMS_PROPERTIES

import java.io.FileReader;
import java.io.Reader;
import java.time.Duration;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.JoinWindows;
import org.apache.kafka.streams.kstream.KStream;

public class Shop {
    private static final Duration APART = Duration.ofSeconds(10);
    // Records of one topic can be read long before those of the other one.
    private static final Duration GRACE = Duration.ofDays(1);

    public static void main(String[] args) throws Exception {
        Properties settings = new Properties();
        try (Reader file = new FileReader(args[0])) {
            settings.load(file);
        }
        String prefix = settings.getProperty("application.id");
        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream("reviews")
                .flatMapValues(review -> List.of(review.split(" ")))
                .groupBy((key, word) -> word)
                .count()
                .toStream()
                .mapValues(String::valueOf)
                .to(prefix + "-counts");
        KStream<String, String> orders = timed(builder, "orders");
        KStream<String, String> payments = timed(builder, "payments");
        orders.join(payments, (order, payment) -> order + " " + payment,
                        JoinWindows.ofTimeDifferenceAndGrace(APART, GRACE))
                .to(prefix + "-paid");
        KafkaStreams streams = new KafkaStreams(builder.build(), settings);
        streams.setStateListener((now, before) -> System.out.println("state " + now));
        streams.start();
    }

    /** Values are times in milliseconds. */
    private static KStream<String, String> timed(StreamsBuilder builder, String topic) {
        return builder.stream(topic, Consumed.with(Serdes.String(), Serdes.String())
                .withTimestampExtractor((record, time) -> Long.parseLong((String) record.value())));
    }
}
