import java.util.function.Function;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.utility.DockerImageName;

/** Runs its arguments against a container of each of Testcontainers' classes for Kafka. */
public class Start {
    public static void main(String[] command) throws Exception {
        var image = DockerImageName.parse("ottla-kafka:8.0.0");
        var confluent = image.asCompatibleSubstituteFor("confluentinc/cp-kafka");
        use(new KafkaContainer(image.asCompatibleSubstituteFor("apache/kafka")), it -> it.getBootstrapServers(), command);
        use(new ConfluentKafkaContainer(confluent), it -> it.getBootstrapServers(), command);
        use(new org.testcontainers.containers.KafkaContainer(confluent), it -> it.getBootstrapServers(), command);
        use(new org.testcontainers.containers.KafkaContainer(confluent).withKraft(), it -> it.getBootstrapServers(), command);
    }

    static <C extends GenericContainer<?>> void use(C container, Function<C, String> address, String[] command)
            throws Exception {
        try (container) {
            container.start();
            var client = new ProcessBuilder(command).inheritIO();
            client.environment().put("BOOTSTRAP", address.apply(container));
            if (client.start().waitFor() != 0) {
                throw new IllegalStateException(container.getLogs());
            }
        }
    }
}
