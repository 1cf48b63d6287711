// Walks through the console. test_console.py starts it with a cluster, and kills and starts nodes for it.
import assert from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import kafkajs from "kafkajs";
import { EVIL, Visitor, ask, json, startBrowser, step, tabOrder } from "./visitor.mjs";

const options = JSON.parse(process.argv[2]);
const TOPIC = "orders";
const GROUP = "billing";
// How soon open pages tell that a broker died.
const TOLD_WITHIN_MS = 2_000;
const TEXTS = "texts";
const ORDERS = 300;
const FIRST_ORDER_AT = Date.now() - 3_600_000;

const brokers = Object.values(options.brokers);
const kafka = (clientId) =>
  new kafkajs.Kafka({ brokers, clientId, logLevel: kafkajs.logLevel.NOTHING });

const producer = kafka("shop").producer();
const send = (topic, messages) => producer.send({ topic, messages });

const orderTime = (number) => FIRST_ORDER_AT + number * 10_000;
const order = (number, timestamp = orderTime(number)) => ({
  key: `customer-${number % 17}`,
  value: JSON.stringify({ order: `A-${1000 + number}`, items: 1 + (number % 4), total: 9.5 + number }),
  headers: { source: "shop" },
  timestamp: String(timestamp),
});

/** A member of a group that has read everything, and reads no more. */
async function readAll(clientId, groupId, topic, count) {
  const consumer = kafka(clientId).consumer({ groupId, maxWaitTimeInMs: 100 });
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  await new Promise((done) => {
    let read = 0;
    consumer.run({
      autoCommitThreshold: 1,
      eachMessage: async () => { if (++read === count) done(); },
    });
  });
  consumer.pause([{ topic }]);
  return consumer;
}

const heading = (page, name) => page.getByRole("heading", { level: 1, name, exact: true }).waitFor();
const rows = (page) => page.locator("#records summary");
const show = (page) => page.getByRole("button", { name: /^(Show|Search)$/ }).click();

async function createTopic(page) {
  await page.goto("/");
  await page.getByText("The cluster is healthy").waitFor();
  await page.keyboard.press("g");
  await page.keyboard.press("t");
  await heading(page, "Topics");
  await page.getByText("Create a topic").click();
  await page.getByLabel("Name", { exact: true }).fill(TOPIC);
  await page.getByLabel("Partitions").fill("3");
  await page.getByRole("button", { name: "Create" }).click();
  await heading(page, TOPIC);
  assert.equal(await page.locator("#live tbody tr").count(), 3);
}

async function produce(page) {
  await page.getByText("Produce a record").click();
  await page.getByLabel("Key", { exact: true }).fill("customer-1");
  await page.getByLabel("Value", { exact: true }).fill(EVIL);
  await page.getByRole("button", { name: "Produce" }).click();
  await page.getByRole("link", { name: "Show the record" }).click();
  await page.getByText("Value (").waitFor();
  assert.equal(await page.locator("pre").nth(1).textContent(), EVIL);
}

/** Reads back from the newest records to the first, and on to the newest. */
async function turnPages(page) {
  await page.goto(`/topics/${TOPIC}/messages?limit=100`);
  const turn = async (name) => {
    const link = page.getByRole("link", { name, exact: true });
    const shown = await rows(page).count();
    assert(shown > 0, `${page.url()} is empty`);
    if ((await link.count()) === 0) return 0;
    await link.click();
    await page.waitForLoadState();
    return shown;
  };
  let [pages, read] = [0, 0];
  for (let shown; (shown = await turn("Older records")) > 0; pages++) read += shown;
  read += await rows(page).count();
  assert.deepEqual([pages, read], [3, 1 + ORDERS]);
  while ((await turn("Newer records")) > 0);
  await page.getByText("There are no newer records yet.").waitFor();
}

async function findRecords(page) {
  await page.goto(`/topics/${TOPIC}/messages`);
  await page.getByLabel("From (").fill(new Date(orderTime(150)).toISOString());
  await show(page);
  await rows(page).first().getByText("A-1150").waitFor();
  await page.getByLabel("From (").fill("start");
  await page.getByLabel("Contains").fill("A-1042");
  await show(page);
  await page.getByText("1 found,").waitFor();
  assert.match(await rows(page).innerText(), /A-1042/);
  // Forms are not hidden below long tables.
  await page.goto(`/topics/${TOPIC}/messages`);
  const { y } = await page.getByText("Produce a record").boundingBox();
  assert(y < page.viewportSize().height, `the form is at ${y}`);
}

