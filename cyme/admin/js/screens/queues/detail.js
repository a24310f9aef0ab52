/* One queue: its figures, unfinished tasks, charts, consumers and declaration. */

import { boundsNotice } from "./rate-bounds.js";
import { diagnosisView } from "../../diagnosis/diagnosis.js";
import { fill, h, refill, write } from "../../dom.js";
import { count, noConsumer, oldestWait, plural, queueRate, waitingText } from "../../format.js";
import { guarded, roleRefusal } from "../../instances/instance-actions.js";
import { limitedTasks } from "../../apps/limited-tasks.js";
import {
  button,
  code,
  detailGrid,
  empty,
  facts,
  failed,
  iconButton,
  link,
  notice,
  panel,
  screenHead,
  stateBadge,
} from "../../parts.js";
import { declareQueue, purgeQueue, removeQueue } from "../../tasks/queue-actions.js";
import { scalingBadge, workerStepper } from "../../instances/scaling.js";
import { toast } from "../../toast.js";
import { loaded, waiting } from "../../widgets/waiting.js";
import { adderForm, changeConsumer } from "../../instances/consumers.js";
import { queueCharts } from "./charts.js";
import { queueContents } from "./contents.js";
import { mayLimit, pauseNotice, pauseTask, pauseText } from "../../tasks/task-pauses.js";
import { otherConsumers } from "./other-consumers.js";
import { withAllConsumers, workersOfQueue, workersText } from "../../workers/figures.js";
import { followWorkers } from "../../workers/follow.js";
import { absence } from "../../workers/groups.js";
import { workerTable } from "../../workers/worker-table.js";

const LOOK_MS = 5_000;

export async function mount(root, /** @type {Context} */ context) {
  const [app, name] = context.params;
  context.setTitle(name);
  fill(root, screenHead({ title: name, back: back(context) }), waiting());
  await loaded(context.live, "apps", "queues", "instances");
  if (!context.live.queues.get(`${app}/${name}`)) await context.live.ready;
  if (context.signal.aborted) return () => {};
  const screen = new QueueScreen(root, context, app, name);
  return () => screen.close();
}

const back = (/** @type {Context} */ { href }) => ({ href: href("queues"), label: "Queues" });

/** The list of tasks is newer than the queue's figures, so its counts come first. */
function waitingFigure(/** @type {QueueUsage} */ usage, /** @type {Schema.StageCountsReply} */ counts) {
  if (!counts) return waitingText(usage);
  const waiting = counts.queued === null ? null : counts.queued + counts.reserved;
  return waitingText({ ...usage, age_s: 0, waiting, limited: counts.limited + counts.paused, paused: counts.paused });
}

function pauseEffect(/** @type {Schema.StageCountsReply} */ counts) {
  const held = counts ? counts.reserved + counts.scheduled : 0;
  const tasks = held ? `the ${plural(held, "task")}` : "any task";
  return (
    "Workers take no more messages from it until you resume it. " +
    `They still run ${tasks} that they hold, a scheduled one at its time.`
  );
}

/** @typedef {(usage: QueueUsage, counts: Schema.StageCountsReply, isPaused: boolean) => string} Words */

/** @type {[label: string, words: Words][]} */
const FIGURES = [
  ["Waiting", waitingFigure],
  ["Running", (_, counts) => count(counts?.running)],
  ["Scheduled", (_, counts) => count(counts?.scheduled)],
  ["Oldest message", oldestWait],
  ["In", (usage) => queueRate(usage, "in")],
  ["Out", (usage) => queueRate(usage, "out")],
  ["Consumers", (usage, _, isPaused) => count(usage.consumers) + (isPaused && usage.consumers ? ", paused" : "")],
];

/** These many figures are about the tasks in the lists. The others are about the flow, like the charts. */
const ABOVE_LISTS = 4;

const statRow = (figures) =>
  h(
    "dl",
    { class: "stat-row" },
    figures.map(({ label, node }) => h("div", { class: "stat" }, h("dt", {}, label), node)),
  );

