/* The unfinished tasks of one queue: those that wait, and those that run.

   const contents = queueContents(context, { app, name }, changed)    it keeps itself current until the screen closes
   contents.nodes     contents.counts     contents.refresh()

   The screen takes all its numbers of tasks from `counts`, so that none contradicts the lists. */

import { h, refill, write } from "../../dom.js";
import { count, plural } from "../../format.js";
import { guarded } from "../../instances/instance-actions.js";
import { button, failed, notice, panel, time } from "../../parts.js";
import { cancelTask } from "../../tasks/task-actions.js";
import { runningTable, waitingTable } from "./contents-tables.js";

const LOOK_MS = 3_000;
/** A list has this many tasks of each stage at first, and after "Show more". */
const FEW = 10;
const MANY = 100;

/** @type {(keyof Schema.StageCountsReply)[]} */
const AT_BROKER = ["queued", "limited", "paused"];
/** @type {[stage: keyof Schema.StageCountsReply, words: string][]} */
const WAITING = [
  ["reserved", "reserved by workers"],
  ["queued", "in the queue"],
  ["limited", "for a limit"],
  ["paused", "paused"],
  ["scheduled", "scheduled"],
];

export function queueContents(/** @type {Context} */ context, /** @type {Named} */ queue, changed) {
  const contents = new QueueContents(context, queue, changed);
  // The screen of a deleted queue has no lists.
  const isDue = () => !document.hidden && contents.nodes[0].isConnected && !contents.looksUnderWay;
  const timer = setInterval(() => isDue() && contents.refresh(), LOOK_MS);
  context.signal.addEventListener("abort", () => {
    clearInterval(timer);
    contents.waiting.destroy();
    contents.running.destroy();
  });
  return contents;
}

class QueueContents {
  constructor(/** @type {Context} */ context, /** @type {Named} */ { app, name }, changed) {
    this.context = context;
    this.app = app;
    this.path = context.api.path(app, "queues", name);
    this.changed = changed;
    this.limit = FEW;
    this.looks = 0;
    this.looksUnderWay = 0;
    /** @type {Schema.QueueContentsReply} */
    this.reply = null;
    /** @type {{ reply: Schema.QueueContentsReply, at: number }} */
    this.peeked = null;
    /** The tasks that were removed since the last peek. */
    this.removed = new Set();
    const cancel = (/** @type {Schema.QueueTaskReply} */ task) => this.#cancel(task);
    this.waiting = waitingTable(context, app, cancel);
    this.running = runningTable(context, app, cancel);
    this.notes = h("div", { class: "trouble" });
    this.waitingNote = h("span");
    this.none = h("p", { class: "table-none" }, "Reading the queue…");
    this.shown = h("span", { class: "row-note" });
    this.more = button("Show more", { small: true, run: () => this.#showMore() });
    this.foot = h("div", { class: "list-foot", hidden: true }, this.shown, " ", this.more);
    this.runningNote = h("span");
    this.runningPanel = panel({ title: "Running tasks", note: this.runningNote, flush: true }, this.running.node);
    this.runningPanel.hidden = true;
    this.waiting.node.hidden = true;
    const waitingParts = [this.notes, this.waiting.node, this.none, this.foot];
    this.nodes = [
      panel({ title: "Waiting tasks", note: this.waitingNote, flush: true }, waitingParts),
      this.runningPanel,
    ];
  }

  /** The number of tasks at each stage; undefined until they are known. */
  get counts() {
    return this.reply?.counts;
  }

  async refresh() {
    const { api, signal } = this.context;
    const look = ++this.looks;
    this.looksUnderWay += 1;
    try {
      const reply = await api.get(`${this.path}contents/`, { query: { limit: this.limit }, signal });
      if (look === this.looks) this.#take(reply);
    } catch (error) {
      if (!signal.aborted && look === this.looks) this.#fail(error);
    } finally {
      this.looksUnderWay -= 1;
    }
  }

  async #peek() {
    const reply = await this.context.api.post(`${this.path}peek/`, { query: { limit: this.limit } });
    this.looks += 1;
    this.peeked = { reply, at: Date.now() };
    this.removed.clear();
    this.#take(reply);
  }

  async #showMore() {
    this.limit = MANY;
    await (this.peeked ? this.#peek() : this.refresh());
  }

  async #cancel(/** @type {Schema.QueueTaskReply} */ task) {
    const state = task.stage === "running" ? "STARTED" : "PENDING";
    const reply = await cancelTask(this.context, { uuid: task.uuid, name: task.name, state });
    if (!reply) return;
    if (reply.is_complete && !reply.running) this.removed.add(task.uuid);
    await this.refresh();
  }

