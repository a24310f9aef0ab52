/* Cancels the tasks of a search: counts them, asks, and cancels those that it has counted.

   await cancelMany(context, filters)    -> true if tasks were cancelled
   reportCancel(name, reply)             says what a cancel by id has done */

import { confirm } from "../widgets/dialog.js";
import { h } from "../dom.js";
import { plural } from "../format.js";
import { takenTasks } from "./taken-tasks.js";
import { toast } from "../toast.js";

/** A cancel reads queues, and waits for tasks to end. */
export const CANCEL_TIMEOUT_MS = 100_000;

const REMEMBERED = "Cyme remembers the id, and workers discard the task if they receive it.";

/** For each outcome: what follows the task's name, the explanation, and whether the task will not run. */
const OUTCOMES = {
  waiting: ["was cancelled", "It has not started, and its worker will discard it.", true],
  discarded: ["was cancelled", "Its worker has discarded it.", true],
  terminated: ["was cancelled", "It had started, and its worker has ended it.", true],
  "already-cancelled": ["was cancelled before", "It will not run.", true],
  running: ["is still running", "It has started, and will not be retried.", false],
  ended: ["has already ended", "The cancel came too late.", false],
  uncertain: ["may still run", "", false],
  "not-found": ["was not found", REMEMBERED, false],
  "not-searched": ["was not found", `Not all messages were read. ${REMEMBERED}`, false],
};

export function reportCancel(/** @type {string} */ name, /** @type {Schema.CancelledReply} */ reply) {
  if (!Object.hasOwn(OUTCOMES, reply.outcome)) return reportCounts(reply);
  const [words, why, isDone] = OUTCOMES[reply.outcome];
  report(`${name} ${words}`, [why, ...reply.warnings], isDone && !reply.warnings.length);
}

function reportCounts(/** @type {Schema.CancelledReply} */ { count, running, warnings }) {
  const notes = [stillRunning(running), ...warnings];
  report(`${plural(count, "task was", "tasks were")} cancelled`, notes, !running && !warnings.length);
}

function report(/** @type {string} */ title, /** @type {string[]} */ notes, /** @type {boolean} */ isDone) {
  const detail = notes.join(" ").trim();
  toast(title, isDone ? { detail } : { kind: "warn", detail, timeoutMs: 0 });
}

const stillRunning = (/** @type {number} */ tasks) =>
  tasks ? `${plural(tasks, "task has", "tasks have")} started, and will go on.` : "";

export async function cancelMany(
  /** @type {Context} */ { api },
  /** @type {Partial<Record<keyof Schema.CancelAllParameters, any>>} */ filters,
) {
  const path = api.path("cluster", "tasks", "cancel");
  const found = await api.post(path, { query: { ...filters, dry_run: true }, timeoutMs: CANCEL_TIMEOUT_MS });
  const most = found.count + found.unread;
  const notes = [stillRunning(found.running), ...found.warnings].join(" ").trim();
  if (!most) {
    if (found.is_complete) toast("No waiting task matches", { kind: "info", detail: notes });
    else report("No waiting task was found", [notes], false);
    return false;
  }
  const isSure = await confirm({
    title: `Cancel ${found.unread ? "up to " : ""}${plural(most, "task")}?`,
    body: h(
      "div",
      { class: "form" },
      h("p", {}, `These are the waiting tasks with “${filters.q}”. Workers discard them. ${notes}`.trim()),
      takenTasks(found.tasks, found.count),
    ),
    action: "Cancel the tasks",
    dismiss: "Keep them",
    danger: true,
  });
  if (!isSure) return false;
  const query = { ...filters, selection: found.selection };
  const done = await api.post(path, { query, timeoutMs: CANCEL_TIMEOUT_MS });
  reportCounts(done);
  return done.count > 0;
}