async function watchTail(page, visitor) {
  await page.goto(`/topics/${TOPIC}/messages?limit=12`);
  await page.getByRole("link", { name: "Watch new records" }).click();
  await page.getByText("New records appear at the top").waitFor();
  for (const number of [1, 2, 3]) {
    await send(TOPIC, [order(ORDERS + number, Date.now())]);
    await rows(page).first().getByText(`A-${1000 + ORDERS + number}`).waitFor();
  }
  await visitor.picture(page, "console-messages");
}

/** Who is connected, and which error each client got. */
async function findClients(page) {
  const admin = kafka("careless").admin();
  await admin.connect();
  await assert.rejects(admin.fetchTopicOffsets("no topic"));
  await page.goto("/clients");
  await page.getByRole("link", { name: "shop", exact: true }).waitFor();
  await page.getByLabel("Errors").selectOption("1");
  await show(page);
  await page.getByRole("link", { name: "careless" }).click();
  await page.getByRole("heading", { name: "Connections" }).waitFor();
  await page.getByText("INVALID_TOPIC_EXCEPTION").first().waitFor();
  await admin.disconnect();
  // The open page tells it, and still has what went wrong.
  await page.getByText("0 clients").waitFor();
  await page.getByRole("heading", { name: "Disconnected within the last hour" }).waitFor();
  await page.getByText("INVALID_TOPIC_EXCEPTION").first().waitFor();
}

async function resetGroup(page, visitor) {
  const written = 1 + ORDERS + 3;
  const member = await readAll("billing-1", GROUP, TOPIC, written);
  await page.goto("/groups");
  await page.getByRole("link", { name: GROUP }).click();
  await page.getByText("The group is not behind").waitFor();
  const since = Date.now() - 95_000;
  await send(TOPIC, Array.from({ length: 25 }, (_, it) => order(ORDERS + 10 + it, since + it)));
  // The open page tells it.
  await page.getByText("25 records are not read yet").waitFor();
  await page.goto("/");
  const late = page.locator("#live tr", { has: page.getByRole("link", { name: GROUP }) });
  await late.getByText("1m").waitFor();
  // A link is not replaced when the figures beside it change.
  const link = await late.getByRole("link", { name: GROUP }).elementHandle();
  const shown = await link.evaluate((it) => it.closest("tr").textContent);
  await page.waitForFunction(
    ([it, shown]) => !it.isConnected || it.closest("tr").textContent !== shown, [link, shown]);
  assert(await link.evaluate((it) => it.isConnected), "the link was replaced");
  // A slow click counts, although the group's lag changes meanwhile.
  const click = late.getByRole("link", { name: GROUP }).click({ delay: 2_500 });
  await send(TOPIC, [order(ORDERS + 35, since)]);
  await click;
  await heading(page, GROUP);
  await member.disconnect();
  await page.getByText("Empty, protocol").waitFor();

  await page.getByRole("link", { name: "Reset offsets" }).click();
  const position = page.getByLabel("Position");
  await position.fill("yesterday");
  await page.getByRole("button", { name: "Show the plan" }).click();
  // The form shows the error, and still has what was typed.
  await page.getByRole("alert").getByText("is not a position").waitFor();
  assert.equal(await position.inputValue(), "yesterday");
  visitor.forgive("status of 400");
  await position.fill("start");
  await page.getByRole("button", { name: "Show the plan" }).click();
  await page.getByText("Nothing has been changed yet").waitFor();
  const lag = async () =>
    (await json(visitor.host, `/api/v1/groups/${GROUP}`)).partitions.reduce((sum, it) => sum + it.lag, 0);
  assert.equal(await lag(), 26);
  await page.getByRole("button", { name: "Reset the group" }).click();
  await page.getByText("The group continues as listed").waitFor();
  assert.equal(await lag(), written + 26);
}

