/* One instance: its status, queues, settings and events. */

import { actionButton } from "../../instances/action-dialogs.js";
import { field } from "../../widgets/dialog.js";
import { fill, h, keepFocus, refill, write } from "../../dom.js";
import {
  applicationOf,
  bytes,
  count,
  duration,
  heldBackText,
  millis,
  NOTHING,
  percent,
  plural,
  shortly,
} from "../../format.js";
import { guarded, roleRefusal } from "../../instances/instance-actions.js";
import { limitedTasks } from "../../apps/limited-tasks.js";
import { PARAMETERS } from "../../parameters.js";
import {
  breakable,
  button,
  detailGrid,
  empty,
  facts,
  failed,
  iconButton,
  link,
  meter,
  panel,
  screenHead,
  stateBadge,
  time,
} from "../../parts.js";
import { scalingBadge } from "../../instances/scaling.js";
import { toast } from "../../toast.js";
import { loaded, waiting } from "../../widgets/waiting.js";
import { editWorker } from "../../instances/worker-edit.js";
import { canGrow, fieldsOf, shownValue } from "../../instances/worker-fields.js";
import { runningTasks } from "./running.js";
import { earlierWorkers } from "./earlier.js";
import { adderForm, changeConsumer } from "../../instances/consumers.js";

const EVENTS_SHOWN_MAX = 100;
const NOT_FOUND = 404;

export async function mount(root, /** @type {Context} */ context) {
  const name = context.params[0];
  context.setTitle(name);
  fill(root, screenHead({ title: name, back: back(context) }), waiting());
  await loaded(context.live, "apps", "instances", "queues");
  if (context.signal.aborted) return () => {};
  const screen = new InstanceScreen(root, context, name);
  return () => screen.close();
}

const back = (/** @type {Context} */ { href }) => ({ href: href("instances"), label: "Instances" });

