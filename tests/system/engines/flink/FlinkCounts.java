import java.io.File;
import java.util.HashMap;
import java.util.Map;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.java.tuple.Tuple2;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.core.execution.SavepointFormatType;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/**
 * Counts the words of `input` into `output`, exactly once. Stops with a savepoint when the file `stop`
 * appears. Arguments: bootstrap servers, directory, and perhaps a savepoint to begin with.
 */
public class FlinkCounts {
    public static void main(String[] args) throws Exception {
        var text = new SimpleStringSchema();
        var source = KafkaSource.<String>builder().setBootstrapServers(args[0])
            .setTopics("input").setValueOnlyDeserializer(text).build();
        var sink = KafkaSink.<String>builder().setBootstrapServers(args[0])
            .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE).setTransactionalIdPrefix("flink")
            .setRecordSerializer(KafkaRecordSerializationSchema.<String>builder().setTopic("output")
                .setValueSerializationSchema(text).build())
            .build();
        var settings = new HashMap<>(Map.of(
            "execution.checkpointing.interval", "2s",
            "rest.bind-address", "127.0.0.1",
            "jobmanager.bind-host", "127.0.0.1",
            "taskmanager.bind-host", "127.0.0.1"));
        if (args.length > 2) {
            settings.put("execution.state-recovery.path", args[2]);
        }
        var job = StreamExecutionEnvironment.createLocalEnvironment(2, Configuration.fromMap(settings));
        job.fromSource(source, WatermarkStrategy.noWatermarks(), "input").uid("input")
            .map(word -> Tuple2.of(word, 1)).returns(Types.TUPLE(Types.STRING, Types.INT))
            .keyBy(it -> it.f0, Types.STRING).sum(1).uid("counts")
            .map(it -> it.f0 + " " + it.f1).returns(Types.STRING)
            .sinkTo(sink).uid("output");
        var running = job.executeAsync();
        while (!new File(args[1], "stop").delete()) {
            Thread.sleep(50);
        }
        var directory = new File(args[1]).toURI().toString();
        running.stopWithSavepoint(false, directory, SavepointFormatType.CANONICAL).get();
        System.exit(0);
    }
}
