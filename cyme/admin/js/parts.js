/* The components of screens.

   screenHead({ title, lead, actions, back })   the head of a screen; back: { href, label }
   panel({ title, actions, note, flush }, ...children)     a framed part of a screen
   detailGrid(main, side)     the two columns of panels on the screen of one thing
   button("Start", { kind: "primary" | "danger" | "plain" | "quiet", icon, run, small, title })
                              run may be async: the button is busy meanwhile, an error becomes a toast
   iconButton("Edit", "edit", run)
   link("w1", href)   outside("branch2", url)
   badge(word, tone, title)   tone: "ok" | "warn" | "bad" | "info" | "idle"
   stateBadge("running", reason)    the state of an instance or a branch, as badge
   toneOf("running")          its tone
   notice({ kind: "info" | "warn" | "error", title, body, actions })
   empty({ icon, title, body, command, actions })      the empty state of a screen; command: one to copy
   foldedList(title, texts)   a list that its title opens; null without texts
   failed(error, retry)       a load error with a retry button
   facts([["Branch", node], ...])               a list of names and values
   liveFacts([["Load", () => value, () => signature], ...])      the same, updatable: { node, update() };
                              a value is written again when its signature (itself, if a text) changes
   meter(value, max, label)   a bar; -> { node, update(value, max) }
   searchBox({ label, value, placeholder, run(text), ms })      "/" focuses it
   select({ label, value, options, run })       -> label and select in one; options as of optionNodes
   copyButton(() => text, label)
   code(text, { copy: true }) a block of code
   breakable(text)            a text that may break after @ or _, such as a broker's URL
   time(at, "ago" | "until" | "clock" | "moment")    a <time>; the first two update
                              themselves, and also show the clock time
   tabs({ label, value, options: [[value, label]], run })      .select(value) shows another one
   refreshTimes()             called every few seconds by the shell */

import { PREFIX } from "./api.js";
import { debounce, fill, h, icon, optionNodes, uniqueId, write } from "./dom.js";
import { ago, clock, millis, moment, NOTHING, shortly, until } from "./format.js";
import { toast } from "./toast.js";

const COPIED_MS = 2000;

const TONES = {
  running: "ok",
  alive: "ok",
  starting: "info",
  pending: "info",
  stopping: "info",
  leaving: "info",
  unresponsive: "warn",
  backoff: "warn",
  silent: "warn",
  suspect: "warn",
  unknown: "warn",
  disabled: "bad",
  failed: "bad",
  stopped: "idle",
  left: "idle",
};

export function toneOf(state) {
  return TONES[String(state).toLowerCase()] ?? "idle";
}

/** @param {{ title: any, lead?: any, actions?: any, back?: { href: string, label: string }, badge?: any }} head */
export function screenHead({ title, lead, actions = [], back = null, badge: titleBadge = null }) {
  return h(
    "header",
    { class: "screen-head" },
    h(
      "div",
      { class: "screen-title" },
      back && h("a", { class: "back", href: back.href }, icon("chevron", { class: "flipped" }), back.label),
      h("div", { class: "screen-name" }, h("h1", { tabindex: "-1" }, title), titleBadge),
      lead && h("p", { class: "lead" }, lead),
    ),
    h("div", { class: "screen-actions" }, actions),
  );
}

/** @param {{ title?: any, actions?: any, note?: any, flush?: boolean, id?: string, level?: number }} [frame] */
export function panel({ title, actions = [], note = "", flush = false, id, level = 2 } = {}, ...children) {
  const heading = uniqueId("panel");
  return h(
    "section",
    { class: `panel${flush ? " flush" : ""}`, id, aria: title ? { labelledby: heading } : {} },
    title &&
      h(
        "div",
        { class: "panel-head" },
        h(`h${level}`, { id: heading }, title),
        note && h("p", { class: "panel-note" }, note),
        h("div", { class: "panel-actions" }, actions),
      ),
    h("div", { class: "panel-body" }, children),
  );
}

export function detailGrid(main, side) {
  const column = (name, panels) => h("div", { class: name }, panels);
  return h("div", { class: "detail-grid" }, column("detail-main", main), column("detail-side", side));
}

/**
 * @param {string} label
 * @param {{ kind?: string, icon?: string, run?: Function, small?: boolean, title?: string, disabled?: boolean,
 *   type?: string, pressed?: boolean, id?: string }} [options]
 */
export function button(
  label,
  { kind = "plain", icon: symbol, run, small = false, title, disabled, type = "button", pressed, id } = {},
) {
  const node = h(
    "button",
    {
      class: `button ${kind}${small ? " small" : ""}`,
      type,
      title,
      disabled,
      id,
      aria: pressed === undefined ? {} : { pressed: String(pressed) },
    },
    symbol && icon(symbol),
    label && h("span", { class: "button-label" }, label),
  );
  if (run) node.addEventListener("click", (event) => void busyWhile(node, () => run(event)));
  return node;
}

