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

/** Offers to search the messages. The dry run of a cancel does that, and changes nothing. */
export function unsearchedQueues(
  /** @type {Context} */ { api, session },
  /** @type {string} */ note,
  /** @type {Record<string, string>} */ { q, app, queue, name },
) {
  const found = h("div", { role: "status" });
  const search = async () => {
    const query = { q, app, queue, name, deep: true, dry_run: true };
    const waiting = await api.post(api.path("cluster", "tasks", "cancel"), { query });
    const unread = waiting.unread ? ` ${plural(waiting.unread, "message was", "messages were")} not read.` : "";
    const words = `${plural(waiting.count, "waiting task matches", "waiting tasks match")}.${unread}`;
    fill(found, h("p", {}, words), takenTasks(waiting.tasks, waiting.count));
  };
  return notice({
    kind: "info",
    body: [h("p", {}, note), found],
    actions: session.may("operator") ? [button("Search the waiting tasks", { small: true, run: search })] : [],
  });
}