/** Texts of topics, groups and clients are shown as they are. */
async function showTexts(page, { host }) {
  await page.goto("/topics");
  await page.getByText("Create a topic").click();
  await page.getByLabel("Name", { exact: true }).fill(TEXTS);
  await page.getByRole("button", { name: "Create" }).click();
  await heading(page, TEXTS);
  await send(TEXTS, [{ key: EVIL, value: EVIL, headers: { [EVIL]: EVIL }, partition: 0 }]);
  const member = await readAll(EVIL, EVIL, TEXTS, 1);
  const group = `/groups/${encodeURIComponent(EVIL)}`;
  for (const [path, times] of [
    [`/topics/${TEXTS}/messages`, 6],
    [`/topics/${TEXTS}/messages/0/0`, 4],
    ["/groups", 1],
    // Its name, and its member with its client, once more beside each partition.
    [group, 4],
    [`${group}/reset?to=start`, 0],
    [`/topics?search=${encodeURIComponent(EVIL)}`, 0],
  ]) {
    await page.goto(path);
    for (const row of await rows(page).all()) await row.click();
    const shown = (await page.locator("body").innerText()).split(EVIL).length - 1;
    assert(shown >= times, `${path} shows the text ${shown} times, not ${times}`);
    assert.equal(await page.locator("body script, body img").count(), 0, path);
  }
  await member.disconnect();
  const refused = await fetch(`http://${host}/topics/${TEXTS}/messages?from=${encodeURIComponent(EVIL)}`);
  assert.equal(refused.status, 400);
  assert(!(await refused.text()).includes("<script>alert"));
}

// The pages of the menu, by the key that leads there after "g".
const MENU = {
  o: "/", t: "/topics", g: "/groups", c: "/clients", b: "/brokers", l: "/leaders", q: "/quorum",
  x: "/transactions", r: "/reassignments", h: "/history", a: "/access", d: "/drills",
};

/** Each page can be reached and used without a mouse. */
async function useKeyboard(page) {
  await page.goto("/brokers");
  await page.keyboard.press("Tab");
  await page.keyboard.press("Enter");
  await page.keyboard.press("Tab");
  assert.equal(await page.evaluate("document.activeElement.closest('main')?.id"), "content");
  for (const [key, path] of Object.entries(MENU)) {
    await page.keyboard.press("g");
    await page.keyboard.press(key);
    await page.waitForURL((url) => url.pathname === path);
    assert.equal(await page.locator("header [aria-current]").getAttribute("title"), `Keys: g ${key}`);
    const [, { expected, reached }] = await whileUnchanged(
      () => page.locator("a").evaluateAll((links) => links.map((it) => [it.href, it.textContent])),
      () => page.reload().then(() => tabOrder(page)));
    assert.deepEqual(reached, expected, path);
    await page.locator("header a").first().focus();
    if ((await page.locator("input[type=search]").count()) === 0) continue;
    await page.keyboard.press("/");
    await page.locator("input[type=search]:focus").waitFor();
    await page.locator("header a").first().focus();
  }
}

/**
 * Returns the results of `state` and `read` from a time during which the state did not change. The
 * cluster also changes without the test: leaders return, and cached group lags expire.
 */
async function whileUnchanged(state, read) {
  const deadline = Date.now() + 30_000;
  for (;;) {
    const [before, result, after] = [await state(), await read(), await state()];
    if (isDeepStrictEqual(before, after)) return [before, result];
    if (Date.now() > deadline) assert.deepEqual(after, before);
  }
}

/** Programs get what people see. */
async function compareJson({ host }) {
  // What changes from one moment to the next.
  const moving = new Set(["last_contact_ms", "log_end", "high_watermark", "lag", "lag_ms",
    "throughput", "requests", "bytes_in", "bytes_out", "catch_up"]);
  const settled = (value) => JSON.stringify(value, (key, it) => (moving.has(key) ? 0 : it));
  const group = `/groups/${GROUP}`;
  const pages = [...Object.values(MENU), `/topics/${TOPIC}`, `/topics/${TOPIC}/messages?from=start`,
    `/topics/${TOPIC}/messages/0/0`, group, `${group}/reset?to=start`, "/brokers/1",
    `/leaders?topic=${TOPIC}`, `/history?topic=${TOPIC}`, "/access/users", "/access/quotas"];
  for (const path of pages) {
    const [api, accepted] = await whileUnchanged(
      () => json(host, `/api/v1${path}`).then(settled),
      () => json(host, path, { accept: "application/json" }).then(settled));
    assert.equal(accepted, api, path);
  }
  return pages;
}