export function iconButton(label, symbol, run, props = {}) {
  const node = h(
    "button",
    { class: "icon-button", type: "button", title: label, aria: { label }, ...props },
    icon(symbol),
  );
  if (run) node.addEventListener("click", (event) => void busyWhile(node, () => run(event)));
  return node;
}

async function busyWhile(node, run) {
  if (node.getAttribute("aria-busy") === "true") return;
  let answer;
  try {
    answer = run();
    if (answer instanceof Promise) {
      node.setAttribute("aria-busy", "true");
      await answer;
    }
  } catch (error) {
    toast.problem(error);
  } finally {
    node.removeAttribute("aria-busy");
  }
}

export function link(label, href, props = {}) {
  return h("a", { href, ...props }, label);
}

/** A link to another server, in a new tab without access to this one. */
export function outside(label, url, props = {}) {
  return h(
    "a",
    { href: url, target: "_blank", rel: "noopener noreferrer", ...props },
    label,
    icon("outside", { class: "after" }),
    h("span", { class: "hidden" }, " (opens in a new tab)"),
  );
}

export function badge(word, tone = "idle", title = "") {
  return h(
    "span",
    { class: "badge", dataset: { tone }, title: title || null },
    h("span", { class: "dot", aria: { hidden: "true" } }),
    word,
  );
}

export function stateBadge(state, reason = "") {
  return badge(state ?? NOTHING, toneOf(state), reason);
}

/** @param {{ kind?: string, title?: any, body?: any, actions?: any[] }} content */
export function notice({ kind = "info", title, body, actions = [] }) {
  const symbol = { info: "about", warn: "warn", error: "alert", ok: "check" }[kind];
  return h(
    "div",
    { class: "notice", dataset: { kind }, role: kind === "error" ? "alert" : null },
    icon(symbol),
    h(
      "div",
      { class: "notice-text" },
      title && h("strong", {}, title),
      typeof body === "string" ? h("p", {}, body) : body,
    ),
    actions.length > 0 && h("div", { class: "notice-actions" }, actions),
  );
}

/** @param {{ icon?: string, title: any, body?: any, command?: string, actions?: any[] }} content */
export function empty({ icon: symbol = "about", title, body = "", command = "", actions = [] }) {
  return h(
    "div",
    { class: "empty" },
    h("div", { class: "empty-icon" }, icon(symbol)),
    h("h2", {}, title),
    typeof body === "string" ? body && h("p", {}, body) : body,
    Boolean(command) && code(command, { copy: true }),
    actions.length > 0 && h("div", { class: "empty-actions" }, actions),
  );
}

export function foldedList(title, /** @type {string[]} */ texts) {
  if (!texts.length) return null;
  const items = texts.map((text) => h("li", {}, text));
  return h("details", {}, h("summary", {}, title), h("ul", { class: "evidence" }, items));
}

export function failed(error, retry) {
  return h(
    "div",
    { class: "failed" },
    problemBox(error),
    retry && button("Try again", { icon: "restart", run: retry }),
  );
}

export function facts(pairs) {
  return h(
    "dl",
    { class: "facts" },
    pairs.filter(Boolean).map(([name, value]) => h("div", {}, h("dt", {}, name), h("dd", {}, value ?? NOTHING))),
  );
}

export function liveFacts(pairs) {
  /** @type {{ name: string, node: HTMLElement, value: Function, signatureOf: Function, signature: string }[]} */
  const kept = pairs
    .filter(Boolean)
    .map(([name, value, signatureOf = value]) => ({ value, signatureOf, signature: null, node: h("dd"), name }));
  const node = h(
    "dl",
    { class: "facts" },
    kept.map((each) => h("div", {}, h("dt", {}, each.name), each.node)),
  );
  const update = () => {
    for (const each of kept) {
      const signature = String(each.signatureOf());
      if (signature === each.signature) continue;
      each.signature = signature;
      fill(each.node, each.value() ?? NOTHING);
    }
  };
  update();
  return { node, update };
}

export function meter(value, max, label) {
  const fillBar = h("span", { class: "meter-fill" });
  const node = h("span", { class: "meter", role: "meter", aria: { label, valuemin: "0" } }, fillBar);
  const update = (now, most) => {
    const part = most > 0 && now !== null && now !== undefined ? Math.min(1, Math.max(0, now / most)) : 0;
    fillBar.style.setProperty("--part", String(part));
    node.dataset.tone = part >= 0.95 ? "bad" : part >= 0.8 ? "warn" : "ok";
    node.setAttribute("aria-valuenow", String(now ?? 0));
    node.setAttribute("aria-valuemax", String(most || 1));
  };
  update(value, max);
  return { node, update };
}

