/* The period that a screen is about, as its address names it.

   /admin/?time=night    /admin/?since=2026-11-21T20:00:00Z&until=2026-11-22T06:00:00Z

   periodOf(query)         { since, until } as Dates; null for now
   periodText(period)      "21 Nov 18:00 to 08:00"
   periodSelect(context)   chooses the period of Overview */

import { check, field, openDialog } from "./dialog.js";
import { h } from "./dom.js";
import { shortly } from "./format.js";
import { select } from "./parts.js";

const HOUR_MS = 3_600_000;
const HOURS = { hour: 1, day: 24, weekend: 72 };
const HOURS_MAX = 96;
const NIGHT = { begins: 18, ends: 8 };

const TIMES = [
  ["", "Now"],
  ["hour", "Last hour"],
  ["night", "Last night"],
  ["day", "Last 24 hours"],
  ["weekend", "Last 3 days"],
];

export function periodOf(query, now = new Date()) {
  const time = query.get("time");
  if (Object.hasOwn(HOURS, time)) return { since: new Date(Number(now) - HOURS[time] * HOUR_MS), until: now };
  if (time === "night") {
    const at = (day, hour) => new Date(now.getFullYear(), now.getMonth(), now.getDate() + day, hour);
    const morning = at(0, NIGHT.ends);
    return { since: at(-1, NIGHT.begins), until: morning < now ? morning : now };
  }
  const [since, until] = ["since", "until"].map((name) => new Date(query.get(name) ?? NaN));
  return since < until ? { since, until } : null;
}

export const periodText = ({ since, until }) => `${shortly(since)} to ${shortly(until)}`;

export const periodQuery = ({ since, until }) => ({ since: since.toISOString(), until: until.toISOString() });

export function periodSelect({ go, href, query }) {
  const period = periodOf(query);
  const value = period ? (query.get("time") ?? "chosen") : "";
  const chosen = value === "chosen" ? [["chosen", periodText(period)]] : [];
  const run = async (time) => {
    const other = time === "other" && (await askForPeriod(period));
    if (time !== "other" || other) go(href("", other ? periodQuery(other) : { time }));
    else node.input.value = value;
  };
  const node = select({ label: "Time", value, options: [...TIMES, ...chosen, ["other", "Other time …"]], run });
  return node;
}

function askForPeriod(before) {
  const local = (date) => new Date(date - date.getTimezoneOffset() * 60_000).toISOString().slice(0, 16);
  const { since, until } = before ?? periodOf(new URLSearchParams({ time: "hour" }));
  const fields = {
    since: field({ name: "since", label: "From", type: "datetime-local", value: local(since) }),
    until: field({ name: "until", label: "To", type: "datetime-local", value: local(until) }),
  };
  const read = () => {
    const [from, to] = [fields.since, fields.until].map((each) => new Date(each.value()).getTime());
    check({
      since: !(from < Date.now()) && "Choose a time in the past.",
      until: !(to > from && to - from <= HOURS_MAX * HOUR_MS) && "Choose a time up to four days later.",
    });
    return { since: new Date(from), until: new Date(to) };
  };
  return openDialog({
    title: "Choose a time",
    size: "small",
    body: h("div", { class: "form" }, fields.since.node, fields.until.node),
    actions: [{ label: "Cancel" }, { label: "Show", kind: "primary", run: read, fields }],
  }).done;
}