/** The same reads without JavaScript; the pages must hold what programs are told. */
async function readWithoutScript(page, { host }) {
  const facts = {
    "/topics": (it) => it.topics.map((topic) => topic.name),
    "/groups": (it) => it.groups.map((group) => group.name),
    "/clients": (it) => it.clients.map((client) => client.client_id),
    "/brokers": (it) => it.brokers.map((broker) => broker.address),
    "/leaders": (it) => it.rows.map((row) => row.topic),
    "/quorum": (it) => it.controllers.map((controller) => controller.address),
    "/history": (it) => it.events.map((event) => event.text),
    "/access": (it) => [it.open ? "The cluster is unsecured" : "", "0 ACLs"],
    "/": (it) => it.nodes.map((node) => node.address),
  };
  for (const [path, named] of Object.entries(facts)) {
    await page.locator(`header a[href$=".${path}"]`).click();
    await page.waitForURL((url) => url.pathname === path);
    const [names, text] = await whileUnchanged(
      () => json(host, `/api/v1${path}`).then(named),
      () => page.reload().then(() => page.locator("main").innerText()));
    assert(names.length > 0 && names.every((name) => text.includes(name)), `${path}: ${names}`);
  }
  await findRecords(page);
  await page.goto(`/topics/${TOPIC}/messages`);
  await page.getByRole("link", { name: "Watch new records" }).click();
  await send(TOPIC, [order(7_000, Date.now())]);
  await page.getByRole("link", { name: "Newer records" }).click();
  await rows(page).getByText("A-8000").waitFor();
  await page.goto(`/groups/${GROUP}/reset?to=end`);
  await page.getByText("Nothing has been changed yet").waitFor();
}

/** A page of another site, and a foreign name that leads here, get nothing. */
async function refuseStrangers(browser, { host }) {
  const port = host.split(":")[1];
  const context = await browser.newContext();
  const page = await context.newPage();
  const renamed = await page.goto(`http://foreign.example:${port}/topics`);
  assert.equal(renamed.status(), 403);
  await page.getByText("this node is not known as 'foreign.example'").waitFor();

  const form = `<form method="post" action="http://${host}/topics"><input name="name" value="foreign">
    <button>Win a prize</button></form>`;
  await page.route("http://foreign.example/", (route) =>
    route.fulfill({ contentType: "text/html", body: form }));
  await page.goto("http://foreign.example/");
  await page.getByRole("button").click();
  await page.getByText("a page of another site may not change anything here").waitFor();
  const { topics } = await json(host, "/api/v1/topics");
  assert(!topics.some((topic) => topic.name === "foreign"));
  await context.close();
}

/** ACLs and quotas of an unsecured cluster. */
async function openAccess(page, visitor) {
  await page.goto("/access");
  await page.getByText("The cluster is unsecured: clients need not log in").waitFor();
  await page.getByText("Add an ACL").click();
  await page.getByLabel("User (User:* for everybody)").fill("User:bob");
  await page.getByLabel("Name (* for all)").fill(TOPIC);
  await page.getByRole("button", { name: "Add" }).click();
  await page.getByText("1 ACL", { exact: true }).waitFor();
  await page.getByRole("link", { name: "Remove" }).click();
  await page.getByRole("button", { name: "Make the change" }).click();
  await page.getByText("0 ACLs").waitFor();

  await page.getByRole("link", { name: "Quotas" }).click();
  await page.getByText("Set a quota").click();
  await page.getByLabel("Client id", { exact: true }).fill(EVIL);
  await page.getByLabel("Limit").fill("10 MB");
  await page.getByRole("button", { name: "Set" }).click();
  await page.getByText("10 MB/s").waitFor();
  const [{ client_id: client }] = (await json(visitor.host, "/api/v1/access/quotas")).quotas;
  assert.equal(client, EVIL);
  assert((await page.locator("td").first().innerText()).includes(EVIL));
  await page.getByRole("link", { name: "Remove" }).click();
  await page.getByText("Nothing has been changed yet").waitFor();
  await page.getByRole("button", { name: "Make the change" }).click();
  await page.getByText("0 quotas").waitFor();
}

