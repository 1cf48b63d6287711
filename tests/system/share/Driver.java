// Makes calls of Apache's KafkaShareConsumer and Admin for the tests. Each line of input is a JSON array of a
// command, a client's name and arguments. Each line of output has the result or the error.

import static java.util.stream.Collectors.toMap;

import com.fasterxml.jackson.databind.*;
import java.io.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.serialization.StringDeserializer;

public class Driver {
    static final ObjectMapper JSON = new ObjectMapper();
    static final Map<String, KafkaShareConsumer<String, String>> consumers = new HashMap<>();
    static final Map<String, Admin> admins = new HashMap<>();

    public static void main(String[] args) throws IOException {
        var output = System.out;
        // The clients log there.
        System.setOut(System.err);
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            var call = JSON.readTree(line);
            var response = JSON.createObjectNode();
            try {
                response.putPOJO("result", run(call.get(0).asText(), call.get(1).asText(), call.get(2), call.get(3)));
            } catch (Exception error) {
                response.put("error", String.valueOf(error instanceof ExecutionException ? error.getCause() : error));
            }
            output.println(JSON.writeValueAsString(response));
        }
    }

    static Properties settings(JsonNode object) {
        var settings = new Properties();
        object.properties().forEach(it -> settings.put(it.getKey(), it.getValue().asText()));
        return settings;
    }

    static Object run(String command, String name, JsonNode first, JsonNode second) throws Exception {
        var consumer = consumers.get(name);
        switch (command) {
            case "admin" -> admins.put(name, Admin.create(settings(first)));
            case "subscribe" -> {
                consumer = new KafkaShareConsumer<>(settings(first), new StringDeserializer(), new StringDeserializer());
                consumer.subscribe(List.of(second.asText()));
                consumers.put(name, consumer);
            }
            case "poll" -> {
                var records = new ArrayList<>();
                for (var it : consumer.poll(Duration.ofMillis(first.asLong())))
                    records.add(List.of(it.partition(), it.offset(), it.value(), it.deliveryCount().orElseThrow()));
                return records;
            }
            case "acknowledge" -> {
                for (var it : second)
                    consumer.acknowledge(new ConsumerRecord<>(first.asText(), it.get(0).asInt(), it.get(1).asLong(), "", ""),
                            AcknowledgeType.valueOf(it.get(2).asText()));
                return consumer.commitSync().values().stream().flatMap(Optional::stream)
                        .map(it -> Errors.forException(it).name()).toList();
            }
            case "close" -> {
                if (consumer != null) consumers.remove(name).close();
                else admins.remove(name).close(Duration.ZERO);
            }
            default -> {
                return administer(command, admins.get(name), first.asText(), second);
            }
        }
        return null;
    }

    static Object administer(String command, Admin admin, String group, JsonNode argument) throws Exception {
        return switch (command) {
            case "list" -> admin.listGroups(ListGroupsOptions.forShareGroups()).all().get().stream()
                    .filter(it -> it.groupId().equals(group)).map(it -> it.groupState().orElseThrow().toString()).toList();
            case "describe" -> admin.describeShareGroups(List.of(group)).all().get().get(group).members().stream()
                    .collect(toMap(ShareMemberDescription::clientId, it ->
                            it.assignment().topicPartitions().stream().map(TopicPartition::partition).sorted().toList()));
            case "coordinator" -> admin.describeShareGroups(List.of(group)).all().get().get(group).coordinator().id();
            case "offsets" -> admin.listShareGroupOffsets(Map.of(group, new ListShareGroupOffsetsSpec()))
                    .partitionsToOffsetInfo(group).get().entrySet().stream().filter(it -> it.getValue() != null)
                    .sorted(Comparator.comparing(it -> it.getKey().partition()))
                    .map(it -> List.of(it.getValue().startOffset(), it.getValue().lag().orElse(-1L))).toList();
            case "alter-offset" -> admin.alterShareGroupOffsets(group,
                    Map.of(new TopicPartition(argument.get(0).asText(), 0), argument.get(1).asLong())).all().get();
            case "delete-offsets" -> admin.deleteShareGroupOffsets(group, Set.of(argument.asText())).all().get();
            case "delete" -> admin.deleteShareGroups(List.of(group)).all().get();
            default -> throw new IllegalArgumentException(command);
        };
    }
}
