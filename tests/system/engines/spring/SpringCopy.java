import java.util.Map;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.springframework.context.support.GenericApplicationContext;
import org.springframework.kafka.config.TopicBuilder;
import org.springframework.kafka.core.DefaultKafkaConsumerFactory;
import org.springframework.kafka.core.DefaultKafkaProducerFactory;
import org.springframework.kafka.core.KafkaAdmin;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.listener.ConcurrentMessageListenerContainer;
import org.springframework.kafka.listener.ContainerProperties;
import org.springframework.kafka.listener.DeadLetterPublishingRecoverer;
import org.springframework.kafka.listener.DefaultAfterRollbackProcessor;
import org.springframework.kafka.listener.MessageListener;
import org.springframework.kafka.transaction.KafkaTransactionManager;
import org.springframework.util.backoff.FixedBackOff;

/** Copies `input` to `output`, and rejects multiples of N. Arguments: bootstrap servers, N. */
public class SpringCopy {
    public static void main(String[] args) {
        Map<String, Object> servers = Map.of("bootstrap.servers", args[0]);
        var producers = new DefaultKafkaProducerFactory<>(
            servers, new StringSerializer(), new StringSerializer());
        producers.setTransactionIdPrefix("spring-");
        var template = new KafkaTemplate<>(producers);
        var consumers = new DefaultKafkaConsumerFactory<>(
            Map.of("bootstrap.servers", args[0], "group.id", "spring",
                "auto.offset.reset", "earliest", "isolation.level", "read_committed"),
            new StringDeserializer(), new StringDeserializer());

        var properties = new ContainerProperties("input");
        properties.setKafkaAwareTransactionManager(new KafkaTransactionManager<>(producers));
        properties.setMessageListener((MessageListener<String, String>) record -> {
            // The record reaches the log first, so a rejection leaves an aborted copy there.
            template.send("output", record.key(), record.value()).join();
            if (Integer.parseInt(record.value()) % Integer.parseInt(args[1]) == 0) {
                throw new IllegalArgumentException("rejected");
            }
        });
        var container = new ConcurrentMessageListenerContainer<>(consumers, properties);
        container.setConcurrency(3);
        container.setAfterRollbackProcessor(new DefaultAfterRollbackProcessor<>(
            new DeadLetterPublishingRecoverer(template), new FixedBackOff(0, 2), template, true));

        var context = new GenericApplicationContext();
        context.registerBean(KafkaAdmin.class, () -> new KafkaAdmin(servers));
        for (var name : new String[] {"input", "output", "input-dlt"}) {
            var topic = TopicBuilder.name(name).partitions(3).build();
            context.registerBean(name, NewTopic.class, () -> topic);
        }
        context.registerBean(ConcurrentMessageListenerContainer.class, () -> container);
        context.refresh();
    }
}
