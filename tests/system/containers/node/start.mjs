// Runs its arguments against Testcontainers' Kafka.
import { execFileSync } from "node:child_process";
import { KafkaContainer } from "@testcontainers/kafka";

const container = await new KafkaContainer("ottla-kafka:8.0.0").start();
const env = { ...process.env, BOOTSTRAP: `${container.getHost()}:${container.getMappedPort(9093)}` };
execFileSync(process.argv[2], process.argv.slice(3), { env, stdio: "inherit" });
await container.stop();
