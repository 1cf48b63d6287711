// An operator watches charts while a consumer stalls and nodes die, and looks after transactions and
// reassignments. test_console.py starts it with three controllers and three brokers.
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import kafkajs from "kafkajs";
import { EVIL, Visitor, ask, json, startBrowser, step, takeScreenshots } from "./visitor.mjs";

const options = JSON.parse(process.argv[2]);
const TOPIC = "orders";
const GROUP = "billing";
// Brokers take a sample every five seconds, and a trend needs several.
const SAMPLES = { timeout: 90_000 };
const TICK_MS = 200;
const RECORDS_PER_TICK = 20;

const [[, host], ...others] = Object.entries(options.brokers);
const kafka = new kafkajs.Kafka({ brokers: [host], logLevel: kafkajs.logLevel.NOTHING });
const producer = kafka.producer();
const records = (count, bytes = 200) => Array(count).fill({ value: "x".repeat(bytes) });
const api = (path) => json(host, `/api/v1${path}`);

async function post(path, fields) {
  const body = new URLSearchParams(fields);
  const response = await fetch(`http://${host}/api/v1${path}`, { method: "POST", body });
  return response.status;
}

const createTopic = async (name) => assert.equal(await post("/topics", { name, partitions: 3 }), 200);

/** A producer at a steady rate, and a consumer that can read twice as fast. */
async function startTraffic() {
  const clock = new EventEmitter();
  const timer = setInterval(() => clock.emit("tick"), TICK_MS);
  let isRunning = true;
  const producing = (async () => {
    while (isRunning) {
      await once(clock, "tick");
      await producer.send({ topic: TOPIC, messages: records(RECORDS_PER_TICK) });
    }
  })();
  const consumer = kafka.consumer({ groupId: GROUP, maxWaitTimeInMs: 100 });
  await consumer.connect();
  await consumer.subscribe({ topic: TOPIC, fromBeginning: true });
  let read = 0;
  await consumer.run({
    autoCommitThreshold: 2 * RECORDS_PER_TICK,
    eachMessage: async () => { if (++read % (2 * RECORDS_PER_TICK) === 0) await once(clock, "tick"); },
  });
  const stop = async () => {
    isRunning = false;
    await Promise.all([producing, consumer.disconnect()]);
    clearInterval(timer);
  };
  return { consumer, stop };
}

const screenshots = (page, name) => takeScreenshots(page, options.screenshots, name);

/** Waits until the end of the drawn curve of the lag rises, or falls, over so many steps. */
function lagCurve(page, direction, steps) {
  return page.waitForFunction(([sign, steps]) => {
    const path = document.querySelector("#chart-lag .curve").getAttribute("d").split("M").at(-1);
    const heights = [...path.matchAll(/,(\d+)/g)].map(([, y]) => -y).slice(-steps - 1);
    return heights.length > steps && heights.slice(1).every((it, at) => sign * (it - heights[at]) > 0);
  }, [direction === "rises" ? 1 : -1, steps], { ...SAMPLES, polling: 100 });
}

/** A healthy cluster, once its charts have four minutes of traffic. */
async function pictureOverview(visitor) {
  const page = await visitor.open("/");
  await page.waitForFunction(() => document.querySelector(".curve")?.getAttribute("d").split(",").length > 48,
    null, { timeout: 600_000, polling: 1_000 });
  await page.getByText("The cluster is healthy").waitFor();
  await visitor.picture(page, "console-overview");
  await page.close();
}

async function stallAndKillController(page, visitor, { consumer }) {
  await page.locator("#chart-consumed .key b", { hasText: /^[1-9]/ }).waitFor(SAMPLES);
  if (options.pictures) await pictureOverview(visitor);
  consumer.pause([{ topic: TOPIC }]);
  await lagCurve(page, "rises", 2);
  const { leader } = await api("/quorum");
  const killedAt = Date.now();
  await ask("kill", leader);
  await page.getByText("It is stalled: its offsets have not advanced").waitFor(SAMPLES);
  await lagCurve(page, "rises", 4);
  const list = await visitor.open(`/topics/${TOPIC}/consumers`);
  await list.locator(".badge.bad", { hasText: "stalled" }).waitFor(SAMPLES);
  await list.close();

  const { marks, steps } = await api(`/groups/${GROUP}/charts`);
  const mark = marks.findLast((it) => it.kind === "controller_election");
  assert(mark.timestamp_ms >= killedAt && mark.step < steps, JSON.stringify(marks));
  await page.locator(".marks").getByText(mark.text).waitFor();
  // The mark stands on the curve, and pointing at it says what happened.
  const { x, y, from, to } = await page.locator("#chart-lag").evaluate((chart) => {
    const line = [...chart.querySelectorAll("line.controller")].at(-1).getBoundingClientRect();
    const { left: from, right: to } = chart.querySelector(".area").getBoundingClientRect();
    return { x: line.x + line.width / 2, y: line.y + line.height / 2, from, to };
  });
  assert(from < x && x <= to + 1, `the mark is at ${x}, the curve from ${from} to ${to}`);
  await page.mouse.move(x, y);
  await page.locator("#tip", { hasText: /UTC\s+records: \d/ }).waitFor();
  await page.mouse.move(0, 0);
  await page.getByRole("img", { name: /^Consumer lag\. records: from \d/ }).waitFor();
  await screenshots(page, "group");
  await visitor.picture(page, "console-charts");
}

