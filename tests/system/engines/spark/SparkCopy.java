import org.apache.spark.sql.SparkSession;

/** Copies `input` to `output`. Arguments: bootstrap servers, checkpoint directory. */
public class SparkCopy {
    public static void main(String[] args) throws Exception {
        SparkSession.builder().master("local[2]").config("spark.ui.enabled", false)
            .config("spark.driver.host", "127.0.0.1").getOrCreate()
            .readStream().format("kafka").option("kafka.bootstrap.servers", args[0])
            .option("subscribe", "input").option("startingOffsets", "earliest").load()
            .select("key", "value")
            .writeStream().format("kafka").option("kafka.bootstrap.servers", args[0])
            .option("topic", "output").option("checkpointLocation", args[1])
            .start().awaitTermination();
    }
}
