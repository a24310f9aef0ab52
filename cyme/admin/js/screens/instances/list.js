/* All instances, with search, filters, selection and actions.

   /admin/instances/?q=mail&state=running,disabled&app=shop&branch=b1&label=zone=a */

import { actionButton } from "../../instances/action-dialogs.js";
import { anApp } from "../../apps/app-names.js";
import { fill, h, refill, write } from "../../dom.js";
import { instanceTest, isFiltering, readFilters, tally as tallyOf } from "../../widgets/filters.js";
import { bytes, count, duration, formatQueues, NOTHING, percent } from "../../format.js";
import { guarded, roleRefusal } from "../../instances/instance-actions.js";
import { createInstance } from "../../instances/instance-create.js";
import { button, empty, failed, link, screenHead, searchBox, select, stateBadge, toneOf } from "../../parts.js";
import { scalingBadge } from "../../instances/scaling.js";
import { createTable } from "../../table/table.js";
import { selectionBar, tally } from "../../table/table-bars.js";
import { earlierWorkers } from "./earlier.js";
import { appColumn, figureColumn, nameColumn } from "../../table/columns.js";

const FILTERS = ["state", "app", "branch", "label"];
const STATES = [
  "running",
  "starting",
  "pending",
  "stopping",
  "unresponsive",
  "backoff",
  "disabled",
  "unknown",
  "stopped",
];
const HIGHLIGHTED = new Set(["bad", "warn"]);

export async function mount(root, /** @type {Context} */ context) {
  const { go, href, live, query, session, signal } = context;
  if (session.watches) await live.ready;
  if (signal.aborted) return undefined;
  // Without instances, this address stands for the workers of a watch.
  if (!live.supervises()) return go(href("workers", { app: query.get("app"), q: query.get("q") }), { replace: true });
  const screen = new InstanceList(root, context);
  return () => screen.close();
}

