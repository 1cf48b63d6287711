import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { promisify } from "node:util";
import { credentials } from "@grpc/grpc-js";
import * as pb from "./ottla/v1/log.js";

const options = { "grpc.service_config": readFileSync("service-config.json", "utf8"), "grpc.keepalive_time_ms": 3000, "grpc.keepalive_timeout_ms": 3000 };
const log = new pb.LogServiceClient(process.argv[2], credentials.createInsecure(), options);
const create = promisify<pb.CreateProducerRequest, pb.CreateProducerResponse>(log.createProducer).bind(log);
const publish = promisify<pb.PublishRequest, pb.PublishResponse>(log.publish).bind(log);
const { producer } = await create(pb.CreateProducerRequest.create());
let sequence = 0;
for await (const line of createInterface(process.stdin)) {
  const [key, value] = line.split(" ");
  await publish(pb.PublishRequest.create({ topic: "orders", records: [{ key, value }], producer, sequence: ++sequence }));
}
