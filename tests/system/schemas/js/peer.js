// Confluent's JavaScript serializers. Answers each line of JSON with one; see peers.py.
const { createFileRegistry, createMutableRegistry, fromBinary, fromJson } = require("@bufbuild/protobuf");
const { FileDescriptorSetSchema } = require("@bufbuild/protobuf/wkt");
const sr = require("@confluentinc/schemaregistry");

const VALUE = sr.SerdeType.VALUE;

async function write(client, { format, topic, record, address, order, reference, descriptors }) {
  if (format === "PROTOBUF") {
    const files = createFileRegistry(fromBinary(FileDescriptorSetSchema, Buffer.from(descriptors, "base64")));
    const type = files.getMessage("shop.Order");
    const config = { autoRegisterSchemas: true, registry: createMutableRegistry(type) };
    return new sr.ProtobufSerializer(client, VALUE, config).serialize(topic, fromJson(type, record));
  }
  await client.register(reference, { schemaType: format, schema: address });
  const references = [{ name: reference, subject: reference, version: 1 }];
  await client.register(`${topic}-value`, { schemaType: format, schema: order, references });
  const Serializer = format === "AVRO" ? sr.AvroSerializer : sr.JsonSerializer;
  return new Serializer(client, VALUE, { useLatestVersion: true, validate: true }).serialize(topic, record);
}

async function read(client, { format, topic, bytes }) {
  const Deserializer = { AVRO: sr.AvroDeserializer, PROTOBUF: sr.ProtobufDeserializer, JSON: sr.JsonDeserializer }[format];
  const record = await new Deserializer(client, VALUE, { validate: true }).deserialize(topic, Buffer.from(bytes, "base64"));
  return { number: record.number, items: record.items, address: { city: record.address.city } };
}

(async () => {
  for await (const line of require("readline").createInterface({ input: process.stdin })) {
    const call = JSON.parse(line);
    const client = new sr.SchemaRegistryClient({ baseURLs: call.urls });
    const result = call.bytes ? await read(client, call) : (await write(client, call)).toString("base64");
    console.log(JSON.stringify(result));
  }
})();
