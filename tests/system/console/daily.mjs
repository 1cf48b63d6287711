// A day's work on a secured cluster, behind nginx under /ottla/. A user who may only look is refused each step.
import assert from "node:assert/strict";
import { EVIL, Visitor, ask, startBrowser, step, takeScreenshots } from "./visitor.mjs";

const options = JSON.parse(process.argv[2]);
const ROOT = "/ottla";
const SCHEMA = JSON.stringify({
  type: "record", name: "Order", doc: `</textarea>${EVIL}`,
  fields: [{ name: "number", type: "int" }, { name: "note", type: "string" }],
});
const SEARCH = { timeout: 120_000 };

/** Uses a page with the mouse, or only with the keyboard. */
class User {
  static async logIn(browser, name, { usesKeyboard = false } = {}) {
    const visitor = await Visitor.arrive(browser, options.proxy, { scheme: "https" });
    const user = Object.assign(new User(), { visitor, usesKeyboard, page: await visitor.open(`${ROOT}/topics`) });
    await user.type("User", name);
    await user.type("Password", options.password);
    await user.press("Log in");
    assert.equal(new URL(user.page.url()).pathname, `${ROOT}/topics`);
    return user;
  }

  async reach(target) {
    for (let tabs = 0; !(await target.evaluate((it) => it === document.activeElement)); tabs++) {
      assert(tabs < 100, `the Tab key does not reach ${target}`);
      await this.page.keyboard.press("Tab");
    }
  }

  async activate(target) {
    if (!this.usesKeyboard) return target.click();
    await this.reach(target);
    await this.page.keyboard.press("Enter");
  }

  control(name) {
    const [link, button] = ["link", "button"].map((role) => this.page.getByRole(role, { name, exact: true }));
    return link.or(button).first();
  }

  /** Presses links or buttons, each of which leads to another page. */
  async press(...names) {
    for (const name of names) await Promise.all([this.page.waitForEvent("load"), this.activate(this.control(name))]);
  }

  async type(label, text) {
    const field = this.page.getByLabel(label, { exact: true }).and(this.page.locator("input, textarea"));
    await (this.usesKeyboard ? this.reach(field) : field.click());
    await this.page.keyboard.insertText(text);
  }

  async sees(text, timeout) {
    await this.page.locator("main").getByText(text).first().waitFor(timeout);
    assert.equal(await this.page.locator("body script, body img").count(), 0);
  }
}

const STEPS = {
  async "create a topic"(user) {
    await user.press("Topics", "Create a topic");
    await user.type("Name", "orders");
    await user.type("Partitions", "6");
    await user.type("retention.ms", "3d");
    await user.type(/^Further settings/, "value.schema.validation=id");
    await user.press("Create");
    return async () => {
      await user.press("Settings");
      const changed = user.page.locator(".settings").first().getByRole("textbox");
      assert.deepEqual(await changed.evaluateAll((all) => all.map((it) => it.value)), ["3d", "id"]);
    };
  },

  async "register a schema"(user) {
    await user.press("Schemas", "Register a schema");
    await user.type("Subject", "orders-value");
    await user.type("Schema", SCHEMA);
    await user.press("Check compatibility");
    assert.equal(await user.page.getByLabel("Schema", { exact: true }).inputValue(), SCHEMA);
    await user.press("Register");
    return () => user.sees("<script>alert(1)</script>");
  },

  async "produce with the schema"(user) {
    await user.press("Topics", "orders", "Produce a record");
    await user.type("Key", EVIL);
    await user.type("Value", JSON.stringify({ number: -1, note: "needle" }));
    await user.type(/^Headers/, `source=${EVIL}`);
    await user.press("Produce");
    return async () => {
      await user.press("Show the record");
      await user.sees("schema 1");
      await ask("fill", options.records);
    };
  },

  async "find the oldest record"(user) {
    await user.press("Topics", "orders", "Records");
    await user.type("Filter", "value.number < 0 and header.source contains script");
    // The second step of the search waits, so that the search is still running when it is stopped.
    await user.page.route(/before=/, () => {}, { times: 1 });
    await user.press("Search");
    return async () => {
      await user.page.getByRole("progressbar").waitFor();
      await user.activate(user.control("Stop"));
      await user.activate(user.control("Continue the search"));
      await user.sees(/^1 found, .* 0 left$/, SEARCH);
      assert.equal((await user.page.locator("#examined").innerText()).replace(/\D/g, ""), `${options.records + 1}`);
      await user.activate(user.page.locator("#records summary"));
      await user.sees('"note": "needle"');
      assert.equal((await user.page.locator(".parts").innerText()).split(EVIL).length - 1, 2);
      await user.page.unrouteAll();
      if (options.screenshots) await tour(user);
    };
  },

  async "reset a group"(user) {
    await user.press("Topics", "orders", "Consumers", "billing", "Reset offsets");
    await user.type(/^Position/, "end");
    await user.press("Show the plan", "Reset the group");
    return async () => {
      await user.press("Back to the group");
      await user.sees("The group is not behind");
    };
  },

  async "delete the records"(user) {
    await user.page.unrouteAll();
    await user.press("Topics", "orders", "Delete records", "Show the plan");
    await user.type("Type the topic's name", "orders");
    await user.press("Delete the records");
    return async () => {
      await user.press("Records");
      await user.sees("0 shown, 0 left");
    };
  },
};

