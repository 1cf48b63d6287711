// A person with a browser. What goes wrong unseen is collected: errors in the browser's console,
// requests to other hosts, dialogs that nobody asked for.
import assert from "node:assert/strict";
import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { chromium } from "playwright-core";

// Texts of users that are dangerous if a page takes them for its own.
export const EVIL = `<script>alert(1)</script><img src="x" onerror="alert(2)">'"&amp;`;
const FOCUSABLE = "a[href], button, input:not([type=hidden]), select, textarea, summary";

let answers;
/** Has test_console.py do something to a node. */
export async function ask(action, node) {
  answers ??= createInterface({ input: process.stdin })[Symbol.asyncIterator]();
  console.log(JSON.stringify([action, Number(node)]));
  assert.equal((await answers.next()).value, "done");
}

export async function json(host, path, headers) {
  const response = await fetch(`http://${host}${path}`, { headers });
  assert.equal(response.status, 200, `${path}: ${response.status}`);
  assert.equal(response.headers.get("content-type"), "application/json");
  return response.json();
}

export async function startBrowser(executablePath) {
  return chromium.launch({
    executablePath,
    chromiumSandbox: process.getuid() !== 0,
    // Nothing but this machine can be reached, and one foreign name leads here.
    args: ["--host-resolver-rules=MAP foreign.example 127.0.0.1,MAP * ~NOTFOUND,EXCLUDE 127.0.0.1"],
  });
}

export class Visitor {
  constructor(context, host, pictures) {
    // `question` is the one that the visitor expects, and answers with yes.
    Object.assign(this, { context, host, pictures, problems: [], question: null });
    context.setDefaultTimeout(15_000);
    const note = (what) => this.problems.push(what);
    context.on("console", (message) => {
      if (message.type() === "error") note(`${message.text()} at ${message.location().url}`);
    });
    context.on("weberror", (error) => note(error.error().stack));
    context.on("dialog", (dialog) => {
      if (dialog.message() === this.question) return dialog.accept();
      note(`dialog: ${dialog.message()}`);
      return dialog.dismiss();
    });
    context.on("request", (request) => {
      const { protocol, host: asked } = new URL(request.url());
      if (protocol !== "data:" && asked !== host) note(`request to ${request.url()}`);
    });
  }

  static async arrive(browser, host, { javaScriptEnabled = true, pictures, scheme = "http" } = {}) {
    const context = await browser.newContext({
      baseURL: `${scheme}://${host}`,
      colorScheme: "light",
      // The cluster's own CA signed its certificates.
      ignoreHTTPSErrors: scheme === "https",
      javaScriptEnabled,
      viewport: { width: 1280, height: 800 },
    });
    return new Visitor(context, host, pictures);
  }

  async open(path) {
    const page = await this.context.newPage();
    await page.goto(path);
    return page;
  }

  /** Takes a picture for the documentation, if these are wanted. */
  async picture(page, name) {
    if (!this.pictures) return;
    await mkdir(this.pictures, { recursive: true });
    await page.screenshot({ path: join(this.pictures, `${name}.png`) });
  }

  /** Forgets problems that were meant to happen. */
  forgive(text) {
    this.problems = this.problems.filter((problem) => !problem.includes(text));
  }

  async leave() {
    await this.context.close();
    assert.deepEqual(this.problems, []);
  }
}

/** What the Tab key reaches, and what it should reach: everything that can be used, in order. */
export async function tabOrder(page) {
  const expected = await page.evaluate((focusable) => {
    const name = (it) =>
      `${it.localName} ${it.getAttribute("href") ?? it.name ?? ""} ${it.textContent.slice(0, 20)}`;
    window.reached = [];
    document.addEventListener("focusin", ({ target }) => {
      // Areas that scroll are stops, too, and a page that was renewed gives the focus back.
      const isNew = window.reached.at(-1) !== name(target);
      if (isNew && target.matches(focusable)) window.reached.push(name(target));
    });
    return [...document.querySelectorAll(focusable)].filter((it) => it.checkVisibility()).map(name);
  }, FOCUSABLE);
  let reached = [];
  for (let round = 0; round < 3 && reached.length < expected.length; round++) {
    for (let left = expected.length - reached.length; left > 0; left--) {
      await page.keyboard.press("Tab");
    }
    reached = await page.evaluate("window.reached");
  }
  return { expected, reached };
}

/** Pictures for people to look at. No page may be wider than a phone. */
export async function takeScreenshots(page, folder, name) {
  for (const [look, colorScheme, width] of
    [["dark", "dark", 1280], ["phone", "light", 390], ["light", "light", 1280]]) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height: 800 });
    const wide = await page.evaluate(() => document.documentElement.scrollWidth);
    assert(wide <= width, `${name} is ${wide} pixels wide`);
    await page.screenshot({ path: join(folder, `${name}-${look}.png`), fullPage: true });
  }
}

/** Does something, and tells how long it took. */
export async function step(name, action) {
  const began = Date.now();
  await action();
  console.error(`${name}: ${Date.now() - began} ms`);
}
