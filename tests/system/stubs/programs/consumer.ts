import { setTimeout } from "node:timers/promises";
import { promisify } from "node:util";
import { credentials } from "@grpc/grpc-js";
import * as pb from "./ottla/v1/log.js";

const options = { "grpc.keepalive_time_ms": 3000, "grpc.keepalive_timeout_ms": 3000 };
const log = new pb.LogServiceClient(process.argv[2], credentials.createInsecure(), options);
const ack = promisify<pb.AckRequest, pb.AckResponse>(log.ack).bind(log);
for (; ; await setTimeout(1000)) {
  const stream = log.subscribe(pb.SubscribeRequest.create({ topic: "orders", group: process.argv[3], earliest: true, statusIntervalMs: 10_000 }));
  try {
    for await (const response of stream) {
      for (const record of response.records) console.log(record.key, record.value);
      if (!response.status) await ack({ ackTokens: [response.ackToken] });
    }
  } catch (error) {
    console.error(`${error}`);
    stream.on("error", () => {}).cancel();
  }
}
