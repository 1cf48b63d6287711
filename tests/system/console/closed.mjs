// An administrator changes ACLs, users and quotas of a secured cluster.
import assert from "node:assert/strict";
import { EVIL, Visitor, startBrowser, step, tabOrder } from "./visitor.mjs";

const options = JSON.parse(process.argv[2]);
const { name: ADMINISTRATOR, password: PASSWORD } = options.administrator;
const BOB = { name: "bob", password: "battery staple" };
const BOB_AGAIN = { ...BOB, password: "another staple" };

const arrive = async (browser, more) => {
  const visitor = await Visitor.arrive(browser, options.broker, { scheme: "https", ...more });
  visitor.context.on("request", (request) => {
    const address = decodeURIComponent(request.url().replaceAll("+", " "));
    const isTold = [PASSWORD, BOB.password, BOB_AGAIN.password].some((it) => address.includes(it));
    assert(!isTold, address);
  });
  return visitor;
};

async function logIn(page, { name, password }) {
  await page.getByLabel("User").fill(name);
  await page.getByLabel("Password").fill(password);
  await page.getByRole("button", { name: "Log in" }).click();
}

/** What a program gets at the address of a page. */
async function json(page) {
  return page.evaluate(async () => {
    const response = await fetch(location.href, { headers: { accept: "application/json" } });
    return response.json();
  });
}

async function addRule(page, { user, operation = "read", resource = "topic", name }) {
  await page.goto("/access");
  await page.getByText("Add an ACL").click();
  await page.getByLabel("User (User:* for everybody)").fill(user);
  await page.getByLabel("Operation").selectOption(operation);
  await page.getByLabel("Resource").selectOption(resource);
  await page.getByLabel("Name (* for all)").fill(name);
  await page.getByRole("button", { name: "Add" }).click();
  await page.getByRole("cell", { name: `${resource} ${name}`, exact: true }).waitFor();
}

const tabs = (page, name) => page.locator(".tabs").getByRole("link", { name }).click();

async function useRules(page, visitor) {
  assert.equal(await page.getByText("The cluster is unsecured").count(), 0);
  await addRule(page, { user: "bob", name: "orders" });
  await addRule(page, { user: "bob", resource: "group", name: "billing" });
  await addRule(page, { user: `User:${EVIL}`, name: "texts" });
  assert((await page.locator("#live").innerText()).includes(EVIL));
  assert.equal(await page.locator("body script, body img").count(), 0);

  await page.getByLabel("ACLs for the user").fill("bob");
  await page.getByRole("button", { name: "Show" }).click();
  await page.getByText("2 ACLs of 4").waitFor();
  assert.equal((await json(page)).rules.length, 2);
  await visitor.picture(page, "console-access");

  await tabs(page, "Explain");
  const explain = async (operation, verdict) => {
    await page.getByLabel("User").fill("bob");
    await page.getByLabel("Operation").selectOption(operation);
    await page.getByLabel("Name").fill("orders");
    await page.getByRole("button", { name: "Explain" }).click();
    await page.getByText(verdict).waitFor();
  };
  await explain("read", "Allowed: ACL: allow User:bob read on topic orders.");
  await explain("write", "Denied: no ACL allows it.");
  assert.deepEqual(await json(page),
    { allowed: false, reason: "no ACL allows it", rule: null });
}

async function setPassword(page, { name, password }, again = password) {
  await page.getByLabel("User", { exact: true }).fill(name);
  await page.getByLabel("New password").fill(password);
  await page.getByLabel("The same again").fill(again);
  await page.getByRole("button", { name: "Set the password" }).click();
}