/** Somebody else deletes the topic that a person looks at. */
async function deleteTopic(browser, page, visitor, topic) {
  const other = await Visitor.arrive(browser, visitor.host);
  const watched = await other.open(`/topics/${topic}`);
  await page.goto(`/topics/${topic}`);
  await page.getByRole("link", { name: "Delete topic" }).click();
  await page.getByLabel("Type the topic's name").fill(topic);
  await page.getByRole("button", { name: "Delete the topic" }).click();
  await heading(page, "Topics");
  await watched.locator("#state", { hasText: `Not current: ` }).waitFor();
  await other.context.close();
}

/** People who wait for records do not delay the probes of the node's health. */
async function probeWhileWatched({ host }) {
  const { next } = await json(host, `/api/v1/topics/${TOPIC}/messages`);
  const get = (path, ms) => fetch(`http://${host}${path}`, { signal: AbortSignal.timeout(ms) });
  const watch = () => get(`/topics/${TOPIC}/messages?wait=1&after=${next}`, 15_000);
  const watches = Array.from({ length: 40 }, watch);
  const isBusy = () => get("/assets/console.css", 300).then(() => false, () => true);
  while (!(await isBusy()));
  assert.equal((await get("/livez", 2_000)).status, 200);
  await send(TOPIC, [order(9_000, Date.now())]);
  await Promise.all(watches);
}

/** Open pages tell within two seconds that a broker died, while a person is using them. */
async function killBroker(browser, visitor, plain, victim) {
  const stranded = await Visitor.arrive(browser, options.brokers[victim]);
  const strandedPage = await stranded.open("/");
  const overview = await visitor.open("/");
  // Somebody is about to follow a link.
  await overview.locator('#live a[href="./brokers/1"]').focus();
  const [leaders, history, quorum] =
    await Promise.all(["/leaders", "/history", "/quorum"].map((path) => visitor.open(path)));
  const began = Date.now();
  await ask("kill", victim);
  const told = {};
  const tells = async (name, page, pattern) => {
    // Locators look only twice a second.
    const isTold = (it) => new RegExp(it).test(document.getElementById("live")?.innerText);
    await page.waitForFunction(isTold, pattern, { polling: 50 });
    told[name] = Date.now() - began;
  };
  await Promise.all([
    tells("overview", overview, `fenced\\s+${options.brokers[victim]}`),
    tells("leaders", leaders, "behind"),
    tells("history", history, `the process of broker ${victim} ended`),
    tells("quorum", quorum, `Controller (?!${victim} )\\d+ is active`),
  ]);
  console.error(`a broker died; told after ${JSON.stringify(told)} ms`);
  assert(Object.values(told).every((ms) => ms <= TOLD_WITHIN_MS), "too late");
  assert.equal(await overview.locator(":focus").getAttribute("href"), "./brokers/1");
  await strandedPage.getByText("No answer from this broker; trying again.").waitFor();

  await plain.goto("/");
  await plain.getByText("The cluster needs attention").waitFor();
  await plain.goto("/leaders");
  await plain.locator("td.behind").first().waitFor();
  await plain.goto("/history");
  await plain.getByText(`the process of broker ${victim} ended`).first().waitFor();

  await ask("restart", victim);
  await overview.getByText("The cluster is healthy").waitFor();
  await strandedPage.locator("#state:empty").waitFor({ state: "attached" });
  await stranded.context.close();
  await visitor.picture(quorum, "console-quorum");
}

