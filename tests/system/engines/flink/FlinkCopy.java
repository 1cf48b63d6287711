import java.io.File;
import java.util.Map;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.functions.MapFunction;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.api.common.state.CheckpointListener;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.runtime.state.FunctionInitializationContext;
import org.apache.flink.runtime.state.FunctionSnapshotContext;
import org.apache.flink.streaming.api.checkpoint.CheckpointedFunction;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/** Copies `input` to `output` exactly once. Arguments: bootstrap servers, directory. */
public class FlinkCopy {
    /** Fails the job once for each `fail-*` file that appears in the directory. */
    static class Faults
            implements MapFunction<String, String>, CheckpointedFunction, CheckpointListener {
        private final String directory;
        private long snapshot, completed, sinceSnapshot;

        Faults(String directory) {
            this.directory = directory;
        }

        public String map(String value) throws InterruptedException {
            if (++sinceSnapshot > 20 && new File(directory, "fail-in-transaction").delete()) {
                throw new IllegalStateException("planned failure in a transaction");
            }
            if (snapshot > completed && new File(directory, "fail-before-commit").delete()) {
                // The sink is chained to this thread, so it cannot commit meanwhile.
                var checkpoint = new File(directory, "checkpoints/chk-" + snapshot + "/_metadata");
                while (!checkpoint.exists()) {
                    Thread.sleep(10);
                }
                throw new IllegalStateException("planned failure between checkpoint and commit");
            }
            return value;
        }

        public void snapshotState(FunctionSnapshotContext context) {
            snapshot = context.getCheckpointId();
            sinceSnapshot = 0;
        }

        public void notifyCheckpointComplete(long checkpoint) {
            completed = checkpoint;
        }

        public void initializeState(FunctionInitializationContext context) {
            if (context.isRestored()) {
                System.out.println("restored from a checkpoint");
            }
        }
    }

    public static void main(String[] args) throws Exception {
        var text = new SimpleStringSchema();
        var source = KafkaSource.<String>builder().setBootstrapServers(args[0])
            .setTopics("input").setGroupId("flink").setValueOnlyDeserializer(text).build();
        var sink = KafkaSink.<String>builder().setBootstrapServers(args[0])
            .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE).setTransactionalIdPrefix("flink")
            .setRecordSerializer(KafkaRecordSerializationSchema.<String>builder().setTopic("output")
                .setKeySerializationSchema(text).setValueSerializationSchema(text).build())
            .build();
        var job = StreamExecutionEnvironment.createLocalEnvironment(2, Configuration.fromMap(Map.of(
            "execution.checkpointing.interval", "2s",
            "execution.checkpointing.dir", new File(args[1], "checkpoints").toURI().toString(),
            "execution.checkpointing.create-subdir", "false",
            "rest.bind-address", "127.0.0.1",
            "jobmanager.bind-host", "127.0.0.1",
            "taskmanager.bind-host", "127.0.0.1")));
        job.fromSource(source, WatermarkStrategy.noWatermarks(), "input")
            .map(new Faults(args[1])).sinkTo(sink);
        job.execute();
    }
}
