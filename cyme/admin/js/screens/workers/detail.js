/* One running worker: what it is, what it runs, and what Cyme can do with it. */

import { runningTasks } from "../instances/running.js";
import { fill, h, refill } from "../../dom.js";
import { count, figure, NOTHING } from "../../format.js";
import {
  badge,
  breakable,
  button,
  detailGrid,
  empty,
  facts,
  link,
  notice,
  panel,
  pausedBadge,
  screenHead,
  stateBadge,
  time,
} from "../../parts.js";
import { waiting } from "../../widgets/waiting.js";
import { adopt } from "../../workers/adoption.js";
import { celeryDetails } from "../../workers/celery-details.js";
import { busyOf } from "../../workers/figures.js";
import { followWorkers } from "../../workers/follow.js";
import { absence } from "../../workers/groups.js";
import { failedText, kindOf } from "../../workers/worker-table.js";
import { lastTasks } from "./last-tasks.js";

const ABILITIES = {
  limits: "Apply the app's limits",
  retries: "Run its failed tasks again",
  stacks: "Show the stack of a running task",
  commands: "Send it Celery's commands",
  logs: "Read its log",
  restarts: "Restart it, and deploy to it",
};

const KINDS = {
  supervised: "Cyme keeps this worker running.",
  attached: "This worker has Cyme's additions. Whatever started it restarts it, and has its log.",
  plain: "This is a plain Celery worker. Whatever started it restarts it, and has its log.",
};

export function mount(root, /** @type {Context} */ context) {
  context.setTitle(context.params[0]);
  const screen = new WorkerScreen(root, context, context.params[0]);
  return () => screen.close();
}

