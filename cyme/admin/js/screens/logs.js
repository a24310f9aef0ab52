/* Follows the logs of one or a few instances.

   /admin/logs/?instance=w1,w2&lines=200&since=900&q=/timeout|refused/&only=0&wrap=0

   The branch that has a log searches the whole period, and sends the last lines that it finds. */

import { anApp } from "../apps/app-names.js";
import { openDialog, showFault } from "../widgets/dialog.js";
import { fill, h, icon, write } from "../dom.js";
import { download } from "../widgets/download.js";
import { wordTest } from "../widgets/filters.js";
import { addKey } from "../keys.js";
import { mergedLogs } from "../logs/log-lines.js";
import { LogStream } from "../logs/log-stream.js";
import { LogView } from "../logs/log-view.js";
import { styled } from "../widgets/styles.js";
import { plural, count } from "../format.js";
import { button, code, empty, notice, screenHead, searchBox, select, stateBadge } from "../parts.js";
import { loaded, waiting } from "../widgets/waiting.js";

/** Each followed log is polled by itself. */
const FOLLOWED_MAX = 8;

/** Several logs are shown when all are open and quiet for GATHER_MS, or after GATHER_MS_MAX. */
const GATHER_MS = 300;
const GATHER_MS_MAX = 4_000;

/** A search may read a whole log, so it waits for a pause in the typing. */
const TYPING_MS = 400;

const LINES = ["100", "500", "1000", "5000", "10000"];
const SINCE = [
  ["", "the last lines"],
  ["300", "the last 5 minutes"],
  ["900", "the last 15 minutes"],
  ["3600", "the last hour"],
  ["86400", "the last day"],
];

export async function mount(root, /** @type {Context} */ context) {
  fill(
    root,
    h(
      "div",
      { class: "logs-screen" },
      screenHead({ title: "Logs", lead: "The logs of the workers, live." }),
      waiting(),
    ),
  );
  await Promise.all([styled("logs"), loaded(context.live, "apps", "instances")]);
  if (context.signal.aborted) return () => {};
  const names = wanted(context);
  const screen = new Logs(root.firstElementChild, context, names);
  return () => screen.close();
}

/** The instances that the address names, directly or by their app; otherwise the first, with those in trouble. */
function wanted(/** @type {Context} */ { query, live }) {
  const named = (query.get("instance") ?? "").split(",").filter(Boolean);
  const chosen = [...new Set([...named, ...live.instances.ofApp(query.get("app")).map((row) => row.name)])];
  if (chosen.length) return chosen;
  const rank = (/** @type {Schema.InstanceReply} */ row) => ["running", "stopped"].indexOf(row.state);
  const all = live.instances
    .all()
    .toSorted((one, other) => rank(one) - rank(other) || (one.name < other.name ? -1 : 1));
  return all.slice(0, FOLLOWED_MAX).map((row) => row.name);
}

class Logs {
  #streams = [];
  /** @type {Map<string, { state: string, problem?: Partial<Schema.Problem> }>} */
  #states = new Map();
  #keys = [];
  /** @type {Schema.LogCounts} */
  #counts = { lines: 0, matching: 0, left_out: 0 };

