/* The lines that a worker logged about one task.

   const log = taskLog(context);   log.node   log.update(sighting)   reads the next lines */

import { fill, h } from "../../dom.js";
import { millis } from "../../format.js";
import { levelOf } from "../../logs/log-lines.js";
import { readChunk } from "../../logs/log-stream.js";
import { code, link, panel } from "../../parts.js";

/** At most this many chunks of 256 KiB are searched in one update. */
const CHUNKS_MAX = 8;
const LINES_MAX = 500;
/** A log has whole seconds, and its last line may follow the event of the task. */
const MARGIN_MS = 2_000;

export function taskLog({ api, href, live, signal }) {
  const container = h("div");
  const whole = h("span");
  const node = panel({ title: "Log lines", actions: [whole] }, container);
  node.hidden = true;
  let reading = null;

  const read = async (task) => {
    await live.ready;
    if (!live.instances.get(task.instance)) throw new Error(`The instance ${task.instance} does not exist any more.`);
    if (reading?.instance !== task.instance) {
      const began = millis(task.received_at ?? task.started_at ?? task.at);
      const query = { since: new Date(began - MARGIN_MS).toISOString() };
      reading = { instance: task.instance, query, lines: [], isInside: false, hasMore: true };
    }
    for (let chunks = 0; chunks < CHUNKS_MAX; chunks += 1) {
      const chunk = await readChunk(api, task.instance, reading.query, signal);
      Object.assign(reading, { query: { cursor: chunk.cursor }, hasMore: chunk.hasMore });
      for (const line of chunk.lines) take(reading, line, task.uuid);
      if (!chunk.hasMore) break;
    }
    reading.lines = reading.lines.slice(-LINES_MAX);
    const text = reading.lines.join("\n");
    if (text && container.querySelector("code")?.textContent === text) return;
    fill(container, text ? code(text, { copy: true }) : h("p", { class: "quiet-note" }, nothing(task, reading)));
  };

  let queue = Promise.resolve();
  const update = (task) => {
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

/** A line without a level, such as one of a traceback, belongs to the line before it. */
function take(reading, line, uuid) {
  if (levelOf(line) || line.includes(uuid)) reading.isInside = line.includes(uuid);
  if (reading.isInside) reading.lines.push(line);
}

function nothing({ instance }, { hasMore }) {
  if (hasMore) return `The first 2 MiB that ${instance} logged after it received the task do not name its id.`;
  return `No line in the log of ${instance} names this task. A log format of the application's own needs the id in it.`;
}
