/* All queues, with their waiting tasks, rates and consumers. */

import { anApp } from "../../apps/app-names.js";
import { openDiagnosis } from "../../diagnosis/diagnosis.js";
import { fill, h, refill } from "../../dom.js";
import { appOptions, wordTest } from "../../widgets/filters.js";
import { allWaiting, count, noConsumer, NOTHING, oldestWait, queueRate, waitingText } from "../../format.js";
import { guarded, roleRefusal } from "../../instances/instance-actions.js";
import { limitedTasks } from "../../apps/limited-tasks.js";
import { badge, button, empty, failed, link, pausedBadge, screenHead, searchBox, select } from "../../parts.js";
import { declareQueue, purgeQueue } from "../../tasks/queue-actions.js";
import { workerStepper } from "../../instances/scaling.js";
import { createTable } from "../../table/table.js";
import { tally } from "../../table/table-bars.js";
import { actionsColumn, appColumn, figureColumn, nameColumn } from "../../table/columns.js";
import { withAllConsumers, workersOfQueue, workersText } from "../../workers/figures.js";
import { followWorkers } from "../../workers/follow.js";
import { boundsNotice } from "./rate-bounds.js";

/** A queue is highlighted if a message has waited longer than this many seconds. */
const LONG_S = 300;

export function mount(root, /** @type {Context} */ context) {
  const screen = new QueueList(root, context);
  return () => screen.close();
}

