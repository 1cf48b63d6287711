// Keeps open pages current. Every page is complete without this script.
"use strict";

const PAUSE_MS = 1000;
const PAUSE_MIN_MS = 500;
const pause = (ms) => new Promise((done) => setTimeout(done, ms));

// The broker answered, but has no such page now; the message says why.
class Refused extends Error {}

async function load(url, signal) {
  const response = await fetch(url, { headers: { accept: "text/html" }, signal });
  if (response.redirected) throw new Refused("the session has ended; reload the page to log in");
  const page = new DOMParser().parseFromString(await response.text(), "text/html");
  if (!response.ok) throw new Refused(page.querySelector(".verdict")?.textContent);
  // DOMParser turns the content of noscript into real fields, which would block their forms.
  for (const fallback of page.querySelectorAll("noscript")) fallback.replaceChildren();
  return page;
}

function tell(text) {
  const state = document.getElementById("state");
  if (state && state.textContent !== text) state.textContent = text;
}

function tellFailure(error) {
  const isRefused = error instanceof Refused && error.message;
  tell(isRefused ? `Not current: ${error.message}` : "No answer from this broker; trying again.");
}

// Replaces only the nodes that differ, so that a link stays under the pointer while figures
// change. Returns the node that stands in the old one's place.
function patch(old, fresh) {
  if (old.isEqualNode(fresh)) return old;
  if (!old.cloneNode().isEqualNode(fresh.cloneNode())) {
    old.replaceWith(fresh);
    return fresh;
  }
  const [before, after] = [[...old.childNodes], [...fresh.childNodes]];
  before.forEach((child, at) => (at < after.length ? patch(child, after[at]) : child.remove()));
  for (const child of after.slice(before.length)) old.append(child);
  return old;
}

const FIELDS = "input:not([type=hidden]), select, textarea";
const edited = new WeakSet();
addEventListener("input", ({ target }) => edited.add(target), true);

// Puts a field that was replaced in the place of its successor, with what was typed into it.
function restore(field, action, within) {
  const isSuccessor = (it) => it.name === field.name && it.form?.getAttribute("action") === action;
  if (!field.isConnected) [...within.querySelectorAll(FIELDS)].find(isSuccessor)?.replaceWith(field);
}

// Makes an element equal to a newer one. The focus, typed text and the tables' positions stay.
function renew(old, fresh) {
  const focused = old.contains(document.activeElement) ? document.activeElement : null;
  const href = focused?.getAttribute("href");
  const alike = (within) =>
    [...within.querySelectorAll("a, .scroll")].filter((it) => it.getAttribute("href") === href);
  const index = focused ? alike(old).indexOf(focused) : -1;
  const scrolled = [...old.querySelectorAll(".scroll")].map((it) => it.scrollLeft);
  const used = [...old.querySelectorAll(FIELDS)].filter((it) => it === focused || edited.has(it));
  const actions = used.map((it) => it.form?.getAttribute("action"));
  const now = patch(old, fresh);
  used.forEach((field, at) => restore(field, actions[at], now));
  now.querySelectorAll(".scroll").forEach((it, at) => { it.scrollLeft = scrolled[at] ?? 0; });
  (focused?.isConnected ? focused : alike(now)[index])?.focus({ preventScroll: true });
}

function isSelected(element) {
  const selection = getSelection();
  return !selection.isCollapsed && selection.containsNode(element, true);
}

// An element that is replaced or moved between the press of a button and the click gets no click,
// so nothing changes meanwhile. The click of a finger comes a moment after its release.
const CLICK_MS = 100;
let pressedUntil = 0;
const isPressed = () => performance.now() < pressedUntil;
const release = () => { pressedUntil = Math.min(pressedUntil, performance.now() + CLICK_MS); };
addEventListener("pointerdown", () => { pressedUntil = Infinity; }, true);
for (const type of ["pointerup", "pointercancel"]) addEventListener(type, release, true);
// A context menu takes the release for itself.
addEventListener("pointermove", ({ buttons }) => { if (buttons === 0) release(); }, true);

// Elements with data-live follow what the server shows now.
async function refresh() {
  for (let took = 0; ; ) {
    // Pages that take long, as those of large clusters, are asked for less often.
    await pause(Math.min(PAUSE_MS, Math.max(PAUSE_MIN_MS, 4 * took)));
    const live = [...document.querySelectorAll("[data-live]")];
    if (document.hidden || live.length === 0) continue;
    const began = performance.now();
    try {
      const now = await load(location.href);
      took = performance.now() - began;
      if (isPressed()) continue;
      const held = live.filter(isSelected);
      for (const old of live) {
        const fresh = now.getElementById(old.id);
        if (fresh && !held.includes(old) && !fresh.isEqualNode(old)) renew(old, fresh);
      }
      tell(held.length > 0 ? "Paused while text is selected." : "");
    } catch (error) {
      tellFailure(error);
    }
  }
}

const TAIL_RECORDS_MAX = 500;

