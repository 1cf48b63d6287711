import static java.util.concurrent.TimeUnit.SECONDS;

import com.google.gson.Gson;
import io.grpc.*;
import java.io.FileReader;
import java.util.*;
import ottla.v1.Log.*;
import ottla.v1.LogServiceGrpc;

public class Producer {
  public static void main(String[] args) throws Exception {
    Map<String, ?> config = new Gson().fromJson(new FileReader("service-config.json"), Map.class);
    var channel = ManagedChannelBuilder.forTarget(args[0]).usePlaintext().defaultServiceConfig(config)
        .keepAliveTime(10, SECONDS).keepAliveTimeout(3, SECONDS).build();
    var log = LogServiceGrpc.newBlockingV2Stub(channel);
    var producer = log.createProducer(CreateProducerRequest.getDefaultInstance()).getProducer();
    var input = new Scanner(System.in);
    for (long sequence = 1; input.hasNext(); sequence++) {
      var record = PlainRecord.newBuilder().setKey(input.next()).setValue(input.next());
      log.publish(PublishRequest.newBuilder().setTopic("orders").addRecords(record)
          .setProducer(producer).setSequence(sequence).build());
    }
  }
}