class InstanceList {
  constructor(root, /** @type {Context} */ context) {
    this.root = root;
    this.context = context;
    this.filters = readFilters(context.query, FILTERS);
    this.table = this.#table();
    this.tally = tally("instance");
    this.earlier = earlierWorkers(context);
    this.#build();
    this.#filter();
    const { live } = context;
    this.unsubscribe = [
      live.instances.subscribe((news) => this.#take(news)),
      live.vitals.subscribe(() => this.table.redraw()),
      live.branches.subscribe(() => this.#options()),
    ];
    this.#all();
    if (context.takeQuery("create") && !roleRefusal(context.session)) void this.#create();
  }

  close() {
    for (const each of this.unsubscribe) each();
    this.table.destroy();
    this.earlier.close();
  }

  // --- building ----------------------------------------------------------------------------------

  #build() {
    const { context } = this;
    this.search = searchBox({
      label: "Search instances",
      value: this.filters.q,
      placeholder: "Name, app, branch, queue or reason",
      run: (text) => this.#set({ q: text }),
    });
    this.states = h("div", { class: "state-filter", role: "group", aria: { label: "States" } });
    this.selects = h("div", { class: "filter-selects" });
    this.clear = button("Clear filters", { kind: "quiet", small: true, run: () => this.#clear() });
    this.trouble = h("div", { class: "trouble" });
    const rows = () => [...this.table.selection].map((name) => context.live.instances.get(name)).filter(Boolean);
    this.actions = ["start", "stop", "restart", "move", "remove"].map((action) =>
      actionButton(context, action, rows, { small: true }),
    );
    this.bar = selectionBar(this.table, "instance", this.actions);
    fill(
      this.root,
      screenHead({
        title: "Instances",
        lead: "Celery workers that the cluster keeps running.",
        actions: [
          link("All workers", context.href("workers"), { class: "button" }),
          button("Create instance", {
            kind: "primary",
            icon: "plus",
            run: () => this.#create(),
            ...guarded(context.session),
          }),
        ],
      }),
      h("div", { class: "toolbar" }, this.search, this.selects, this.clear, this.tally.node),
      this.states,
      this.trouble,
      this.table.node,
      this.earlier.node,
      this.bar.node,
    );
  }

  #table() {
    const { live, href, go, query } = this.context;
    const usage = (/** @type {Schema.InstanceReply} */ row) => (row.pids.length ? live.usage(row.name) : undefined);
    const figureOf = (/** @type {keyof Schema.InstanceVitalsReply} */ member) => (row) => usage(row)?.[member] ?? null;
    return createTable({
      label: "Instances",
      /** @type {TableColumn<Schema.InstanceReply>[]} */
      columns: [
        nameColumn((row) => href("instances", row.name)),
        {
          id: "state",
          label: "State",
          value: (row) => STATES.indexOf(row.state),
          class: "state-cell",
          card: "wide",
          watch: (row) => JSON.stringify([row.state, row.reason, row.scaling]),
          render: (row) => [
            stateBadge(row.state),
            scalingBadge(row),
            h("span", { class: "reason", title: row.reason }, row.reason),
          ],
        },
        appColumn(href),
        {
          id: "branch",
          label: "Branch",
          value: (row) => row.branch,
          hide: "narrow",
          render: (row) => link(row.branch, href("branches", row.branch)),
        },
        figureColumn("up", "Uptime", figureOf("uptime_s"), duration, { hide: "medium" }),
        figureColumn("crashes", "Crashes", (row) => row.crashes, count, { hide: "narrow" }),
        figureColumn("cpu", "CPU", figureOf("cpu"), percent),
        figureColumn("memory", "Memory", figureOf("used_bytes"), bytes),
        figureColumn("slots", "Busy", figureOf("busy"), count, {
          watch: (row) => `${figureOf("busy")(row)}/${figureOf("slots")(row)}`,
          render: (row) => renderSlots(usage(row)),
        }),
        {
          id: "queues",
          label: "Queues",
          value: (row) => row.queues.join(", "),
          hide: "medium",
          class: "queues-cell",
          watch: formatQueues,
          render: formatQueues,
        },
      ],
      sort: { by: query.get("sort") ?? "name", down: query.get("down") === "1" },
      onSort: ({ by, down }) => this.context.setQuery({ sort: by === "name" && !down ? "" : by, down }),
      selectable: true,
      onSelect: (keys) => this.#selected(keys),
      open: (row) => go(href("instances", row.name)),
      tone: (row) => (HIGHLIGHTED.has(toneOf(row.state)) ? toneOf(row.state) : ""),
      empty: () => this.#nothingYet(),
      nothing: () => this.#nothingFound(),
    });
  }

  #nothingYet() {
    return empty({
      icon: "instances",
      title: "No instance yet",
      body: "An instance is one Celery worker that Cyme keeps running. Create one here, or with this command:",
      command: `cyme create instance w1 -a ${anApp(this.context.live)}`,
      actions: roleRefusal(this.context.session)
        ? []
        : [button("Create instance", { kind: "primary", icon: "plus", run: () => this.#create() })],
    });
  }

  #nothingFound() {
    return empty({
      icon: "filter",
      title: "No instance matches the filters",
      body: "Change a filter, or clear all of them.",
      actions: [button("Clear filters", { run: () => this.#clear() })],
    });
  }

  // --- rows --------------------------------------------------------------------------------------

  #all() {
    const { live } = this.context;
    const error = live.failures.instances;
    fill(this.trouble, error ? failed(error, () => live.reload()) : null);
    if (!live.instances.loaded) return;
    this.table.setRows(live.instances.all());
    this.#options();
    this.tally.update(this.table);
  }

  #take(/** @type {{changed: Set<string>, gone: Set<string>}} */ { changed, gone }) {
    if (this.table.rows().length === 0 || this.context.live.failures.instances) {
      this.#all();
      return;
    }
    const { instances } = this.context.live;
    this.table.change([...changed].map((key) => instances.get(key)).filter(Boolean), [...gone]);
    fill(this.trouble);
    this.#options();
    this.tally.update(this.table);
    this.#selected(this.table.selection);
  }

  #selected(keys) {
    this.bar?.update(keys);
    for (const action of this.actions ?? []) action.refresh();
  }

  // --- filters -----------------------------------------------------------------------------------

  #set(changes) {
    Object.assign(this.filters, changes);
    const texts = Object.entries(changes).map(([name, value]) => [
      name,
      Array.isArray(value) ? value.join(",") : value,
    ]);
    this.context.setQuery(Object.fromEntries(texts));
    this.#filter();
    this.#options();
  }

  #clear() {
    this.search.input.value = "";
    this.#set({ q: "", state: [], app: [], branch: [], label: [] });
    this.search.input.focus();
  }

  #filter() {
    this.clear.hidden = !isFiltering(this.filters);
    this.table.filter(isFiltering(this.filters) ? instanceTest(this.filters) : null);
    this.tally.update(this.table);
  }

