// Writes one record as a user, with kafkajs, and looks where it is. The environment's LOGIN says how
// the user proves its identity.
const assert = require("assert");
const { Kafka, logLevel } = require("kafkajs");
const security = require("./secured");

async function main(bootstrap, topic) {
  const kafka = new Kafka({
    brokers: bootstrap.split(","),
    ...security,
    logLevel: logLevel.NOTHING,
    retry: { retries: 1 },
  });
  const producer = kafka.producer();
  await producer.connect();
  const [sent] = await producer.send({ topic, messages: [{ value: "hello", partition: 0 }] });
  await producer.disconnect();
  const admin = kafka.admin();
  await admin.connect();
  const [end] = await admin.fetchTopicOffsets(topic);
  assert(Number(end.high) > Number(sent.baseOffset));
  await admin.disconnect();
}

main(...process.argv.slice(2)).catch((error) => {
  console.error(error);
  process.exit(1);
});
