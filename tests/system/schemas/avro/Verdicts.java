import java.io.BufferedReader;
import java.io.InputStreamReader;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;

/** For each line with a reader's schema and a writer's: whether they are compatible, and the reader as Java prints it. */
public class Verdicts {
    static Schema parse(String text) {
        return new Schema.Parser().setValidateDefaults(false).parse(text);
    }

    /** Null if the library has no verdict. */
    static Boolean reads(Schema reader, Schema writer) {
        try {
            return SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getResult().getIncompatibilities().isEmpty();
        } catch (RuntimeException error) {
            if (!error.getMessage().contains("matches multiple fields")) throw error;
            return null;
        }
    }

    public static void main(String[] arguments) {
        new BufferedReader(new InputStreamReader(System.in)).lines().forEach(line -> {
            String[] pair = line.split("\t");
            Schema reader = parse(pair[0]);
            System.out.println(reads(reader, parse(pair[1])) + "\t" + reader);
        });
    }
}
