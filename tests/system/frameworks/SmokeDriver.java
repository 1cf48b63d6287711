import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import org.apache.kafka.streams.tests.SmokeTestDriver;

/**
 * The driver of Apache's smoke test, with a pause before its verdict. Its check of transactions reads
 * the high watermark before the last stable offset, and so fails if an instance commits in between.
 *
 * <p>Arguments: the bootstrap servers, the guarantee, and a file that exists once the instances have stopped.
 */
public class SmokeDriver {
    private static final int KEYS = 20, RECORDS_PER_KEY = 1000;

    public static void main(String[] arguments) throws InterruptedException {
        var inputs = SmokeTestDriver.generate(arguments[0], KEYS, RECORDS_PER_KEY, Duration.ofSeconds(90));
        // Waits for all results, and does not check transactions.
        SmokeTestDriver.verify(arguments[0], inputs, RECORDS_PER_KEY, false);
        System.out.println("STOP-THE-INSTANCES");
        while (!Files.exists(Path.of(arguments[2]))) {
            Thread.sleep(100);
        }
        SmokeTestDriver.verify(arguments[0], inputs, RECORDS_PER_KEY, arguments[1].equals("exactly_once_v2"));
    }
}