class QueueList {
  constructor(root, /** @type {Context} */ context) {
    this.root = root;
    this.context = context;
    this.refusal = roleRefusal(context.session);
    this.filters = {
      q: context.query.get("q") ?? "",
      app: context.query.get("app") ?? "",
      waiting: context.query.get("waiting") === "1",
    };
    this.bounds = h("div", { class: "trouble" });
    const redraw = () => {
      const hasBounds = context.live.queues.all().some((row) => this.#usage(row)?.rates_max);
      refill(this.bounds, hasBounds, () => [hasBounds && boundsNotice()]);
      this.table.redraw();
      this.#filter();
    };
    this.limited = limitedTasks(context, redraw);
    this.table = this.#table();
    this.tally = tally("queue");
    this.#build();
    const { live } = context;
    this.unsubscribe = [
      live.queues.subscribe(() => this.#show()),
      live.vitals.subscribe(redraw),
      live.instances.subscribe(() => this.#countWorkers()),
      live.apps.subscribe(() => this.#apps()),
      live.apps.subscribe(redraw),
    ];
    followWorkers(context, () => this.#countWorkers());
    this.#show();
    if (context.takeQuery("create") && !this.refusal) void this.#declare();
  }

  close() {
    for (const each of this.unsubscribe) each();
    this.table.destroy();
  }

  #build() {
    this.trouble = h("div", { class: "trouble" });
    const guard = guarded(this.context.session);
    this.apps = h("div", { class: "filter-selects" });
    const waiting = button("Only with waiting tasks", {
      pressed: this.filters.waiting,
      run: () => {
        waiting.setAttribute("aria-pressed", String(!this.filters.waiting));
        this.#set({ waiting: !this.filters.waiting });
      },
    });
    fill(
      this.root,
      screenHead({
        title: "Queues",
        lead: "Tasks wait in a queue until a worker takes them.",
        actions: [button("Declare queue", { kind: "primary", icon: "plus", run: () => this.#declare(), ...guard })],
      }),
      h(
        "div",
        { class: "toolbar" },
        searchBox({
          label: "Search queues",
          value: this.filters.q,
          placeholder: "Name, app or exchange",
          run: (q) => this.#set({ q }),
        }),
        this.apps,
        waiting,
        this.tally.node,
      ),
      this.trouble,
      this.bounds,
      this.table.node,
    );
    this.#apps();
    this.#filter();
  }

  #countWorkers() {
    this.table.redraw();
    for (const stepper of this.table.node.querySelectorAll(".stepper")) void stepper.refresh();
  }

  /** Returns the words about a queue's workers; null if Cyme can change their number. */
  #fixedWorkers(/** @type {QueueRow} */ row) {
    const { live } = this.context;
    if (live.supervises(row.app)) return null;
    return live.workers.get() ? workersText(workersOfQueue(live, row)) : "workers";
  }

  #workers(/** @type {QueueRow} */ row) {
    const words = this.#fixedWorkers(row);
    return words ? link(words, this.context.href("workers", { q: row.name })) : workerStepper(this.context, row);
  }

  #usage(/** @type {QueueRow} */ row) {
    const { live } = this.context;
    return this.limited.added(withAllConsumers(live, live.queueUsage(row.app, row.name)));
  }

  #table() {
    const { href, go, live } = this.context;
    const usage = (row) => this.#usage(row);
    const of = (/** @type {keyof QueueUsage} */ member) => (row) => usage(row)?.[member] ?? null;
    const name = nameColumn((/** @type {QueueRow} */ row) => href("queues", row.app, row.name));
    return createTable({
      label: "Queues",
      key: (row) => `${row.app}/${row.name}`,
      /** @type {TableColumn<QueueRow>[]} */
      columns: [
        {
          ...name,
          watch: (row) => String(live.isPaused(row)),
          render: (row) => [name.render(row), pausedBadge(live, row)],
        },
        appColumn(href),
        figureColumn("depth", "Waiting", usage, waitingText, { value: (row) => allWaiting(usage(row)) }),
        figureColumn("oldest", "Oldest", usage, oldestWait, { value: of("oldest_s") }),
        figureColumn("in", "In", usage, (it) => queueRate(it, "in"), { value: of("in_rate"), hide: "narrow" }),
        figureColumn("out", "Out", usage, (it) => queueRate(it, "out"), { value: of("out_rate"), hide: "narrow" }),
        figureColumn("consumers", "Consumers", of("consumers"), count, {
          watch: (row) => JSON.stringify([of("consumers")(row), of("depth")(row), live.isPaused(row)]),
          render: (row) => renderConsumers(usage(row), live.isPaused(row)),
        }),
        {
          id: "note",
          label: "Note",
          value: (row) => usage(row)?.error ?? "",
          hide: "medium",
          class: "note-cell",
          render: (row) => (usage(row) ? usage(row).error || "" : h("span", { class: "quiet-note" }, "no figures yet")),
          watch: (row) => usage(row)?.error ?? NOTHING,
        },
        actionsColumn(
          (row) => [
            this.#workers(row),
            button("Why?", {
              small: true,
              kind: "quiet",
              title: `Find out why tasks wait in ${row.name}`,
              run: () => void openDiagnosis(this.context, row.name),
            }),
            button("Purge", {
              small: true,
              kind: "quiet",
              ...guarded(this.context.session, `Delete the waiting messages of ${row.name}`),
              run: () => purgeQueue(this.context, row),
            }),
          ],
          { value: (row) => this.#fixedWorkers(row) },
        ),
      ],
      sort: { by: this.context.query.get("sort") ?? "name", down: this.context.query.get("down") === "1" },
      onSort: ({ by, down }) => this.context.setQuery({ sort: by === "name" && !down ? "" : by, down }),
      open: (row) => go(href("queues", row.app, row.name)),
      tone: (row) => (live.isPaused(row) ? "warn" : toneOfQueue(usage(row))),
      empty: () => this.#nothingYet(),
    });
  }

  #nothingYet() {
    const { live } = this.context;
    return empty({
      icon: "queues",
      title: "No queue yet",
      body: "Tasks wait in a queue until a worker takes them. Declare one here, or with this command:",
      command: `${live.apps.size ? "" : "cyme create app shop\n"}cyme create queue orders -a ${anApp(live)}`,
      actions: this.refusal
        ? []
        : [button("Declare queue", { kind: "primary", icon: "plus", run: () => this.#declare() })],
    });
  }

  #show() {
    const { live } = this.context;
    const error = live.failures.queues;
    fill(this.trouble, error ? failed(error, () => live.reload()) : null);
    if (!live.queues.loaded) return;
    this.table.setRows(live.queues.all());
    this.#apps();
    this.#filter();
  }

  #apps() {
    const options = appOptions(this.context.live, this.filters.app);
    refill(this.apps, options, () =>
      select({ label: "App", value: this.filters.app, run: (app) => this.#set({ app }), options }),
    );
  }

  #set(changes) {
    Object.assign(this.filters, changes);
    this.context.setQuery(changes);
    this.#filter();
  }

  #filter() {
    const { q, app, waiting } = this.filters;
    const isNamed = wordTest(q, (/** @type {QueueRow} */ row) => `${row.name} ${row.app} ${row.exchange ?? ""}`);
    const passes = (/** @type {QueueRow} */ row) =>
      (!app || row.app === app) && (!waiting || allWaiting(this.#usage(row)) > 0) && isNamed(row);
    this.table.filter(q || app || waiting ? passes : null);
    this.tally.update(this.table);
  }

  async #declare() {
    /** @type {QueueRow} */
    const row = await declareQueue(this.context, { app: this.filters.app });
    if (row) this.context.go(this.context.href("queues", row.app, row.name));
  }
}

function toneOfQueue(/** @type {QueueUsage} */ usage) {
  if (!usage || usage.error) return usage?.error ? "warn" : "";
  if (usage.depth > 0 && usage.consumers === 0) return "bad";
  return usage.oldest_s > LONG_S ? "warn" : "";
}

function renderConsumers(/** @type {QueueUsage} */ usage, isPaused) {
  if (usage?.consumers === 0 && usage.depth > 0 && !isPaused)
    return badge("none", "bad", `Messages are waiting, and ${noConsumer(usage)}`);
  return count(usage?.consumers ?? null);
}