class InstanceScreen {
  constructor(root, /** @type {Context} */ context, name) {
    this.root = root;
    this.context = context;
    this.name = name;
    /** @type {"/{}/instances/{}/"} */
    this.path = null;
    this.earlier = earlierWorkers(context, name);
    this.limited = limitedTasks(context, () => this.row && this.#drawWaiting());
    this.unsubscribe = [
      context.live.instances.subscribe(({ changed, gone }) => {
        if (changed.has(name) || gone.has(name)) this.#draw();
      }),
      context.live.vitals.subscribe(() => this.#drawUsage()),
      context.live.events.subscribe((fresh) => this.#addEvents(fresh)),
      context.live.queues.subscribe(() => this.row && this.#drawQueues()),
    ];
    this.#draw();
  }

  close() {
    for (const each of this.unsubscribe) each();
    this.earlier.close();
  }

  get row() {
    return this.context.live.instances.get(this.name);
  }

  #draw() {
    const { row } = this;
    if (!row) {
      this.#drawGone();
      return;
    }
    if (!this.panels) this.#build(row);
    fill(this.badges, stateBadge(row.state), scalingBadge(row));
    write(this.reason, row.reason);
    for (const action of this.actions) action.refresh();
    this.#drawFacts(row);
    this.#drawQueues();
    this.#drawLimits(row);
    this.#drawSettings(row);
    this.#drawUsage();
  }

  #drawGone() {
    const { context, name } = this;
    this.panels = null;
    const error = context.live.failures.instances;
    const isLeft = this.root.contains(document.activeElement);
    fill(
      this.root,
      screenHead({ title: name, back: back(context) }),
      error && error.status !== NOT_FOUND
        ? failed(error, () => context.live.reload())
        : empty({
            icon: "instances",
            title: `There is no instance ${name}`,
            body: "It was deleted, or the name is wrong.",
            actions: [button("All instances", { run: () => context.go("instances") })],
          }),
    );
    // The focus moves to the heading, because the pressed button is gone.
    if (isLeft) this.root.querySelector("h1").focus({ preventScroll: true });
  }

  #build(/** @type {Schema.InstanceReply} */ row) {
    const { context } = this;
    this.path = context.api.path(row.app, "instances", row.name);
    this.badges = h("span", { class: "instance-state", role: "status" });
    this.reason = h("span", {});
    const rows = () => (this.row ? [this.row] : []);
    this.actions = ["start", "stop", "restart", "move", "remove"].map((action) => actionButton(context, action, rows));
    this.running = runningTasks(context, row.name);
    this.chips = h("div");
    this.adder = h("div");
    this.panels = {
      facts: h("div"),
      queues: h("div", {}, this.chips, this.adder),
      limits: h("div"),
      settings: h("div"),
      processes: h("div"),
      events: h("div"),
    };
    this.editButton = button("Edit", {
      icon: "edit",
      small: true,
      run: () => this.#edit(),
      ...guarded(context.session),
    });
    this.pinButton = button("Pin", { small: true, run: () => this.#pin(), ...guarded(context.session) });
    fill(
      this.root,
      screenHead({
        title: row.name,
        badge: this.badges,
        lead: this.reason,
        back: back(context),
        actions: [
          button("Log", { icon: "logs", run: () => context.go(context.href("logs", { instance: row.name })) }),
          ...this.actions,
        ],
      }),
      detailGrid(
        [
          panel({ title: "Status", actions: [this.pinButton] }, this.panels.facts),
          this.earlier.node,
          this.running.node,
          panel({ title: "Queues" }, this.panels.queues),
          panel({ title: "Events", note: "Newest first.", flush: true }, this.panels.events),
        ],
        [
          panel({ title: "Concurrency" }, this.panels.limits),
          panel({ title: "Settings", actions: [this.editButton] }, this.panels.settings),
          panel({ title: "Processes" }, this.panels.processes),
        ],
      ),
    );
    void this.#loadEvents();
  }

  #drawFacts(/** @type {Schema.InstanceReply} */ row) {
    const { href } = this.context;
    write(this.pinButton.querySelector(".button-label"), row.pinned ? "Unpin" : "Pin");
    if (!this.pinButton.disabled)
      this.pinButton.title = row.pinned
        ? `Allow the instance to move away from ${row.branch}`
        : `Keep the instance on ${row.branch}`;
    this.usage = {
      started: h("span"),
      uptime: h("span"),
      cpu: h("span"),
      memory: h("span"),
      slots: h("span"),
      bar: meter(0, 1, "Busy"),
    };
    fill(
      this.panels.facts,
      facts([
        ["App", link(row.app, href("apps", row.app))],
        ["Branch", h("span", {}, link(row.branch, href("branches", row.branch)), row.pinned ? " (pinned)" : "")],
        // Show the worker's start, because `since` is reset when the branch restarts.
        row.state === "running"
          ? ["Started", this.usage.started]
          : [
              `${row.state[0].toUpperCase()}${row.state.slice(1)} since`,
              this.#since(row) ? time(this.#since(row)) : NOTHING,
            ],
        ["Uptime", this.usage.uptime],
        ["Restarts", h("span", {}, count(row.restarts))],
        ["Crashes", h("span", {}, count(row.crashes))],
        ["CPU", this.usage.cpu],
        ["Memory", this.usage.memory],
        ["Busy", h("span", { class: "slots" }, this.usage.slots, this.usage.bar.node)],
        ["Created", time(row.created_at)],
        ["Changed", time(row.updated_at)],
      ]),
    );
  }

  /** The state of an instance is unknown since its branch went away. */
  #since(/** @type {Schema.InstanceReply} */ row) {
    if (row.state !== "unknown") return row.since;
    const branch = this.context.live.branches.get(row.branch);
    return branch && branch.state !== "alive" ? branch.since : null;
  }

  async #pin() {
    const pinned = !this.row.pinned;
    const after = await this.context.api.put(this.path, { body: { pinned }, ifMatch: "*" });
    this.context.live.instances.put(after);
    toast(pinned ? `${this.name} stays on ${after.branch}` : `${this.name} may move to other branches`);
  }