export function searchBox({ label = "Search", value = "", placeholder = "Search", run, ms = 80 }) {
  const input = h("input", {
    type: "search",
    class: "input",
    value,
    placeholder,
    autocomplete: "off",
    spellcheck: "false",
    aria: { label, keyshortcuts: "/" },
    dataset: { search: "" },
  });
  const later = debounce(() => run(input.value.trim()), ms);
  input.addEventListener("input", later);
  input.addEventListener("keydown", (event) => {
    if (event.key === "Escape" && input.value) {
      event.preventDefault();
      input.value = "";
      later.cancel();
      run("");
    } else if (event.key === "Escape") input.blur();
    else if (event.key === "Enter" && !event.isComposing) {
      event.preventDefault();
      later.cancel();
      run(input.value.trim());
    }
  });
  const node = h("div", { class: "search" }, icon("search"), input, h("kbd", { aria: { hidden: "true" } }, "/"));
  node.input = input;
  return node;
}

export function select(/** @type {ChoiceOptions} */ { label, value = "", options, run, hideLabel = true }) {
  const input = h(
    "select",
    { class: "input", aria: hideLabel ? { label } : {}, onchange: () => run(input.value) },
    optionNodes(options),
  );
  input.value = value;
  const node = h("label", { class: "select" }, !hideLabel && h("span", {}, label), input);
  node.input = input;
  return node;
}

export function tabs(/** @type {ChoiceOptions} */ { label, value, options, run }) {
  const select = (wanted) => {
    for (const tab of node.children) tab.setAttribute("aria-pressed", String(tab.value === wanted));
  };
  const node = h(
    "div",
    { class: "tabs", role: "group", aria: { label } },
    options.map(([each, words]) =>
      h("button", { type: "button", class: "tab", value: each, onclick: () => (select(each), run(each)) }, words),
    ),
  );
  node.select = select;
  select(value);
  return node;
}

export function copyButton(text, label = "Copy") {
  // Confirm on the button itself, because a dialog would cover a toast.
  const node = button(label, {
    icon: "copy",
    small: true,
    run: async () => {
      await copy(typeof text === "function" ? text() : text);
      write(words, "Copied");
      clearTimeout(timer);
      timer = setTimeout(() => write(words, label), COPIED_MS);
    },
  });
  let timer = 0;
  const words = node.querySelector(".button-label");
  return node;
}

async function copy(text) {
  try {
    await navigator.clipboard.writeText(text);
  } catch {
    // The Clipboard API needs TLS, but execCommand does not.
    const area = h("textarea", { class: "hidden", value: text, aria: { hidden: "true" } });
    (document.querySelector("dialog[open]") ?? document.body).append(area);
    area.select();
    const done = document.execCommand("copy");
    area.remove();
    if (!done) throw new Error("The browser does not let this page copy; select the text and copy it.");
  }
}

export function code(text, { copy: canCopy = false } = {}) {
  const isLong = String(text).includes("\n");
  return h(
    "div",
    { class: isLong ? "code long" : "code" },
    h("pre", { tabindex: "0" }, h("code", {}, isLong ? text : withWholeOptions(String(text)))),
    canCopy && copyButton(text),
  );
}

/** A browser would break the line between the dashes and the name of an option. */
function withWholeOptions(command) {
  return command
    .split(/(?<= )(--?[a-z-]+)/)
    .map((part, at) => (at % 2 ? h("span", { class: "unbroken" }, part) : part));
}

export function breakable(text) {
  return text.split(/(?<=[@_])/).map((part, index) => [index > 0 && h("wbr"), part]);
}

const times = new Set();

export function time(at, form = "ago") {
  const ms = millis(at);
  if (Number.isNaN(ms)) return h("span", {}, NOTHING);
  const node = h("time", { datetime: new Date(ms).toISOString(), title: moment(ms / 1000) });
  const relative = { ago, until }[form];
  const words = () =>
    relative ? `${relative(ms / 1000)} (${shortly(ms / 1000)})` : { clock, moment }[form](ms / 1000);
  write(node, words());
  if (relative) times.add(new WeakRef(Object.assign(node, { words })));
  return node;
}

/** Returns the mark of a paused queue; false for any other. */
export function pausedBadge(/** @type {Live} */ live, /** @type {Named} */ queue) {
  return live.isPaused(queue) && [" ", badge("paused", "warn", "Workers take no messages from this queue")];
}

export function refreshTimes() {
  for (const kept of times) {
    const node = kept.deref();
    if (!node) times.delete(kept);
    else if (node.isConnected) write(node, node.words());
  }
}

/** Returns a box that shows an error of the API. */
export function problemBox(error) {
  /** @type {Schema.ParameterProblem[]} */
  const errors = error.errors ?? [];
  return h(
    "div",
    { class: "notice", dataset: { kind: "error" } },
    icon("alert"),
    h(
      "div",
      {},
      h("strong", {}, error.title || "That did not work"),
      errors.length
        ? h(
            "ul",
            {},
            errors.map((each) => h("li", {}, h("code", {}, each.parameter), ` ${each.detail}`)),
          )
        : h("p", {}, error.detail || error.message),
    ),
  );
}

export function logo() {
  return h("img", { src: `${PREFIX}/admin/static/icon.svg`, alt: "", width: 32, height: 32, class: "logo" });
}