async function catchUp(page, { consumer }) {
  const backlog = 8_000;
  await producer.send({ topic: TOPIC, messages: records(backlog, 10) });
  await page.locator("#chart-lag .key b", { hasText: /^([89]|\d\d)(\.\d+)?k/ }).waitFor(SAMPLES);
  consumer.resume([{ topic: TOPIC }]);
  await page.getByText(/It will have caught up in about \d/).waitFor(SAMPLES);
  await lagCurve(page, "falls", 2);
  await screenshots(page, "group-catching-up");
}

/** Presses a link, has the page change meanwhile, and lets go at the same place. */
async function clickDuringUpdate(page) {
  await createTopic("clicks");
  const send = () => producer.send({ topic: "clicks", messages: [{ value: "x", partition: 0 }] });
  await send();
  await page.goto("/topics/clicks/messages?tail=1");
  await page.locator("#records summary").hover();
  await page.mouse.down();
  const answered = page.waitForResponse(/wait=1/);
  await send();
  await (await answered).finished();
  await page.evaluate(() => new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done))));
  await page.mouse.up();
  await page.locator("#records .record[open]:not(.new)").waitFor();
}

/** What is typed into a form stays when the live region around it changes. */
async function typeDuringUpdate(page) {
  await page.goto("/drills");
  const times = page.getByLabel("Times");
  await times.fill("7");
  await page.route("**/drills", async (route) => {
    const response = await route.fetch();
    const body = (await response.text()).replace("<form", "<p>A new paragraph</p><form");
    await route.fulfill({ response, body });
  });
  await page.getByText("A new paragraph").waitFor();
  await page.keyboard.press("End");
  await page.keyboard.type("1");
  assert.equal(await times.inputValue(), "71");
  await page.unrouteAll({ behavior: "wait" });
}

async function abortTransaction(page, visitor) {
  await createTopic("payments");
  const begin = async (transactionalId) => {
    const writer = kafka.producer({ transactionalId, transactionTimeout: 300_000 });
    await writer.connect();
    const transaction = await writer.transaction();
    await transaction.send({ topic: "payments", messages: records(3) });
    return transaction;
  };
  await page.goto("/transactions");
  await page.getByText("No transactional id was found.").waitFor();
  await (await begin("checkout-1")).commit();
  await begin("checkout-2");
  const rows = page.locator("#live tbody tr");
  await rows.filter({ hasText: "CompleteCommit" }).waitFor();
  await rows.first().filter({ hasText: /checkout-2\s*Ongoing/ }).waitFor();
  await screenshots(page, "transactions");
  await page.getByRole("link", { name: "checkout-2" }).click();
  await page.getByRole("heading", { name: "3 partitions" }).waitFor();
  await screenshots(page, "transaction");

  await begin(EVIL);
  await page.goto("/transactions");
  await page.getByRole("link", { name: EVIL }).click();
  await page.getByRole("heading", { name: EVIL }).waitFor();
  assert.equal(await page.locator("body script, body img").count(), 0);
  const path = `/transactions/${encodeURIComponent(EVIL)}`;
  const { number } = await api(path);
  // Only the transaction that the page showed is aborted.
  assert.equal(await post(`${path}/abort`, {}), 400);
  assert.equal(await post(`${path}/abort`, { number: number + 1 }), 409);
  visitor.question = `Abort transaction ${number} of ${EVIL}?`;
  await page.getByRole("button", { name: "Abort the transaction" }).click();
  await page.getByText("CompleteAbort").waitFor();
  assert.equal((await api("/transactions")).open, 1);
}