  #take(/** @type {Schema.QueueContentsReply} */ reply) {
    // Once tasks have left the broker, an earlier peek would list some that no longer wait.
    const hasShrunk = (stage) => reply.counts[stage] < this.peeked.reply.counts[stage];
    if (this.peeked && AT_BROKER.some(hasShrunk)) this.peeked = null;
    this.reply = reply;
    this.#draw();
    this.changed();
  }

  #fail(error) {
    this.reply = null;
    for (const node of [this.waiting.node, this.none, this.foot, this.runningPanel]) node.hidden = true;
    write(this.waitingNote, "");
    refill(this.notes, error.message, () => failed(error, () => this.refresh()));
    this.changed();
  }

  /** Returns the current tasks, and those of the last peek that the broker still seems to have. */
  #tasks() {
    const { tasks } = this.reply;
    if (!this.peeked || this.peeked.reply === this.reply) return tasks;
    const held = new Set(tasks.map((task) => task.uuid));
    const earlier = this.peeked.reply.tasks
      .filter((task) => !task.worker && !held.has(task.uuid))
      .map((task) => ({ ...task, is_cancelled: task.is_cancelled || this.removed.has(task.uuid) }));
    return [...tasks, ...earlier];
  }

  #draw() {
    const { counts } = this.reply;
    const tasks = this.#tasks();
    const waiting = WAITING.flatMap(([stage]) => tasks.filter((task) => task.stage === stage));
    const running = tasks.filter((task) => task.stage === "running");
    const stages = WAITING.filter(([stage]) => counts[stage] !== 0);
    const total = stages.reduce((sum, [stage]) => sum + counts[stage], 0);

    this.waiting.setTasks(waiting);
    this.waiting.node.hidden = !waiting.length;
    write(this.waitingNote, stages.map(([stage, words]) => `${count(counts[stage])} ${words}`).join(", "));
    write(this.none, "No task waits.");
    this.none.hidden = stages.length > 0;
    this.foot.hidden = !waiting.length || waiting.length >= total;
    write(this.shown, `The list has the first ${plural(waiting.length, "task")}.`);
    const isFull = (stage) => tasks.filter((task) => task.stage === stage).length >= this.limit;
    this.more.hidden = this.limit === MANY || !stages.some(([stage]) => isFull(stage));

    this.running.setTasks(running);
    this.runningPanel.hidden = !running.length;
    write(this.runningNote, running.length < counts.running ? `the ${count(running.length)} oldest` : "");
    this.#drawNotes();
  }

  #drawNotes() {
    const notes = [...new Set([...this.reply.notes, ...(this.peeked?.reply.notes ?? [])])];
    const offersPeek = this.reply.needs_peek || Boolean(this.peeked);
    refill(this.notes, [notes, offersPeek, this.peeked?.at], () => [
      offersPeek && this.#peekNotice(),
      notes.map((body) => notice({ kind: "info", body })),
    ]);
  }

  #peekNotice() {
    const label = this.peeked ? "Look again" : "Look at the messages";
    const effect = "The broker marks each message that is read as redelivered, so the page looks only when you ask.";
    return notice({
      kind: "info",
      body: this.peeked ? ["The page looked at the messages ", time(this.peeked.at / 1000), `. ${effect}`] : effect,
      actions: [button(label, { small: true, run: () => this.#peek(), ...guarded(this.context.session) })],
    });
  }
}