class WorkerScreen {
  constructor(root, /** @type {Context} */ context, /** @type {string} */ node) {
    this.context = context;
    this.node = node;
    this.badges = h("span", { class: "instance-state", role: "status" });
    this.lead = h("span");
    this.actions = h("span", { class: "scaling-actions" });
    this.body = h("div", { class: "stack" }, waiting());
    const back = { href: context.href("workers"), label: "Workers" };
    fill(
      root,
      screenHead({ title: node, back, badge: this.badges, lead: this.lead, actions: [this.actions] }),
      this.body,
    );
    this.close = context.live.vitals.subscribe(() => this.panels && this.#draw());
    followWorkers(context, () => this.#draw(), { polls: true });
    // The list that another screen has loaded may be older than this worker.
    if (this.worker) this.#draw();
  }

  get worker() {
    const { live } = this.context;
    const isIt = (/** @type {Schema.RunningWorkerReply} */ worker) => worker.node === this.node;
    return live.runningWorkers().find(isIt) ?? live.workers.get()?.find(isIt);
  }

  #draw() {
    const { worker } = this;
    refill(this.badges, worker?.state ?? "", () => worker && [stateBadge(worker.state), badge(kindOf(worker))]);
    fill(this.lead, worker && worker.state !== "gone" && KINDS[kindOf(worker)]);
    const shape = worker ? [worker.instance, worker.abilities, worker.state === "gone"] : null;
    refill(this.actions, [shape, worker?.app], () => this.#actionsOf(worker));
    refill(this.body, shape ?? absence(this.context.live), () => (worker ? this.#build(worker) : this.#missing()));
    if (!worker) return;
    const { live } = this.context;
    const { problems, running, about } = this.panels;
    refill(problems, worker.problems, () => worker.problems.map((body) => notice({ kind: "warn", body })));
    refill(
      about,
      [{ ...worker, seen_at: null }, busyOf(live, [worker]), live.apps.get(worker.app)?.paused_queues],
      () => this.#facts(worker),
    );
    if (this.ofInstance) void this.ofInstance.update();
    else refill(running, [worker.running, worker.busy], () => this.#running(worker));
  }

  #missing() {
    const { live } = this.context;
    this.panels = null;
    if (live.failures.workers) return notice({ kind: "error", body: absence(live) });
    const body = "It has ended, or the name is wrong. The history keeps the tasks that it ran.";
    return [
      empty({ icon: "workers", title: `There is no worker ${this.node}`, body }),
      lastTasks(this.context, this.node),
    ];
  }

  #actionsOf(/** @type {Schema.RunningWorkerReply} */ worker) {
    const { context } = this;
    const { href, session } = context;
    const asButton = { class: "button" };
    const can = (/** @type {string} */ ability) => Boolean(worker?.abilities.includes(ability));
    const runs = Boolean(worker) && worker.state !== "gone";
    // The workers of a watch belong to their platform.
    const mayAdopt = runs && !worker.instance && !can("commands") && session.may("admin");
    const run = async () => (await adopt(context, worker)) && context.go("workers");
    return [
      link("Its tasks", href("tasks", { worker: this.node }), asButton),
      can("logs") && link("Its log", href("logs", { instance: worker.instance }), asButton),
      worker?.instance && link("Its instance", href("instances", worker.instance), asButton),
      mayAdopt && button("Adopt…", { run }),
    ];
  }

  #build(/** @type {Schema.RunningWorkerReply} */ worker) {
    const { context } = this;
    const runs = worker.state !== "gone";
    this.panels = { problems: h("div", { class: "stack" }), running: h("div"), about: h("div") };
    this.ofInstance = worker.instance && runningTasks(context, worker.instance);
    const abilities = ["Monitor it, and cancel its tasks", ...worker.abilities.map((each) => ABILITIES[each] ?? each)];
    const items = abilities.map((each) => h("li", {}, each));
    return [
      this.panels.problems,
      detailGrid(
        [
          panel({ title: "Summary" }, this.panels.about),
          !runs && lastTasks(context, worker.node),
          runs && (this.ofInstance?.node ?? panel({ title: "Running tasks" }, this.panels.running)),
          runs && worker.abilities.includes("commands") && celeryDetails(context, worker.node),
        ],
        runs && [panel({ title: "What Cyme can do" }, h("div", {}, h("ul", { class: "row-list" }, items)))],
      ),
    ];
  }

  #facts(/** @type {Schema.RunningWorkerReply} */ worker) {
    const { href, live } = this.context;
    const { app, group, instance, branch } = worker;
    const queueLink = (/** @type {string} */ name) =>
      live.queues.get(`${app}/${name}`) ? link(name, href("queues", app, name)) : name;
    const queues = worker.queues.map((name, at) => [at > 0 && ", ", queueLink(name), pausedBadge(live, { app, name })]);
    return facts([
      ["App", app ? link(app, href("apps", app)) : "not known"],
      ["Group", group ? link(group, href("workers", { app, group })) : "not known"],
      ["Release", worker.release || NOTHING],
      ["Pool", worker.pool || NOTHING],
      ["Slots busy", `${count(busyOf(live, [worker]))} of ${count(worker.slots)}`],
      ["Queues", queues.length ? queues : NOTHING],
      instance && ["Instance", link(instance, href("instances", instance))],
      branch && ["Branch", link(branch, href("branches", branch))],
      worker.taken !== null && ["Tasks started", count(worker.taken)],
      !instance && ["Failures seen", failedText(worker)],
      worker.load.length > 0 && ["Load", worker.load.map(figure).join(", ")],
      worker.began_at && ["Started", time(worker.began_at)],
      worker.state !== "running" && ["Last seen", time(worker.seen_at)],
      ["Broker", breakable(worker.broker)],
      worker.celery && ["Celery", worker.celery],
      worker.pid !== null && ["Process", worker.pid],
    ]);
  }

  #running(/** @type {Schema.RunningWorkerReply} */ { app, busy, running }) {
    const { href } = this.context;
    const note = (words) => h("p", { class: "quiet-note" }, words);
    if (busy === null) return note("The worker has not said what it runs.");
    if (!busy) return note("No task is running.");
    const row = (/** @type {Schema.UnmanagedTaskReply} */ { name, uuid, began_at: beganAt }) =>
      h(
        "li",
        {},
        link(name, href("tasks", app || "-", uuid)),
        h("span", { class: "row-note" }, "started ", time(beganAt)),
      );
    return [
      h("ul", { class: "row-list" }, running.map(row)),
      busy > running.length && note(`And ${count(busy - running.length)} more.`),
    ];
  }
}