async function cancelReassignments(page, visitor) {
  const topic = options.moved;
  for (let round = 0; round < 30; round++) {
    await producer.send({ topic, messages: records(3, 300_000) });
  }
  await page.goto("/reassignments");
  await page.getByText("No partition is being reassigned.").waitFor();
  await ask("reassign", others[0][0]);
  await page.locator("progress").nth(1).waitFor();
  await page.locator('progress:not([value="0"])').first().waitFor(SAMPLES);
  await screenshots(page, "reassignments");
  for (const { partition, to } of (await api("/reassignments")).reassignments) {
    assert.deepEqual(to, [Number(others[0][0])]);
    visitor.question = `Cancel the reassignment of ${topic}-${partition}?`;
    const button = page.getByRole("button", { name: `Cancel ${topic}-${partition}` });
    await Promise.all([page.waitForEvent("load"), button.click()]);
    await button.waitFor({ state: "detached" });
  }
  await page.getByText("No partition is being reassigned.").waitFor();
  assert.equal(await post("/reassignments/cancel", { topic, partition: 0 }), 409);
  await page.goto(`/topics/${topic}`);
  await page.locator("#chart-throughput .symbol.reassignment").first().waitFor(SAMPLES);
}

async function recreateTopic(page) {
  const topic = options.moved;
  const written = async () => (await api(`/topics/${topic}/charts`)).series.bytes_in_per_second;
  assert((await written()).some((it) => it > 0));
  assert.equal(await post(`/topics/${topic}/delete`, { name: topic }), 200);
  await createTopic(topic);
  await page.goto(`/topics/${topic}`);
  await page.getByRole("img", { name: "in: from 0 B/s to 0 B/s, at most 0 B/s" }).waitFor(SAMPLES);
  assert.equal(await page.locator(".symbol.reassignment").count(), 0);
}

async function lookAround(page) {
  const broker = `/brokers/${others[0][0]}`;
  for (const [name, path] of [["cluster", "/"], ["broker", broker], ["topic", `/topics/${TOPIC}`],
    ["topic-charts", `/topics/${TOPIC}/charts`]]) {
    await page.goto(path);
    await page.locator("#chart-latency .symbol.controller").first().waitFor();
    await screenshots(page, name);
  }
  const { series } = await api("/charts");
  for (const metric of ["bytes_in_per_second", "bytes_out_per_second", "records_in_per_second",
    "produce_mean_ms", "produce_p99_ms", "disk_bytes", "lag_records", "lag_seconds"]) {
    assert(series[metric].some((it) => it > 0), metric);
  }
  for (const range of ["1h", "24h"]) {
    await page.getByRole("link", { name: range, exact: true }).click();
    await page.locator(".ranges [aria-current]", { hasText: range }).waitFor();
    await page.getByRole("img", { name: /^Disk use\. all replicas: from \d/ }).waitFor();
  }
  for (const [path, status] of
    [["/charts?range=1y", 400], ["/topics/none/charts", 404], ["/brokers/99/charts", 404]]) {
    assert.equal((await fetch(`http://${host}/api/v1${path}`)).status, status, path);
  }
}

async function killBroker(page) {
  const [victim] = others[0];
  await page.goto("/");
  await ask("kill", victim);
  await page.getByText(`Without the values of broker ${victim}: it is fenced`).waitFor();
  await page.locator("#chart-throughput .symbol.leader").first().waitFor(SAMPLES);
  await screenshots(page, "cluster-broker-down");
  await ask("restart", victim);
  await page.getByText(`lack broker ${victim}, which has started since`).waitFor();
}

async function main() {
  const browser = await startBrowser(options.browser);
  const visitor = await Visitor.arrive(browser, host, { pictures: options.pictures });
  await createTopic(TOPIC);
  await producer.connect();
  const page = await visitor.open("/");
  await step("a click during an update", () => clickDuringUpdate(page));
  await step("typing during an update", () => typeDuringUpdate(page));
  const traffic = await startTraffic();
  await step("transactions", () => abortTransaction(page, visitor));
  await step("reassignments", () => cancelReassignments(page, visitor));
  await page.goto(`/groups/${GROUP}`);
  await step("a consumer stalls", () => stallAndKillController(page, visitor, traffic));
  await step("it catches up", () => catchUp(page, traffic));
  await step("all scopes and ranges", () => lookAround(page));
  await page.goto(`/groups/${GROUP}`);
  await traffic.stop();
  await step("a rebalance", () => page.locator("#chart-lag .symbol.rebalance").first().waitFor(SAMPLES));
  await step("a topic is created again", () => recreateTopic(page));
  await step("a broker is down", () => killBroker(page));
  await visitor.leave();
  await browser.close();
}

main().then(() => process.exit(), (error) => {
  console.error(error);
  process.exit(1);
});