/** A person has the active controller killed, each time with the broker in its process. */
async function runDrill(browser, plain) {
  const rounds = 3;
  // The first round kills the active controller, maybe before the browser has shown the drill's start.
  const { leader } = await json(brokers[0], "/api/v1/quorum");
  const hosts = Object.keys(options.brokers).filter((id) => Number(id) !== leader)
    .map((id) => options.brokers[id]);
  const arrive = (host) => Visitor.arrive(browser, host, { pictures: options.pictures });
  const visitors = await Promise.all(hosts.map(arrive));
  const pages = await Promise.all(visitors.map((visitor) => visitor.open("/drills")));
  const [page] = pages;
  await page.getByLabel("Failure").selectOption("controller");
  await page.getByLabel("Times").fill(String(rounds));
  visitors[0].question = "Start the drill? In each round, nodes of this cluster fail.";
  await page.getByRole("button", { name: "Start the drill" }).click();
  await page.getByText("A drill is running.").waitFor();

  // One of two brokers always lives, and both tell the result in the end.
  await Promise.any(hosts.map(async (host) => {
    const body = new URLSearchParams({ target: "broker" });
    const second = await fetch(`http://${host}/drills`, { method: "POST", body });
    assert.equal(second.status, 409);
    assert.match(await second.text(), /drill \d+ is running/);
  }));
  const tells = (text) => pages.map((it) => it.getByText(text).waitFor({ timeout: 180_000 }));
  await Promise.any(tells(/^Round \d of 3 is running/));
  await Promise.all(tells("No acknowledged record was lost, duplicated or reordered."));
  await page.getByRole("button", { name: "Start the drill" }).waitFor();
  assert.equal(await page.getByLabel("Times").inputValue(), String(rounds));

  const [drill] = (await json(hosts[1], "/api/v1/drills")).drills;
  assert.equal(drill.state, "passed");
  assert(drill.audit.acknowledged > 0 && drill.audit.lost === 0);
  assert.equal(drill.rounds.length, rounds);
  assert.equal(await page.locator(".rounds tbody tr:has(svg .unnoticed)").count(), rounds);
  const plainPage = await plain.open(`/drills/${drill.id}`);
  const lines = await plainPage.locator(".rounds tbody tr").allInnerTexts();
  for (const [at, { victim, elected_ms: elected }] of drill.rounds.entries()) {
    const times = [...lines[at].matchAll(/([\d.]+) ms/g)].map(([, ms]) => Number(ms));
    assert(lines[at].includes(`node ${victim}`), lines[at]);
    assert(times.some((ms) => Math.abs(ms - elected) < 1), `${elected} in ${lines[at]}`);
  }
  await visitors[0].picture(page, "console-drill");
  for (const visitor of visitors) {
    // While its broker was down, a page could not reach it.
    visitor.forgive("net::ERR_");
    await visitor.leave();
  }
}

async function main() {
  const { leader } = await json(brokers[0], "/api/v1/quorum");
  // The one that is killed later is the active controller, too.
  const host = Object.entries(options.brokers).find(([id]) => Number(id) !== leader)[1];
  const browser = await startBrowser(options.browser);
  await producer.connect();
  const visitor = await Visitor.arrive(browser, host, { pictures: options.pictures });
  const plain = await Visitor.arrive(browser, host, { javaScriptEnabled: false });
  const [page, otherPage, plainPage] =
    [await visitor.open("/"), await visitor.open("/"), await plain.open("/")];
  await step("create a topic", () => createTopic(page));
  await step("produce a record", () => produce(page));
  await send(TOPIC, Array.from({ length: ORDERS }, (_, number) => order(number)));
  await step("find records", () => findRecords(page));
  await step("turn pages", () => turnPages(page));
  await step("watch the tail", () => watchTail(page, visitor));
  await step("find clients", () => findClients(page));
  await step("open access", () => openAccess(page, visitor));
  await Promise.all([
    step("reset a group", () => resetGroup(page, visitor)),
    step("texts stay text", () => showTexts(otherPage, visitor))
      .then(() => step("a topic is deleted", () => deleteTopic(browser, otherPage, visitor, TEXTS))),
  ]);
  await step("a broker dies", () => killBroker(browser, visitor, plainPage, leader));
  await step("JSON", () => compareJson(visitor));
  await Promise.all([
    step("keyboard", () => useKeyboard(page)),
    step("without JavaScript", () => readWithoutScript(plainPage, visitor)),
    step("strangers", () => refuseStrangers(browser, visitor)),
  ]);
  await step("probes", () => probeWhileWatched(visitor));
  await visitor.leave();
  await step("a drill", () => runDrill(browser, plain));
  await plain.leave();
  await browser.close();
}

main().then(() => process.exit(), (error) => {
  console.error(error);
  process.exit(1);
});
