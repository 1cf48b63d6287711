// The tour of kafkajs.
const assert = require("assert");
const { CompressionCodecs, CompressionTypes, Kafka, logLevel } = require("kafkajs");
const security = require("./secured");

CompressionCodecs[CompressionTypes.Snappy] = require("kafkajs-snappy");

const CODECS = [CompressionTypes.None, CompressionTypes.GZIP, CompressionTypes.Snappy];
const EACH = 200;

async function tour(bootstrap, topic) {
  const kafka = new Kafka({ ...security, brokers: bootstrap.split(","), logLevel: logLevel.ERROR });
  const admin = kafka.admin();
  await admin.connect();
  await admin.createTopics({ topics: [{ topic, numPartitions: 3, replicationFactor: 3 }] });
  // Each broker learns of the topic at its own time, as in Kafka.
  const deadline = Date.now() + 30_000;
  while (!(await admin.listTopics()).includes(topic)) {
    assert(Date.now() < deadline, "the topic is not listed");
    await new Promise((done) => setTimeout(done, 50));
  }
  const [described] = (await admin.fetchTopicMetadata({ topics: [topic] })).topics;
  assert.strictEqual(described.partitions.length, 3);

  for (const compression of CODECS) {
    for (const idempotent of [false, true]) {
      const producer = kafka.producer({ idempotent });
      await producer.connect();
      const messages = Array.from({ length: EACH }, (_, number) => ({
        key: `k${number}`,
        value: `${compression}-${idempotent}-${number}`,
        headers: { h: ["1", "2"] },
      }));
      await producer.send({ topic, compression, messages });
      await producer.disconnect();
    }
  }
  // Without a group, kafkajs reads offsets only.
  const offsets = await admin.fetchTopicOffsets(topic);
  const count = offsets.reduce((sum, { high, low }) => sum + Number(high) - Number(low), 0);
  assert.strictEqual(count, EACH * CODECS.length * 2);
  const byTime = await admin.fetchTopicOffsetsByTimestamp(topic, 1);
  assert(byTime.every(({ offset }) => offset === "0"));
  await admin.deleteTopics({ topics: [topic] });
  await admin.disconnect();
}

async function member(bootstrap, topic, groupId) {
  const kafka = new Kafka({ ...security, brokers: bootstrap.split(","), logLevel: logLevel.ERROR });
  const consumer = kafka.consumer({ groupId, heartbeatInterval: 500 });
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  process.once("SIGTERM", () => consumer.disconnect().then(() => process.exit(0)));
  await consumer.run({
    autoCommitInterval: 500,
    eachMessage: async ({ message }) => console.log(message.value.toString()),
  });
}

const [mode, ...rest] = process.argv.slice(2);
({ tour, member })[mode](...rest).catch((error) => {
  console.error(error);
  process.exit(1);
});
