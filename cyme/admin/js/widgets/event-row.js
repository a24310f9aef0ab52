/* Displays events.

   eventRow(event, href)     in a list: when, what, why, who
   kindBadge(event)          its kind, coloured by severity
   subjectOf(event, href)    a link to its subject: instance, queue, schedule, app, branch
   whoDid(event)             who did it, "" if it was automatic
   textOf(event)             its text in lower case, for a search */

import { h } from "../dom.js";
import { badge, link, time } from "../parts.js";
import { showsBranches } from "../screens.js";

const BAD = /\.(disabled|failed|lost|unresponsive|rejected|refused)$|^alert\.(?!resolved$)/;
const WARNINGS = "suspect backoff ended killed exited retried requeued revoked forgotten left drained orphan-ended";
/** The end of a session is not a warning. */
const WARN = new RegExp(`(?<!^session)\\.(${WARNINGS.replaceAll(" ", "|")}|skipped|unknown)$`);
/** Kinds whose subject is a token or a user, even if they name a branch. */
const NAMED = /^(token|session)\./;
/** Kinds that are about the branch on which they happened. */
const OF_BRANCH = /^(branch|schedules)\./;
const GOOD = /\.(running|started|revived|joined|succeeded|created|adopted|alive|cleared|resolved)$/;

export function toneOfKind(kind) {
  if (BAD.test(kind)) return "bad";
  if (WARN.test(kind)) return "warn";
  return GOOD.test(kind) ? "ok" : "info";
}

export function kindBadge(/** @type {Schema.EventReply} */ event) {
  return badge(event.kind, toneOfKind(event.kind));
}

export function whoDid(/** @type {Schema.EventReply} */ event) {
  return event.data?.by ?? event.data?.caller ?? "";
}

export function subjectOf(/** @type {Schema.EventReply} */ event, href) {
  const { app, instance, data = {} } = event;
  const queue = named(data, "queue");
  const schedule = named(data, "schedule");
  if (instance) return link(instance, href("instances", instance), { class: "strong" });
  if (queue && app) return link(queue, href("queues", app, queue), { class: "strong" });
  if (schedule && app) return link(schedule, href("schedules", app, schedule), { class: "strong" });
  if (app) return link(app, href("apps", app), { class: "strong" });
  const branch = named(data, "branch") || (OF_BRANCH.test(event.kind) && showsBranches() ? event.branch : "");
  if (branch && !NAMED.test(event.kind)) return link(branch, href("branches", branch), { class: "strong" });
  const name = event.kind.startsWith("session.")
    ? whoDid(event)
    : (data.token ?? data.name ?? data.broker ?? data.subject ?? "");
  return typeof name === "string" && name ? h("span", { class: "strong" }, name) : "";
}

/** The queue, schedule or branch that an event names, or that its alert is about. */
function named(/** @type {Schema.EventReply["data"]} */ data, noun) {
  const name = data[noun] ?? (String(data.alert).startsWith(`${noun}-`) ? data.subject : "");
  return typeof name === "string" ? name : "";
}

export function eventRow(/** @type {Schema.EventReply} */ event, href) {
  return h(
    "div",
    { class: "feed-row" },
    h("div", { class: "feed-what" }, kindBadge(event), subjectOf(event, href)),
    h("p", { class: "feed-why" }, event.reason),
    h("div", { class: "feed-when" }, time(event.at, "ago")),
  );
}

export function textOf(/** @type {Schema.EventReply} */ event) {
  const { kind, reason, app, instance, branch } = event;
  return [kind, reason, app, instance, branch, whoDid(event)].filter(Boolean).join(" ").toLowerCase();
}