// Puts new records at the top of the list, as they arrive.
async function follow(records) {
  for (let next = records.dataset.newer; ; ) {
    try {
      const found = (await load(`${next}&wait=1`)).getElementById(records.id);
      while (isPressed()) await pause(CLICK_MS);
      next = found.dataset.newer;
      for (const record of [...found.children]) {
        record.classList.add("new");
        records.prepend(record);
      }
      while (records.children.length > TAIL_RECORDS_MAX) records.lastElementChild.remove();
      tell("");
    } catch (error) {
      tellFailure(error);
      await pause(PAUSE_MS);
    }
  }
}

// After this time, a search waits for the user to continue it.
const SEARCH_MS_MAX = 60_000;

// Asks for the steps of a search, until the page is full or the topic is searched.
class Search {
  constructor(bar, records) {
    Object.assign(this, { bar, records, ...bar.dataset, examined: Number(bar.dataset.examined) });
    this.button = Object.assign(document.createElement("button"), { className: "small" });
    this.button.addEventListener("click", () => (this.running ? this.running.abort() : this.run()));
    document.getElementById("step").replaceWith(this.button);
  }

  get isDone() {
    return !this.step || this.records.children.length >= Number(this.limit);
  }

  async run() {
    this.running = new AbortController();
    this.button.textContent = "Stop";
    tell("");
    try {
      for (const end = performance.now() + SEARCH_MS_MAX; !this.isDone && performance.now() < end; ) {
        const asked = this.step;
        this.add(await load(asked, this.running.signal));
        if (this.step === asked) throw new Refused("a partition did not answer in time");
      }
    } catch (error) {
      if (!this.running.signal.aborted) tell(`The search has stopped: ${error.message}`);
    }
    this.running = null;
    this.button.textContent = "Continue the search";
    this.button.hidden = this.bar.querySelector("progress").hidden = this.isDone;
  }

  add(page) {
    const { step, examined, remaining } = page.getElementById(this.bar.id).dataset;
    this.step = step;
    this.examined += Number(examined);
    for (const record of [...page.getElementById(this.records.id).children]) this.insert(record);
    const figures = { found: this.records.children.length, examined: this.examined, remaining };
    for (const [id, figure] of Object.entries(figures)) {
      document.getElementById(id)?.replaceChildren(String(figure).replace(/\B(?=(\d{3})+$)/g, "\u202f"));
    }
    const progress = { max: this.examined + Number(remaining), value: this.examined };
    Object.assign(this.bar.querySelector("progress"), progress);
    for (const fresh of page.querySelectorAll(`#${this.direction}, :is(#undecoded, #offline):not([hidden])`)) {
      document.getElementById(fresh.id).replaceWith(fresh);
    }
  }

  // By time, but the records of a partition keep their order.
  insert(record) {
    const { time, partition } = record.dataset;
    const sign = this.direction === "older" ? 1 : -1;
    const isAbove = ({ dataset }) => dataset.partition === partition || sign * (dataset.time - time) >= 0;
    const above = [...this.records.children].findLast(isAbove);
    this.records.insertBefore(record, above ? above.nextSibling : this.records.firstChild);
  }
}

// The values of the step of a chart that is under the pointer.
const tip = Object.assign(document.createElement("div"), { id: "tip", hidden: true });
document.body.append(tip);
function showTip({ target, clientX, clientY }) {
  tip.textContent = target.dataset?.tip ?? "";
  tip.hidden = !tip.textContent;
  if (tip.hidden) return;
  const rightmost = document.documentElement.clientWidth - tip.offsetWidth - 4;
  const above = clientY - tip.offsetHeight - 12;
  tip.style.left = `${Math.min(clientX + 12, rightmost)}px`;
  tip.style.top = `${above < 0 ? clientY + 20 : above}px`;
}
for (const type of ["pointermove", "pointerdown", "scroll"]) addEventListener(type, showTip);

// "/" goes to the search, "g" and a letter to a page.
let isGoing = false;
document.addEventListener("keydown", (event) => {
  const isTyping = event.target.matches("input, textarea, select");
  if (isTyping || event.ctrlKey || event.metaKey || event.altKey) return;
  const search = document.querySelector("input[type=search]");
  if (event.key === "/" && search) {
    event.preventDefault();
    search.focus();
  } else if (isGoing) {
    document.querySelector(`nav a[data-key="${CSS.escape(event.key)}"]`)?.click();
  }
  isGoing = event.key === "g";
});

// A form with data-ask needs a confirmation. A double click posts a form once.
const DOUBLE_CLICK_MS = 2000;
const postedAt = new WeakMap();
document.addEventListener("submit", (event) => {
  const form = event.target;
  const isRepeated = performance.now() - postedAt.get(form) < DOUBLE_CLICK_MS;
  if (isRepeated || (form.dataset.ask && !confirm(form.dataset.ask))) event.preventDefault();
  else if (form.method === "post") postedAt.set(form, performance.now());
});

document.getElementById("insecure")?.toggleAttribute("hidden", isSecureContext);

// An error leads back to the form, which still has what was typed.
const back = document.getElementById("back");
if (back && document.referrer.startsWith(`${location.origin}/`) && history.length > 1) {
  back.hidden = false;
  back.addEventListener("click", (event) => {
    event.preventDefault();
    history.back();
  });
}

refresh();
const records = document.getElementById("records");
const unfinished = document.querySelector("#search[data-step]");
if (records?.hasAttribute("data-tail")) follow(records);
if (unfinished) new Search(unfinished, records).run();