  constructor(root, /** @type {Context} */ context, /** @type {string[]} */ names) {
    this.root = root;
    this.context = context;
    this.names = names;
    this.lines = context.query.get("lines") ?? "500";
    this.since = context.query.get("since") ?? "";
    this.query = context.query.get("q") ?? "";
    this.isOnly = context.query.get("only") !== "0";
    this.wraps = context.query.get("wrap") !== "0";
    this.#build();
    if (names.length) this.#open();
    let wasLost = false;
    this.unsubscribe = context.live.status.subscribe((status) => {
      if (wasLost && status === "live") for (const stream of this.#streams) stream.renew();
      wasLost = status === "lost" || (wasLost && status !== "live");
    });
    this.#keys = [
      addKey("p", "Pause or resume the log", () => this.#toggle(), { group: "Logs" }),
      addKey("w", "Switch line wrapping on or off", () => this.wrapButton.click(), { group: "Logs" }),
    ];
  }

  close() {
    clearTimeout(this.gathering);
    this.unsubscribe();
    for (const stream of this.#streams) stream.close();
    for (const remove of this.#keys) remove();
    this.view?.close();
  }

  #build() {
    this.view = new LogView({ onState: (state) => this.#showStatus(state) });
    this.troubles = h("div", { class: "log-troubles" });
    this.status = h("p", { class: "log-status", role: "status" });
    this.resumeButton = h("button", {
      type: "button",
      class: "log-resume",
      hidden: true,
      onclick: () => this.#toggle(),
    });
    const body = this.names.length
      ? [
          this.#bar(),
          this.troubles,
          h("div", { class: "log-frame" }, this.view.element, this.resumeButton),
          this.status,
        ]
      : [this.#nothing()];
    fill(this.root, this.#head(), ...body);
  }

  #head() {
    const many =
      this.names.length > 3
        ? `${this.names.slice(0, 3).join(", ")} and ${this.names.length - 3} more`
        : this.names.join(", ");
    const { size } = this.context.live.instances;
    const others = this.names.length < FOLLOWED_MAX ? 0 : size - this.names.length;
    return screenHead({
      title: "Logs",
      lead: this.names.length
        ? `${many}${others > 0 ? `, of ${plural(size, "instance")}` : ""}`
        : "The logs of the workers, live.",
      actions: [
        button("Choose instances", {
          icon: "instances",
          kind: this.names.length ? "plain" : "primary",
          run: () => this.#choose(),
        }),
        this.names.length ? button("Download", { icon: "download", run: () => this.#download() }) : null,
      ],
    });
  }

  #bar() {
    const find = searchBox({
      label: "Find in the log",
      value: this.query,
      placeholder: "Find text or /pattern/",
      ms: TYPING_MS,
      run: (text) => this.#find(text),
    });
    this.findInput = find.input;
    this.findFault = h("p", { class: "field-fault", role: "alert" });
    this.onlyBox = h("input", { type: "checkbox", checked: this.isOnly, onchange: () => this.#find(this.query) });
    this.pauseButton = button("Pause", { icon: "pause", run: () => this.#toggle(), title: "p" });
    this.wrapButton = button("Wrap", { pressed: this.wraps, title: "w", run: () => this.#wrap() });
    return h(
      "div",
      { class: "log-bar" },
      h("div", { class: "log-find" }, find),
      this.findFault,
      h("label", { class: "check-line" }, this.onlyBox, "Only lines that match"),
      select({
        label: "Show",
        hideLabel: false,
        value: this.since,
        options: SINCE,
        run: (value) => this.#again({ since: value }),
      }),
      select({
        label: "Lines",
        hideLabel: false,
        value: this.lines,
        options: LINES.map((value) => [value, count(Number(value))]),
        run: (value) => this.#again({ lines: value }),
      }),
      h(
        "span",
        { class: "log-bar-buttons" },
        this.pauseButton,
        this.wrapButton,
        button("Clear", { icon: "trash", run: () => this.#clear() }),
      ),
    );
  }

  #nothing() {
    const { live } = this.context;
    if (!live.supervises()) {
      return empty({
        icon: "logs",
        title: "Cyme cannot read the logs of watched workers",
        body: "They stay where the workers write them. A failed task's screen shows its traceback.",
      });
    }
    return empty({
      icon: "logs",
      title: "There are no instances yet",
      body: "Create an instance, and its worker's log appears here.",
      command: `cyme create instance w1 -a ${anApp(live)}`,
      actions: [button("Create an instance", { kind: "primary", run: () => this.context.go("instances?create=1") })],
    });
  }

  #open() {
    const followed = this.names.slice(0, FOLLOWED_MAX);
    this.view.setSources(followed);
    this.view.setWrap(this.wraps);
    this.#gather(followed);
    this.#streams = followed.map((name) => this.#stream(name)).filter(Boolean);
    this.#showTroubles();
    this.#showStatus();
  }

  #stream(instance) {
    const row = this.context.live.instances.get(instance);
    if (!row) {
      this.#states.set(instance, { state: "failed", problem: { detail: "There is no such instance." } });
      return null;
    }
    return new LogStream({
      api: this.context.api,
      instance,
      lines: this.lines,
      since: this.since,
      search: this.#isCounted ? { q: this.query, context: !this.isOnly, marks: true, counts: true } : undefined,
      take: (lines, counts) => this.#take(instance, lines, counts),
      onState: (state, problem) => {
        this.#states.set(instance, { state, problem });
        this.#showTroubles();
        this.#showStatus();
      },
    });
  }

  /** Buffers the first lines of several logs, to show them in chronological order. */
  #gather(names) {
    clearTimeout(this.gathering);
    this.gathered = names.length > 1 ? new Map(names.map((name) => [name, []])) : null;
    this.gatheredUntil = Date.now() + GATHER_MS_MAX;
    this.#gatherOn();
  }

  #gatherOn() {
    if (!this.gathered) return;
    clearTimeout(this.gathering);
    this.gathering = setTimeout(() => this.#showGathered(), Math.min(GATHER_MS, this.gatheredUntil - Date.now()));
  }

  #showGathered() {
    const isOpening = [...this.gathered.keys()].some(
      (name) => (this.#states.get(name)?.state ?? "opening") === "opening",
    );
    if (isOpening && Date.now() < this.gatheredUntil) return this.#gatherOn();
    const runs = mergedLogs(this.gathered);
    this.gathered = null;
    for (const { source, texts } of runs) this.view.add(source, texts);
    return undefined;
  }

  get #isCounted() {
    return Boolean(this.query || this.since);
  }

  #take(instance, lines, counts) {
    for (const name of Object.keys(counts ?? {})) this.#counts[name] += counts[name];
    this.#showStatus();
    if (!this.gathered) return this.view.add(instance, lines);
    this.gathered.get(instance).push(...lines);
    return this.#gatherOn();
  }

  #showStatus(state = this.state) {
    /** @type {{ paused: boolean, waiting: number, kept: number, dropped: number }} */
    this.state = state ?? { paused: false, waiting: 0, kept: 0, dropped: 0 };
    const { paused, waiting, kept, dropped } = this.state;
    const states = [...this.#states.values()].map((each) => each.state);
    const following = states.filter((each) => each === "following").length;
    const { lines, matching, left_out: leftOut } = this.#counts;
    const hidden = leftOut + dropped;
    const counted = `${count(matching)} of ${plural(lines, "line")} match`;
    const found = states.includes("opening") ? "Searching" : following && counted;
    const words = [
      paused
        ? "Paused"
        : following
          ? `Following ${plural(following, "log")}`
          : states.includes("opening") && "Opening the log",
      this.query ? found : plural(this.since ? lines : kept, "line"),
      hidden ? `${plural(hidden, "older line")} not shown` : "",
    ];
    write(this.status, words.filter(Boolean).join(" · "));
    write(this.pauseButton.querySelector(".button-label"), paused ? "Resume" : "Pause");
    this.pauseButton.querySelector("svg").replaceWith(icon(paused ? "play" : "pause"));
    this.resumeButton.hidden = !paused;
    write(this.resumeButton, waiting ? `${plural(waiting, "new line")} · Resume` : "Paused · Resume");
  }

  #showTroubles() {
    const troubled = [...this.#states].filter(([, { state }]) => state === "failed" || state === "retrying");
    const [fault] = troubled.map(searchFault).filter(Boolean);
    showFault(this.findInput, this.findFault, fault ? `The search ${fault}.` : "");
    const rows = troubled.filter((each) => !searchFault(each));
    const surplus = this.names.length - FOLLOWED_MAX;
    fill(
      this.troubles,
      surplus > 0
        ? notice({
            kind: "info",
            title: `The page follows ${FOLLOWED_MAX} logs at a time`,
            body: [
              h(
                "p",
                {},
                `${plural(surplus, "instance is", "instances are")} left out. The command follows all of them:`,
              ),
              code(this.#command(), { copy: true }),
            ],
          })
        : null,
      rows.map(([name, { state, problem }]) =>
        notice({
          kind: state === "failed" ? "error" : "warn",
          title:
            state === "failed"
              ? `The log of ${name} cannot be shown`
              : `The log of ${name} was interrupted. Reconnecting.`,
          body: problem?.detail ?? "The connection ended.",
          actions: state === "failed" ? [button("Try again", { small: true, run: () => this.#again({}) })] : [],
        }),
      ),
    );
  }

  /** Returns the command that follows the same logs. Unknown names come from the address, and stay out of a shell. */
  #command() {
    const { instances } = this.context.live;
    const rows = this.names.map((name) => instances.get(name)).filter(Boolean);
    const app = rows[0]?.app;
    const isWholeApp = rows.every((row) => row.app === app) && rows.length === instances.ofApp(app).length;
    const chosen = app && isWholeApp ? ["-a", app] : rows.map((row) => row.name);
    return ["cyme logs -f", ...chosen].join(" ");
  }

  #toggle() {
    if (!this.names.length) return;
    if (this.view.isPaused) this.view.resume();
    else this.view.pause();
  }

  #find(text) {
    this.query = text;
    this.isOnly = this.onlyBox.checked;
    this.context.setQuery({ q: text, only: this.isOnly ? "" : "0" });
    this.#again({});
  }

  #clear() {
    this.#counts = { lines: 0, matching: 0, left_out: 0 };
    this.view.clear();
  }

  #wrap() {
    this.wraps = !this.wraps;
    this.wrapButton.setAttribute("aria-pressed", String(this.wraps));
    this.view.setWrap(this.wraps);
    this.context.setQuery({ wrap: this.wraps ? "" : "0" });
  }

  /** Reloads the logs. */
  #again(changes) {
    Object.assign(this, changes);
    this.context.setQuery(changes);
    for (const stream of this.#streams) stream.close();
    this.#states.clear();
    this.#clear();
    if (this.view.isPaused) this.view.resume();
    this.#open();
  }

  #download() {
    download(`${this.names.slice(0, FOLLOWED_MAX).join("+")}.log`, `${this.view.text()}\n`, "text/plain");
  }

  #choose() {
    return chooseInstances(this.context, this.names.slice(0, FOLLOWED_MAX));
  }
}

function searchFault(/** @type {[string, { problem?: Partial<Schema.Problem> }]} */ [, { problem }]) {
  return problem?.errors?.find((each) => each.parameter === "q")?.detail;
}

const CHOICES_MAX = 100;

/** Asks for instances, and opens their logs. */
function chooseInstances(/** @type {Context} */ { live, go, href }, chosen) {
  const picked = new Set(chosen.filter((name) => live.instances.get(name)));
  const list = h("ul", { class: "choice-list" });
  const note = h("p", { class: "quiet-note", role: "status" });
  const show = (text) => {
    const rows = live.instances
      .all()
      .filter(
        wordTest(
          text,
          (/** @type {Schema.InstanceReply} */ row) => `${row.name} ${row.app} ${row.branch} ${row.state}`,
        ),
      )
      .sort((a, b) => Number(picked.has(b.name)) - Number(picked.has(a.name)) || (a.name < b.name ? -1 : 1));
    fill(list, rows.slice(0, CHOICES_MAX).map(choice));
    showCount(rows.length);
  };
  const choice = (/** @type {Schema.InstanceReply} */ row) =>
    h(
      "li",
      {},
      h(
        "label",
        {},
        h("input", {
          type: "checkbox",
          checked: picked.has(row.name),
          onchange: (event) => pick(row.name, event.target),
        }),
        h("span", { class: "choice-name" }, row.name),
        h("span", { class: "choice-app" }, row.app),
        stateBadge(row.state, row.reason),
      ),
    );
  const pick = (name, box) => {
    if (box.checked && picked.size >= FOLLOWED_MAX) box.checked = false;
    if (box.checked) picked.add(name);
    else picked.delete(name);
    showCount();
  };
  const showCount = (found = list.childElementCount) => {
    const more =
      found > CHOICES_MAX ? ` The first ${CHOICES_MAX} of ${count(found)} are listed: search for the others.` : "";
    write(note, `${picked.size} of at most ${FOLLOWED_MAX} chosen.${more}`);
  };
  show("");
  const opened = openDialog({
    title: "Choose instances",
    body: [searchBox({ label: "Search instances", placeholder: "Name, app, branch or state", run: show }), list, note],
    actions: [
      { label: "Cancel" },
      {
        label: "Show",
        kind: "primary",
        run: () => {
          go(href("logs", { instance: [...picked].join(",") }));
        },
      },
    ],
  });
  return opened.done;
}