const PAGES = ["", "topics", "create-topic", "restore-topic", "topics/orders",
  ...["messages?limit=12", "messages/0/1", "consumers", "settings", "charts", "produce", "partitions", "replication-factor",
    "delete", "delete-records", "delete-records?before=end"].map((it) => `topics/orders/${it}`),
  "groups", "groups/billing", "groups/billing/reset", "groups/billing/reset?to=end", "groups/billing/delete",
  "registry", "registry/orders-value", "registry/orders-value/delete", "register-schema?subject=orders-value&version=1",
  "transactions", "clients", "brokers", "brokers/1", "leaders", "quorum", "history", "reassignments", "reassignments/new",
  "reassignments/new?topic=orders", "mirrors", "access", "access/explain", "access/users", "access/quotas", "drills", "login"];

/** Every page fits a phone, and its links and forms stay under the proxy's path. */
async function tour({ page }) {
  await takeScreenshots(page, options.screenshots, "search");
  await page.setViewportSize({ width: 390, height: 800 });
  const linesOfHeaderName = await page.locator(".parts .header b").evaluate((it) => it.getClientRects().length);
  assert.equal(linesOfHeaderName, 1);
  for (const path of PAGES) {
    await page.goto(`${ROOT}/${path}`);
    await page.locator("header").getByText("production").waitFor();
    const targets = await page.locator("a, form").evaluateAll((all) => all.map((it) => new URL(it.href ?? it.action).pathname));
    assert.deepEqual(targets.filter((it) => !it.startsWith(`${ROOT}/`)), [], path);
    await takeScreenshots(page, options.screenshots, path.replace(/\W/g, "-") || "overview");
  }
  await page.setViewportSize({ width: 390, height: 800 });
  await page.getByRole("button", { name: "Menu" }).click();
  await page.getByRole("link", { name: "Topics" }).click();
  await page.setViewportSize({ width: 1280, height: 800 });
}

async function main() {
  const browser = await startBrowser(options.browser);
  const engineer = await User.logIn(browser, "admin", { usesKeyboard: options.keyboard });
  const viewer = await User.logIn(browser, "viewer");
  for (const [name, attempt] of Object.entries(STEPS)) {
    await attempt(viewer);
    await viewer.page.getByRole("alert").getByText(/User:viewer may not|GROUP_AUTHORIZATION_FAILED/).waitFor();
    await step(name, async () => (await attempt(engineer))());
  }
  await engineer.press("Log out");
  await engineer.sees("Password");
  viewer.visitor.forgive("status of 403");
  await Promise.all([engineer.visitor.leave(), viewer.visitor.leave()]);
  await browser.close();
}

main().then(() => process.exit(), (error) => {
  console.error(error);
  process.exit(1);
});