class QueueScreen {
  constructor(root, /** @type {Context} */ context, app, name) {
    this.root = root;
    this.context = context;
    this.app = app;
    this.name = name;
    this.key = `${app}/${name}`;
    this.path = context.api.path(app, "queues", name);
    const { live } = context;
    /** @type {Schema.QueueVitalsReply} */
    this.usage = null;
    /** @type {Awaited<ReturnType<typeof otherConsumers>>} */
    this.others = [];
    this.hasFailed = false;
    this.charts = queueCharts(context, app, name);
    this.limited = limitedTasks(context, () => this.#takeLimits());
    this.contents = queueContents(context, { app, name }, () => this.#drawFigures(this.usage));
    this.unsubscribe = [
      live.queues.subscribe(({ changed, gone }) => (changed.has(this.key) || gone.has(this.key)) && this.#draw()),
      live.apps.subscribe(() => this.panels && this.#drawPause()),
      live.instances.subscribe(() => this.panels && this.#drawConsumers()),
      live.vitals.subscribe(() => this.panels && this.#drawFigures(live.queueUsage(app, name))),
    ];
    followWorkers(context, () => this.panels && this.#takeWorkers(), { polls: !this.isSupervised });
    this.#draw();
    if (this.panels) void this.#look();
    this.timer = setInterval(
      () => !document.hidden && this.panels && !live.queueUsage(app, name) && void this.#look(),
      LOOK_MS,
    );
  }

  close() {
    clearInterval(this.timer);
    for (const each of this.unsubscribe) each();
  }

  #draw() {
    const row = this.context.live.queues.get(this.key);
    if (!row) {
      this.#drawGone();
      return;
    }
    if (!this.panels || this.wasSupervised !== this.isSupervised) this.#build();
    if (this.isSupervised && row.is_own && row.exchange === undefined) void this.#askForDeclaration();
    fill(
      this.panels.declaration,
      facts([
        ["App", link(this.app, this.context.href("apps", this.app))],
        row.is_own ? ["Declared by", "its application"] : null,
        ["Exchange", row.exchange ?? `not set (${this.name})`],
        ["Exchange type", row.exchange_type ?? "not set (direct)"],
        ["Routing key", row.routing_key ?? `not set (${this.name})`],
        ["Options", row.options ? code(JSON.stringify(row.options, null, 2)) : "none"],
      ]),
    );
    this.#drawConsumers();
    this.#drawPause();
    this.#takeLimits();
    this.#drawFigures(this.context.live.queueUsage(this.app, this.name));
  }

  #takeLimits() {
    if (!this.panels) return;
    const paused = this.limited.limits.filter((limit) => limit.app === this.app && pauseText(limit));
    const signature = paused.map((limit) => [limit.name, pauseText(limit), limit.warning]);
    refill(this.panels.pausedTasks, signature, () =>
      paused.map((limit) => pauseNotice(this.context, limit, () => this.#refreshTasks())),
    );
    this.#drawFigures(this.usage);
  }

  #refreshTasks() {
    void this.limited.refresh();
    void this.contents.refresh();
  }

  #takeWorkers() {
    if (this.wasSupervised !== this.isSupervised) this.#draw();
    this.#drawActions();
    this.#drawFigures(this.usage);
    this.#drawConsumers();
  }

  get isSupervised() {
    return this.context.live.supervises(this.app);
  }

  get workers() {
    return workersOfQueue(this.context.live, { app: this.app, name: this.name });
  }

  get isPaused() {
    return this.context.live.isPaused({ app: this.app, name: this.name });
  }

  /** Hides the actions that the branch would refuse. */
  #drawActions() {
    const { live } = this.context;
    const others = this.workers.filter((worker) => !worker.instance && worker.app === this.app);
    const isHeld = others.some(
      (worker) => worker.abilities.includes("commands") || (this.isPaused && worker.is_attached),
    );
    this.pause.hidden = this.isPaused;
    this.pauseTask.hidden = !mayLimit(live, this.app);
    this.remove.hidden = isHeld || Boolean(live.queues.get(this.key)?.is_own);
  }

  #drawPause() {
    const { isPaused } = this;
    this.#drawActions();
    const body = pauseEffect(this.contents.counts);
    refill(this.panels.paused, [isPaused, body], () =>
      isPaused
        ? notice({
            kind: "info",
            title: "The queue is paused",
            body,
            actions: [button("Resume", { small: true, run: () => this.#setPause("resume"), ...this.guard })],
          })
        : null,
    );
  }

  async #setPause(/** @type {"pause" | "resume"} */ verb) {
    const { api } = this.context;
    /** @type {Schema.ConsumersCancelled} */
    const { note, is_partial: isPartial } = await api.post(`${this.path}${verb}/`);
    const outcome = `${this.name} is ${verb}d${isPartial ? ", but not for all workers" : ""}`;
    toast(outcome, { kind: isPartial ? "warn" : "ok", detail: note });
    const isReached = (/** @type {Schema.RunningWorkerReply} */ worker) =>
      worker.instance || worker.is_attached || worker.abilities.includes("commands");
    const nodes = this.workers.filter((worker) => !isReached(worker)).map((worker) => worker.node);
    if (verb === "pause" && nodes.length) {
      const detail = "A pause reaches a plain worker only if Cyme watches it.";
      toast(`The pause does not reach ${nodes.join(", ")}`, { kind: "info", detail });
    }
  }

  #drawGone() {
    const { context, app, name } = this;
    this.panels = null;
    const error = context.live.failures.queues;
    fill(
      this.root,
      screenHead({ title: name, back: back(context) }),
      error
        ? failed(error, () => context.live.reload())
        : empty({
            icon: "queues",
            title: `The app ${app} has no queue ${name}`,
            body: "It was deleted, or belongs to another app. This command declares it:",
            command: `cyme create queue ${name} -a ${app}`,
            actions: [button("All queues", { run: () => context.go("queues") })],
          }),
    );
  }

  #build() {
    const { context } = this;
    const guard = (this.guard = guarded(context.session));
    const row = { app: this.app, name: this.name };
    this.figures = FIGURES.map(([label, words]) => ({ label, words, node: h("dd", {}) }));
    this.stepper = workerStepper(context, row, { isTimed: true });
    this.pause = button("Pause the queue", { icon: "pause", run: () => this.#setPause("pause"), ...guard });
    this.pauseTask = button("Pause a task", {
      icon: "pause",
      run: async () => (await pauseTask(context, { app: this.app })) && this.#refreshTasks(),
      ...guard,
    });
    this.remove = button("Delete", {
      icon: "trash",
      kind: "grave",
      run: async () => (await removeQueue(context, row)) && context.go("queues"),
      ...guard,
    });
    this.check = button("Check the queue", { icon: "search", run: () => this.#diagnose() });
    this.wasSupervised = this.isSupervised;
    this.table = workerTable(context, "Workers");
    this.panels = {
      paused: h("div", { class: "trouble" }),
      pausedTasks: h("div", { class: "trouble" }),
      trouble: h("div", { class: "trouble" }),
      diagnosis: h("div", { class: "trouble" }),
      consumers: h("div"),
      declaration: h("div"),
      workersNote: h("span"),
      noWorker: h("p", { class: "table-none" }),
    };
    fill(
      this.root,
      screenHead({
        title: this.name,
        back: back(context),
        lead: h("span", {}, "A queue of the app ", link(this.app, context.href("apps", this.app))),
        actions: [
          this.check,
          this.isSupervised && button("Change", { icon: "edit", run: () => this.#change(), ...guard }),
          this.pause,
          this.pauseTask,
          button("Purge", {
            icon: "drain",
            run: async () => (await purgeQueue(context, row)) !== undefined && this.#look(),
            ...guard,
          }),
          this.remove,
        ],
      }),
      statRow(this.figures.slice(0, ABOVE_LISTS)),
      this.panels.paused,
      this.panels.pausedTasks,
      this.panels.trouble,
      this.panels.diagnosis,
      this.contents.nodes,
      statRow(this.figures.slice(ABOVE_LISTS)),
      this.charts,
      // The record of a watched queue has neither instances nor the queue's real declaration.
      !this.isSupervised
        ? panel({ title: "Workers", note: this.panels.workersNote, flush: true }, this.table.node, this.panels.noWorker)
        : detailGrid(
            [
              panel(
                { title: "Consumers", note: "Workers that consume from this queue.", actions: [this.stepper] },
                this.panels.consumers,
              ),
            ],
            [
              panel({ title: "Declaration" }, this.panels.declaration),
              h("p", {}, button("Queue a URL", { small: true, run: () => this.#queueUrl(), ...guard })),
            ],
          ),
    );
  }

  async #askForDeclaration() {
    const { api, live, signal } = this.context;
    try {
      live.queues.put({ ...(await api.get(this.path, { signal })), app: this.app, is_own: true });
    } catch {
      // The screen shows the fields that it has.
    }
  }

  /** Requests the current figures. */
  async #look() {
    void this.contents.refresh();
    try {
      this.#drawFigures(await this.context.api.get(`${this.path}stats/`, { signal: this.context.signal }));
    } catch (error) {
      if (error.name === "AbortError" || error.status === 404 || !this.panels) return;
      this.hasFailed = true;
      refill(this.panels.trouble, error, () => failed(error, () => this.#look()));
    }
  }

  #drawFigures(/** @type {Schema.QueueVitalsReply} */ vitals) {
    if (!vitals || !this.panels) return;
    // A failure stays on the screen until newer figures arrive.
    if (vitals !== this.usage) this.hasFailed = false;
    this.usage = vitals;
    const usage = withAllConsumers(this.context.live, vitals);
    void this.#findOthers();
    this.#drawPause();
    for (const { words, node } of this.figures)
      write(node, words(this.limited.added(usage), this.contents.counts, this.isPaused));
    if (this.hasFailed) return;
    const isStuck = (this.contents.counts?.queued ?? usage.depth) > 0 && usage.consumers === 0 && !this.isPaused;
    refill(this.panels.trouble, [usage.error, isStuck, Boolean(usage.rates_max)], () => {
      if (usage.error) return notice({ kind: "warn", title: "The queue cannot be inspected", body: usage.error });
      if (usage.rates_max && !isStuck) return boundsNotice();
      return (
        isStuck &&
        notice({
          kind: "warn",
          title: `Tasks are waiting, and ${noConsumer(usage)}`,
          body: this.isSupervised ? "Add a consumer below, or start one that is stopped." : "Start a worker for it.",
          actions: [button("Why?", { small: true, run: () => this.#diagnose() })],
        })
      );
    });
  }

  /** Looks again whenever the broker's count or an instance has changed. */
  async #findOthers() {
    const { live } = this.context;
    const instances = live.instances.all().map((row) => [row.name, row.state, row.queues, row.is_enabled]);
    const key = JSON.stringify([this.usage?.consumers, live.vitals.get()?.queues.length, instances]);
    if (!this.isSupervised || key === this.othersKey) return;
    this.othersKey = key;
    const others = await otherConsumers(this.context, this.app, this.name, this.usage);
    if (key !== this.othersKey || !this.panels) return;
    this.others = others;
    this.#drawConsumers();
  }

  #drawWorkers() {
    const { workers } = this;
    this.table.setRows(workers);
    this.table.node.hidden = !workers.length;
    this.panels.noWorker.hidden = workers.length > 0;
    write(this.panels.noWorker, absence(this.context.live));
    write(this.panels.workersNote, workers.length ? workersText(workers) : "");
  }

  #drawConsumers() {
    if (!this.wasSupervised) {
      this.#drawWorkers();
      return;
    }
    const { live, session, href } = this.context;
    const refusal = roleRefusal(session);
    void this.stepper.refresh();
    void this.#findOthers();
    const rows = live.instances.ofApp(this.app);
    const isOwn = (/** @type {Schema.InstanceReply} */ row) => row.app === this.app && row.queues.includes(this.name);
    const listed = [
      ...rows.filter(isOwn),
      ...this.others.map((row) => live.instances.get(row.name)).filter((row) => row && !isOwn(row)),
    ];
    const rest = rows.filter((row) => !listed.includes(row));
    const nodes = this.workers.filter((worker) => !worker.instance).map((worker) => worker.node);
    const known = listed.filter((row) => row.state !== "stopped").length + nodes.length;
    const unknown = live.workers.get() ? (this.usage?.consumers ?? 0) - known : 0;
    const signature = [
      listed.map((row) => [row.name, row.state, row.reason, row.scaling, isOwn(row)]),
      [rest.map((row) => row.name), nodes, unknown],
    ];
    const note = (text) => h("span", { class: "row-note" }, text);
    const origin = (/** @type {Schema.InstanceReply} */ row) =>
      row.app === this.app ? "by its application's settings" : `of the app ${row.app}`;
    const remove = (/** @type {Schema.InstanceReply} */ { name }) =>
      iconButton(`Remove ${name} from the consumers`, "close", () => this.#consumer("delete", name));
    const instanceRow = (/** @type {Schema.InstanceReply} */ row) => [
      link(row.name, href("instances", row.name)),
      stateBadge(row.state, row.reason),
      scalingBadge(row),
      note((row.state !== "running" && row.reason) || (!isOwn(row) && origin(row))),
      !refusal && isOwn(row) && h("span", { class: "row-end" }, remove(row)),
    ];
    refill(this.panels.consumers, signature, () => {
      const items = [
        ...listed.map(instanceRow),
        ...nodes.map((node) => [link(node, href("workers", node)), note("Cyme did not start it")]),
        unknown > 0 && [
          plural(unknown, "other consumer"),
          note("such as a worker that is being replaced, or another program"),
        ],
      ].filter(Boolean);
      return [
        items.length
          ? h(
              "ul",
              { class: "row-list" },
              items.map((item) => h("li", {}, item)),
            )
          : h("p", { class: "quiet-note" }, "No instance consumes from this queue."),
        this.#adder(rest, refusal),
      ];
    });
  }

  #adder(/** @type {Schema.InstanceReply[]} */ others, refusal) {
    if (refusal) return h("p", { class: "quiet-note" }, refusal);
    if (!others.length) {
      return h(
        "p",
        { class: "quiet-note" },
        "The app has no other instance. ",
        link("Create one", this.context.href("instances", { app: this.app, create: 1 })),
        ".",
      );
    }
    return adderForm(this.panels.consumers, {
      label: "Instance to add",
      action: "Add consumer",
      names: others.map((row) => row.name),
      add: (name) => this.#consumer("put", name),
    });
  }

  async #queueUrl() {
    const { queueUrl } = await import("../../tasks/url-form.js");
    /** @type {Fields<Schema.SeenTaskReply, "app" | "uuid">} */
    const task = await queueUrl(this.context, { app: this.app, queue: this.name });
    if (task) this.context.go(this.context.href("tasks", task.app, task.uuid));
  }

  #diagnose() {
    fill(this.panels.diagnosis, panel({ title: "Diagnosis" }, diagnosisView(this.context, this.name).node));
  }

  #consumer(/** @type {"put" | "delete"} */ verb, name) {
    return changeConsumer(this.context, verb, { app: this.app, name }, this.name);
  }

  async #change() {
    const { data, tag } = await this.context.api.request("GET", this.path);
    const { is_own } = this.context.live.queues.get(this.key) ?? {};
    await declareQueue(this.context, { app: this.app, before: { app: this.app, is_own, ...data }, tag });
  }
}