  /** Redraws the filters only if their options changed, so that an open list stays open. */
  #options() {
    const rows = this.context.live.instances.all();
    const states = tallyOf(rows, "state");
    const apps = tallyOf(rows, "app")
      .map(([name]) => name)
      .sort();
    const branches = tallyOf(rows, "branch")
      .map(([name]) => name)
      .sort();
    const labels = [
      ...new Set(rows.flatMap((row) => Object.entries(row.labels ?? {}).map(([key, value]) => `${key}=${value}`))),
    ].sort();
    this.#drawStates(states);
    refill(this.selects, [apps, branches, labels, this.filters], () => [
      this.#choice("app", "All apps", apps),
      this.#choice("branch", "All branches", branches),
      labels.length > 0 && this.#choice("label", "All labels", labels),
    ]);
  }

  #choice(name, all, values) {
    const chosen = this.filters[name];
    return select({
      label: name[0].toUpperCase() + name.slice(1),
      value: chosen.length === 1 ? chosen[0] : chosen.length ? "*" : "",
      options: [
        ["", all],
        ...(chosen.length > 1 ? [["*", chosen.join(", ")]] : []),
        ...new Set([...values, ...chosen]),
      ],
      run: (value) => value !== "*" && this.#set({ [name]: value ? [value] : [] }),
    });
  }

  #drawStates(states) {
    const counts = new Map(states);
    const wanted = STATES.filter((state) => counts.has(state) || this.filters.state.includes(state));
    const signature = wanted.join();
    if (signature !== this.drawnStates) {
      this.drawnStates = signature;
      this.stateButtons = new Map(wanted.map((state) => [state, stateButton(state, () => this.#toggleState(state))]));
      fill(
        this.states,
        [...this.stateButtons.values()].map((each) => each.node),
      );
    }
    for (const [state, { node, number }] of this.stateButtons) {
      node.setAttribute("aria-pressed", String(this.filters.state.includes(state)));
      write(number, count(counts.get(state) ?? 0));
    }
  }

  #toggleState(state) {
    const has = this.filters.state.includes(state);
    this.#set({ state: has ? this.filters.state.filter((each) => each !== state) : [...this.filters.state, state] });
  }

  async #create() {
    const name = await createInstance(this.context, { app: this.filters.app[0] });
    if (name) this.context.go(this.context.href("instances", name));
  }
}

function renderSlots(/** @type {Schema.InstanceVitalsReply} */ vitals) {
  if (vitals?.slots === null || vitals?.slots === undefined) return NOTHING;
  return h(
    "span",
    { class: "busy-slots", title: `${vitals.busy ?? 0} of ${vitals.slots} are busy` },
    `${vitals.busy ?? 0} / ${vitals.slots}`,
  );
}

function stateButton(state, run) {
  const number = h("span", { class: "state-count" });
  const node = h(
    "button",
    { type: "button", class: "state-button", dataset: { tone: toneOf(state) }, onclick: run },
    h("span", { class: "dot", aria: { hidden: "true" } }),
    state,
    number,
  );
  return { node, number };
}