  #drawUsage() {
    const { row } = this;
    if (!row || !this.usage) return;
    const vitals = row.pids.length ? this.context.live.usage(this.name) : undefined;
    const startedAt = millis(this.context.live.vitals.get()?.as_of) / 1000 - (vitals?.uptime_s ?? NaN);
    write(this.usage.started, Number.isNaN(startedAt) ? NOTHING : shortly(startedAt));
    write(this.usage.uptime, duration(vitals?.uptime_s));
    write(this.usage.cpu, percent(vitals?.cpu));
    const earlier = vitals?.earlier_workers ? `, with ${plural(vitals.earlier_workers, "earlier worker")}` : "";
    write(this.usage.memory, bytes(vitals?.used_bytes) + earlier);
    const slots = vitals?.slots ?? null;
    write(this.usage.slots, slots === null ? NOTHING : `${vitals.busy ?? 0} of ${slots}`);
    this.usage.bar.node.hidden = slots === null;
    this.usage.bar.update(vitals?.busy ?? 0, slots ?? 1);
    this.#drawProcesses(row, vitals);
    void this.running.update();
    this.#drawWaiting();
  }

  #drawProcesses(/** @type {Schema.InstanceReply} */ row, /** @type {Schema.InstanceVitalsReply} */ vitals) {
    const sizes = new Map((vitals?.by_process ?? []).map((each) => [each.pid, `, ${bytes(each.proportional_bytes)}`]));
    const total = vitals?.proportional_bytes
      ? `The worker uses ${bytes(vitals.proportional_bytes)} with shared pages counted once (PSS). `
      : "";
    const earlier = this.earlier.pidsOn(row.branch);
    const roleOf = (pid, index) =>
      earlier.includes(pid) ? " earlier worker" : index === 0 ? " main process" : " other process";
    refill(this.panels.processes, [row.pids, earlier, row.branch, Boolean(vitals), total, [...sizes]], () =>
      row.pids.length
        ? [
            h(
              "ul",
              { class: "process-list" },
              row.pids.map((pid, index) => h("li", {}, h("code", {}, pid), roleOf(pid, index), sizes.get(pid))),
            ),
            h(
              "p",
              { class: "quiet-note" },
              `On branch ${row.branch}. ${total}${vitals ? "CPU and memory above add up all processes." : ""}`,
            ),
          ]
        : h("p", { class: "quiet-note" }, "The worker is not running."),
    );
  }

  // --- queues ------------------------------------------------------------------------------------

  #drawQueues() {
    const { row, context } = this;
    if (!this.panels) return;
    const refusal = roleRefusal(context.session);
    const known = context.live.queues.ofApp(row.app).map((queue) => queue.name);
    const free = known.filter((name) => !row.queues.includes(name));
    keepFocus(this.panels.queues, () => {
      refill(this.chips, [row.queues, applicationOf(row)], () =>
        row.queues.length
          ? h(
              "ul",
              { class: "queue-chips" },
              row.queues.map((name) => this.#queueChip(row, name, refusal)),
            )
          : h(
              "p",
              { class: "quiet-note" },
              applicationOf(row)
                ? "The worker consumes from the queues that its application defines."
                : "The worker consumes only from its own direct queue.",
            ),
      );
      refill(this.adder, free, () =>
        refusal ? h("p", { class: "quiet-note" }, refusal) : this.#queueAdder(row, free),
      );
    });
    this.#drawWaiting();
  }

  #drawWaiting() {
    for (const note of this.chips?.querySelectorAll(".chip-note") ?? []) {
      const { live } = this.context;
      const queue = { app: this.row.app, name: note.dataset.queue };
      const usage = this.limited.added(live.queueUsage(queue.app, queue.name));
      const waiting = Number.isFinite(usage?.waiting) && `${count(usage.waiting)} waiting${heldBackText(usage)}`;
      write(note, [live.isPaused(queue) && "paused", waiting].filter(Boolean).join(", "));
    }
  }

  #queueChip(/** @type {Schema.InstanceReply} */ row, name, refusal) {
    const { href } = this.context;
    const cancel = () => changeConsumer(this.context, "delete", this.row, name);
    return h(
      "li",
      { class: "queue-chip" },
      link(name, href("queues", row.app, name)),
      h("span", { class: "chip-note", dataset: { queue: name } }),
      refusal ? null : iconButton(`Stop consuming from ${name}`, "close", cancel),
    );
  }

  #queueAdder(/** @type {Schema.InstanceReply} */ row, free) {
    if (!free.length) {
      return h(
        "p",
        { class: "quiet-note" },
        "The worker consumes from every queue of its app. ",
        link("Declare another", this.context.href("queues", { app: row.app, create: 1 })),
        ".",
      );
    }
    const add = (queue) => changeConsumer(this.context, "put", this.row, queue);
    return adderForm(this.adder, { label: "Queue to consume from", action: "Add queue", names: free, add });
  }

  // --- limits ------------------------------------------------------------------------------------

  #drawLimits(/** @type {Schema.InstanceReply} */ row) {
    if (this.panels.limits.contains(document.activeElement)) return;
    refill(this.panels.limits, [row.pool, row.min_concurrency, row.max_concurrency], () => this.#limits(row));
  }

  #limits(/** @type {Schema.InstanceReply} */ row) {
    const guard = guarded(this.context.session);
    if (!canGrow(row.pool)) {
      return [
        h("p", {}, `${plural(row.max_concurrency, "task")} at a time.`),
        h(
          "p",
          { class: "quiet-note" },
          `The pool ${row.pool} cannot be resized while it runs. A change in the settings restarts it.`,
        ),
      ];
    }
    const limits = PARAMETERS.instance.find(({ name }) => name === "max_concurrency");
    const attributes = {
      min: `${limits.least}`,
      max: `${limits.most}`,
      inputmode: "numeric",
      disabled: guard.disabled,
    };
    const number = (name, label, value) => field({ name, label, type: "number", value, attributes });
    const least = number("min", "Min concurrency", row.min_concurrency);
    const most = number("max", "Max concurrency", row.max_concurrency);
    const form = h(
      "form",
      { class: "limits-form", novalidate: true },
      least.node,
      most.node,
      button("Set", { type: "submit", ...guard }),
    );
    form.addEventListener("submit", (event) => {
      event.preventDefault();
      void this.#setLimits(least, most);
    });
    return [form, h("p", { class: "quiet-note" }, "The worker applies these limits at once, without a restart.")];
  }

  async #setLimits(least, most) {
    const { api, live } = this.context;
    least.setFault("");
    most.setFault("");
    const [min, max] = [least.value(), most.value()];
    const wrong = (value) => !Number.isInteger(value) || value < 1;
    if (wrong(min)) return least.setFault("Enter a whole number, 1 or more.");
    if (wrong(max)) return most.setFault("Enter a whole number, 1 or more.");
    if (min > max) return least.setFault("The minimum cannot exceed the maximum.");
    try {
      await api.put(api.path(this.row.app, "instances", this.name, "autoscale"), { body: { min, max } });
      live.instances.put(await api.get(this.path));
      toast(`${this.name} runs ${min === max ? max : `${min} to ${max}`} at a time`);
    } catch (error) {
      most.setFault(error.errors?.[0]?.detail ?? error.detail ?? error.message);
    }
    return undefined;
  }

  // --- settings ----------------------------------------------------------------------------------

  #drawSettings(/** @type {Schema.InstanceReply} */ row) {
    const settings = fieldsOf("instance")
      .filter((each) => !["queues", "min_concurrency", "max_concurrency"].includes(each.name))
      .map((each) => [each.label, shownValue(each, row[each.name])]);
    refill(this.panels.settings, settings, () =>
      facts(settings.map(([label, text]) => [label, h("span", { class: "setting-value" }, breakable(text))])),
    );
  }

  async #edit() {
    const { api, live, session } = this.context;
    const after = await editWorker({ noun: "instance", path: this.path, name: this.name, api, live, session });
    if (!after) return;
    live.instances.put(after);
    toast(`${this.name} was changed`);
  }

  // --- history -----------------------------------------------------------------------------------

  async #loadEvents() {
    const { api } = this.context;
    const container = this.panels.events;
    try {
      const events = await api.get(`${this.path}events/`);
      /** @type {Schema.EventReply[]} */
      this.events = events.toReversed();
      this.#drawEvents();
    } catch (error) {
      fill(
        container,
        failed(error, () => this.#loadEvents()),
      );
    }
  }

  #addEvents(/** @type {Schema.EventReply[]} */ fresh) {
    if (!this.events || !this.panels) return;
    const mine = fresh.filter((event) => event.instance === this.name);
    const known = new Set(this.events.map((event) => `${event.at} ${event.kind}`));
    const added = mine.filter((event) => !known.has(`${event.at} ${event.kind}`));
    if (!added.length) return;
    this.events = [...added, ...this.events].slice(0, EVENTS_SHOWN_MAX);
    this.#drawEvents();
  }

  #drawEvents() {
    fill(
      this.panels.events,
      this.events.length
        ? h(
            "ol",
            { class: "event-list" },
            this.events
              .slice(0, EVENTS_SHOWN_MAX)
              .map((event) =>
                h(
                  "li",
                  {},
                  h("span", { class: "event-kind" }, event.kind.replace("instance.", "")),
                  h("span", { class: "event-reason" }, event.reason),
                  time(event.at),
                ),
              ),
          )
        : h("p", { class: "quiet-note" }, "The instance has no events yet."),
    );
  }
}
