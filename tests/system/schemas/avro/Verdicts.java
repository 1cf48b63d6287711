import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.lang.reflect.AccessibleObject;
import java.util.Map;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility.SchemaCompatibilityResult;

/** For each line with a reader's schema and a writer's: whether they are compatible, and the reader as Java prints it. */
public class Verdicts {
    static Schema parse(String text) {
        return new Schema.Parser().setValidateDefaults(false).parse(text);
    }

    static <T extends AccessibleObject> T accessible(T member) {
        member.setAccessible(true);
        return member;
    }

    /**
     * The library assumes that a recursive type is compatible while it compares that type. If the type then fails, the library
     * keeps the results that it built on the assumption. So its checker runs again, with only the failures, until none is new.
     */
    static boolean isCompatible(Schema reader, Schema writer) throws ReflectiveOperationException {
        Class<?> type = Class.forName("org.apache.avro.SchemaCompatibility$ReaderWriterCompatibilityChecker");
        Object checker = accessible(type.getDeclaredConstructor()).newInstance();
        var check = accessible(type.getMethod("getCompatibility", Schema.class, Schema.class));
        var results = (Map<?, ?>) accessible(type.getDeclaredField("mMemoizeMap")).get(checker);
        int failures;
        do {
            failures = results.size();
            if (!passed(check.invoke(checker, reader, writer))) return false;
            results.values().removeIf(Verdicts::passed);
        } while (results.size() > failures);
        return true;
    }

    static boolean passed(Object result) {
        return ((SchemaCompatibilityResult) result).getIncompatibilities().isEmpty();
    }

    /** Null if the library has no verdict. */
    static Boolean reads(Schema reader, Schema writer) {
        try {
            return isCompatible(reader, writer);
        } catch (ReflectiveOperationException error) {
            if (!String.valueOf(error.getCause()).contains("matches multiple fields")) throw new IllegalStateException(error);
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
