/* The lines that a worker logged about one task.

   const log = taskLog(context);   log.node   log.update(snapshot)   reads the next lines */

import { fill, h } from "../../dom.js";
import { millis } from "../../format.js";
import { cleaned } from "../../logs/log-lines.js";
import { readChunk } from "../../logs/log-stream.js";
import { TaskLines } from "../../logs/task-lines.js";
import { code, link, panel } from "../../parts.js";

/** At most this many chunks of 256 KiB are searched in one update. */
const CHUNKS_MAX = 8;
const LINES_MAX = 500;
/** A log has whole seconds, and its last line may follow the event of the task. */
const MARGIN_MS = 2_000;

export function taskLog(/** @type {Context} */ { api, href, live, signal }) {
  const container = h("div");
  const whole = h("span");
  const node = panel({ title: "Log lines", actions: [whole] }, container);
  node.hidden = true;
  /** @type {{ instance: string, query: object, lines: TaskLines, hasMore: boolean }} */
  let reading = null;

  const read = async (/** @type {Schema.TaskDetailsReply} */ task) => {
    await live.ready;
    if (!live.instances.get(task.instance)) throw new Error(`The instance ${task.instance} does not exist any more.`);
    if (reading?.instance !== task.instance) {
      const began = millis(task.received_at ?? task.started_at ?? task.at);
      const query = { since: new Date(began - MARGIN_MS).toISOString() };
      reading = { instance: task.instance, query, lines: new TaskLines(task.uuid), hasMore: true };
    }
    for (let chunks = 0; chunks < CHUNKS_MAX; chunks += 1) {
      const chunk = await readChunk(api, task.instance, reading.query, signal);
      Object.assign(reading, { query: { cursor: chunk.cursor }, hasMore: chunk.hasMore });
      for (const line of chunk.lines) reading.lines.take(line);
      if (!chunk.hasMore) break;
    }
    const { records } = await api.get(api.path("instances", task.instance, "log", "tasks", task.uuid), { signal });
    const lines = reading.lines.with(records.map((record) => record.split("\n").map(cleaned)));
    const text = lines.slice(-LINES_MAX).join("\n");
    if (text && container.querySelector("code")?.textContent === text) return;
    fill(container, text ? code(text, { copy: true }) : h("p", { class: "quiet-note" }, nothing(task, reading)));
  };

  let queue = Promise.resolve();
  const update = (/** @type {Schema.TaskDetailsReply} */ task) => {
    if (!task?.instance) return;
    node.hidden = false;
    if (reading?.instance !== task.instance) {
      fill(whole, link("Whole log", href("logs", { instance: task.instance }), { class: "button small" }));
    }
    queue = queue
      .then(() => read(task))
      .catch(
        (error) => void fill(container, h("p", { class: "quiet-note" }, `The log cannot be read. ${error.message}`)),
      );
  };
  return { node, update };
}

function nothing(/** @type {Schema.TaskDetailsReply} */ { instance }, { hasMore }) {
  if (hasMore) return `The first 2 MiB that ${instance} logged after it received the task do not name its id.`;
  return `The log of ${instance} has no line of this task.`;
}
