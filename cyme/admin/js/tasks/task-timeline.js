/* A stacked bar of a task's time until its ETA, in the queue, at the worker, and running.

   const line = taskTimeline();   line.node   line.update(task) */

import { shareBar } from "../widgets/chart.js";
import { duration, millis } from "../format.js";
import { taskTone } from "./task-view.js";

/** @type {[name: string, from: keyof Schema.TaskDetailsReply, to: keyof Schema.TaskDetailsReply, tone?: string][]} */
const PARTS = [
  ["Waited in the queue", "sent_at", "received_at", "idle"],
  ["Waited at the worker", "received_at", "started_at", "warn"],
  ["Ran", "started_at", "ended_at"],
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
  const isOver = Boolean(task.ended_at);
  const due = task.due_at ? millis(task.due_at) : -Infinity;
  const part = (name, began, ended, tone) => {
    // The phases after the current one have no start, and are skipped.
    if (Number.isNaN(began) || Number.isNaN(ended) || ended < began) return [];
    const seconds = (ended - began) / 1000;
    return [{ name, value: Math.max(seconds, 0.001), text: duration(seconds), tone }];
  };
  const last = isOver ? millis(task.ended_at) : Date.now();
  return [
    ...part("Scheduled", millis(task.sent_at ?? task.received_at), Math.min(due, last), "info"),
    ...PARTS.flatMap(([name, from, to, tone = taskTone(task.state)]) =>
      part(name, Math.max(due, millis(task[from])), task[to] || isOver ? millis(task[to]) : last, tone),
    ),
  ];
}
