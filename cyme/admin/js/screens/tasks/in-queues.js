/* The tasks that wait in queues. No event has reported most of them, so the list of tasks lacks them.

   const queues = filledQueues(live, filters)      those that have messages, the fullest first
   inQueuesNotice(context, queues)
   unsearchedQueues(context, note, filters) */

import { fill, h } from "../../dom.js";
import { count, plural } from "../../format.js";
import { button, link, notice } from "../../parts.js";
import { takenTasks } from "../../tasks/taken-tasks.js";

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

/** Offers to search the messages. */
export function unsearchedQueues(
  /** @type {Context} */ { api, session },
  /** @type {string} */ note,
  /** @type {Record<string, string>} */ { q, app, queue, name },
) {
  const found = h("div", { role: "status" });
  const search = async (redelivers = false) => {
    const path = api.path("cluster", "tasks", "waiting");
    const options = { query: { q, app, queue, name } };
    const waiting = await (redelivers ? api.post(path, options) : api.get(path, options));
    const matches = plural(waiting.count, "waiting task matches", "waiting tasks match");
    const searched = `The search has covered ${plural(waiting.queues.length, "known queue")}.`;
    const mayPeek = waiting.needs_peek && session.may("operator");
    fill(
      found,
      h("p", {}, [`${matches}.`, searched, ...waiting.notes].join(" ")),
      takenTasks(waiting.tasks, waiting.count),
      mayPeek && h("p", {}, "RabbitMQ marks a message that is read as redelivered."),
      mayPeek && button("Read the messages", { small: true, run: () => search(true) }),
    );
  };
  return notice({
    kind: "info",
    body: [h("p", {}, note), found],
    actions: [button("Search the waiting tasks", { small: true, run: () => search() })],
  });
}
