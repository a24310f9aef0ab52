/* A stacked bar of a task's time until its ETA, in the queue, at the worker, and running.

   const line = taskTimeline();   line.node   line.update(task) */

import { shareBar } from "../widgets/chart.js";
import { duration, millis } from "../format.js";
import { runSeconds } from "./task-attempts.js";
import { taskTone } from "./task-view.js";

/** @type {[name: string, from: keyof Schema.TaskDetailsReply, to: keyof Schema.TaskDetailsReply, tone: string][]} */
const PARTS = [
  ["Waited in the queue", "sent_at", "received_at", "idle"],
  ["Waited at the worker", "received_at", "started_at", "warn"],
];

export function taskTimeline() {
  const bar = shareBar({ label: "Time spent" });
  return {
    node: bar.node,
    update: (task) => {
      const parts = partsOf(task);
      bar.node.hidden = !parts.length;
      bar.update(parts);
    },
  };
}

function partsOf(/** @type {Schema.TaskDetailsReply} */ task) {
  if (task.state === "UNKNOWN") return []; // its end has only the time when Cyme noticed it
  const isOver = Boolean(task.ended_at);
  const due = task.due_at ? millis(task.due_at) : -Infinity;
  const last = isOver ? millis(task.ended_at) : Date.now();
  const between = (from, to) => ((to || isOver ? millis(to) : last) - Math.max(due, millis(from))) / 1000;
  const ran = isOver ? runSeconds(task, task.attempts?.at(-1)) : null;
  return [
    ...part("Scheduled", (Math.min(due, last) - scheduledSince(task)) / 1000, "info"),
    ...PARTS.flatMap(([name, from, to, tone]) => part(name, between(task[from], task[to]), tone)),
    ...part("Took", ran ?? between(task.started_at, task.ended_at), taskTone(task.state)),
  ];
}

/** The phases after the current one have no start, and are skipped. */
function part(name, seconds, tone) {
  return seconds >= 0 ? [{ name, value: Math.max(seconds, 0.001), text: duration(seconds), tone }] : [];
}

/** Returns NaN after an operator's retry, because nobody had scheduled the task while it lay failed. */
function scheduledSince(/** @type {Schema.TaskDetailsReply} */ task) {
  const before = task.attempts?.findLast((each) => each.next_cause);
  if (before?.next_cause === "operator") return NaN;
  return Math.max(millis(task.sent_at ?? task.received_at), millis(before?.ended_at) || -Infinity);
}
