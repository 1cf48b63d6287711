import { setTimeout } from "node:timers/promises";
import { promisify } from "node:util";
import { credentials } from "@grpc/grpc-js";
import * as pb from "./ottla/v1/log.js";

const log = new pb.LogServiceClient(process.argv[2], credentials.createInsecure());
const ack = promisify<pb.AckRequest, pb.AckResponse>(log.ack).bind(log);
for (; ; await setTimeout(1000)) {
  const stream = log.subscribe(pb.SubscribeRequest.create({ topic: "orders", group: process.argv[3], earliest: true }));
  try {
    for await (const response of stream) {
      for (const record of response.records) console.log(record.key, record.value);
      await ack({ ackTokens: [response.ackToken] });
    }
  } catch (error) {
    console.error(`${error}`);
    stream.on("error", () => {}).cancel();
  }
}
