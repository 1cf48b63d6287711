// Keeps open pages current. Every page is complete without this script.
"use strict";

const PAUSE_MS = 1000;
const PAUSE_MIN_MS = 500;
const pause = (ms) => new Promise((done) => setTimeout(done, ms));

// The broker answered, but has no such page now; the message says why.
class Refused extends Error {}

async function load(url) {
  const response = await fetch(url, { headers: { accept: "text/html" } });
  const page = new DOMParser().parseFromString(await response.text(), "text/html");
  if (!response.ok) throw new Refused(page.querySelector(".verdict")?.textContent);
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

// A table with data-tail gets the rows of the page behind its link "newer", as they arrive.
async function follow(table) {
  const rows = table.tBodies[0];
  let next = table.dataset.tail;
  while (next) {
    try {
      const page = await load(next + "&wait=1");
      while (isPressed()) await pause(CLICK_MS);
      const found = page.getElementById(table.id);
      next = found.dataset.tail;
      for (const row of [...found.tBodies[0].rows].reverse()) {
        row.classList.add("new");
        rows.prepend(document.adoptNode(row));
      }
      while (rows.rows.length > 500) rows.lastElementChild.remove();
      tell("");
    } catch (error) {
      tellFailure(error);
      await pause(PAUSE_MS);
    }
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

// Changes that cannot be undone are asked about.
document.addEventListener("submit", (event) => {
  const question = event.target.dataset.ask;
  if (question && !confirm(question)) event.preventDefault();
});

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
const tail = document.querySelector("[data-tail]");
if (tail) follow(tail);