/** A user is added, and gets another password. The old one is of no use any more. */
async function useUsers(browser, page) {
  await tabs(page, "Users");
  await page.getByText("Add a user, or change a password").click();
  await setPassword(page, BOB, "battery");
  await page.getByText("the passwords differ").waitFor();
  assert(!(await page.content()).includes(BOB.password));
  await page.goto("/access/users");
  await page.getByText("Add a user, or change a password").click();
  await setPassword(page, BOB);
  await page.getByRole("cell", { name: BOB.name, exact: true }).waitFor();
  await page.getByRole("link", { name: "Change the password of bob" }).click();
  await setPassword(page, BOB_AGAIN);
  await page.getByText("2 users").waitFor();

  const other = await arrive(browser);
  const otherPage = await other.open("/access");
  await logIn(otherPage, BOB);
  await otherPage.getByRole("alert").waitFor();
  await logIn(otherPage, BOB_AGAIN);
  await otherPage.getByText("User:bob may not describe the cluster").waitFor();
  await tabs(otherPage, "Quotas");
  await otherPage.getByText("User:bob may not").waitFor();
  await otherPage.goto("/brokers/1");
  await otherPage.getByText("This page needs the ACL Describe on the cluster").waitFor();
  // Charts need the ACLs of what they show. Only who has them learns that a group does not exist.
  for (const [of, status] of [["groups/billing", 404], ["groups/audit", 403], ["topics/pay", 403]]) {
    assert.equal((await otherPage.goto(`/${of}/charts`)).status(), status, of);
  }
  other.forgive("status of 403");
  other.forgive("status of 404");
  await other.leave();

  await page.getByRole("link", { name: "Remove bob" }).click();
  await page.getByRole("button", { name: "Make the change" }).click();
  await page.getByText("1 user ").waitFor();
}

async function useQuotas(page) {
  await tabs(page, "Quotas");
  await page.getByText("Set a quota").click();
  await page.getByLabel("User", { exact: true }).fill("bob");
  await page.getByLabel("Limit").fill("10 MB");
  await page.getByRole("button", { name: "Set" }).click();
  await page.getByRole("cell", { name: "10 MB/s" }).waitFor();
  assert.deepEqual((await json(page)).quotas,
    [{ user: "bob", quotas: { producer_byte_rate: 10_000_000 } }]);
  await page.getByRole("link", { name: "Remove producer_byte_rate of user bob" }).click();
  await page.getByRole("button", { name: "Make the change" }).click();
  await page.getByText("0 quotas").waitFor();
}

async function useKeyboard(page) {
  for (const path of ["/access", "/access/explain", "/access/users", "/access/quotas"]) {
    await page.goto(path);
    const { expected, reached } = await tabOrder(page);
    assert.deepEqual(reached, expected, path);
  }
}

/** Whoever would lose the right to change permissions is asked twice. */
async function lockOut(page, visitor) {
  const own = `Remove the ACL: allow User:${ADMINISTRATOR} all on the cluster`;
  const remove = async () => {
    await page.goto("/access");
    await page.getByRole("link", { name: own }).click();
    await page.getByText("Nothing has been changed yet").waitFor();
    await page.getByRole("button", { name: "Make the change" }).click();
    await page.getByText(`User:${ADMINISTRATOR} could not change permissions`).waitFor();
  };
  await remove();
  await page.getByRole("link", { name: "Leave it as it is" }).click();
  await page.getByRole("link", { name: own }).waitFor();
  await remove();
  await page.getByRole("button", { name: "Make the change anyway" }).click();
  await page.getByText(`User:${ADMINISTRATOR} may not describe the cluster`).waitFor();
  visitor.forgive("status of 403");
}

async function main() {
  const browser = await startBrowser(options.browser);
  const visitor = await arrive(browser, { pictures: options.pictures });
  const page = await visitor.open("/access");
  await logIn(page, options.administrator);
  await page.getByRole("heading", { name: "Access" }).waitFor();
  await step("ACLs", () => useRules(page, visitor));
  await step("users", () => useUsers(browser, page));
  await step("quotas", () => useQuotas(page));
  await step("keyboard", () => useKeyboard(page));

  const plain = await arrive(browser, { javaScriptEnabled: false });
  const plainPage = await plain.open("/access");
  await logIn(plainPage, options.administrator);
  await step("without JavaScript", () => addRule(plainPage, { user: "ann", name: "shipments" }));
  await plain.leave();

  await step("lock-out", () => lockOut(page, visitor));
  visitor.forgive("status of 400");
  await visitor.leave();
  await browser.close();
}

main().then(() => process.exit(), (error) => {
  console.error(error);
  process.exit(1);
});
