import static java.util.concurrent.TimeUnit.SECONDS;

import io.grpc.*;
import ottla.v1.Log.*;
import ottla.v1.LogServiceGrpc;

public class Consumer {
  public static void main(String[] args) throws Exception {
    var channel = ManagedChannelBuilder.forTarget(args[0]).usePlaintext().keepAliveTime(10, SECONDS).keepAliveTimeout(3, SECONDS).build();
    for (var log = LogServiceGrpc.newBlockingV2Stub(channel); ; Thread.sleep(1000)) {
      var stream = log.subscribe(SubscribeRequest.newBuilder().setTopic("orders").setGroup(args[1]).setEarliest(true)
          .setStatusIntervalMs(10_000).build());
      try (AutoCloseable leave = () -> stream.cancel("subscribing again", null)) {
        for (SubscribeResponse response; (response = stream.read()) != null; ) {
          response.getRecordsList().forEach(it -> System.out.println(it.getKey() + " " + it.getValue()));
          if (!response.hasStatus()) log.ack(AckRequest.newBuilder().addAckTokens(response.getAckToken()).build());
        }
      } catch (StatusException error) { System.err.println(error); }
    }
  }
}
