/* The tasks that wait in queues. No event has reported most of them, so the list of tasks lacks them.

   const queues = filledQueues(live, filters)      those that have messages, the fullest first
   inQueuesNotice(context, queues) */

import { count } from "../../format.js";
import { link, notice } from "../../parts.js";

const NAMED_MAX = 5;

export function filledQueues(/** @type {Live} */ live, /** @type {Record<string, string>} */ { app, queue }) {
  return (live.vitals.get()?.queues ?? [])
    .filter((row) => row.app && row.depth > 0 && (!app || row.app === app) && (!queue || row.name === queue))
    .sort((one, other) => other.depth - one.depth);
}

export function inQueuesNotice(/** @type {Context} */ { href }, /** @type {Schema.QueueVitalsReply[]} */ queues) {
  const links = queues
    .slice(0, NAMED_MAX)
    .map((row, at) => [at > 0 && ", ", link(row.name, href("queues", row.app, row.name)), ` (${count(row.depth)})`]);
  return notice({
    kind: "info",
    title: "Tasks wait in queues",
    body: [
      "This list has only the tasks that an event has reported. The screen of a queue lists its messages: ",
      links,
      queues.length > NAMED_MAX && [", and ", link("more", href("queues", { waiting: 1 }))],
      ".",
    ],
  });
}
