/* Overview for a past period: tasks, failures, depths, restarts, releases and late runs.

   await showPast(context, { since, until }, lead, container) */

import { seriesChart } from "../widgets/chart.js";
import { fill, h, write } from "../dom.js";
import { eventRow } from "../widgets/event-row.js";
import { count, millis, percent, plural, shortly } from "../format.js";
import { live } from "../live.js";
import { failed, link, notice, panel } from "../parts.js";
import { missingPeriods } from "../tasks/missing-periods.js";
import { periodQuery, periodText } from "../widgets/periods.js";
import { waiting } from "../widgets/waiting.js";
import { releaseAnnotations } from "../apps/release-annotations.js";

const ROWS_SHOWN = 8;
const EVENTS_MAX = 1_000;
const EVENTS_SHOWN = 100;

const KINDS = [
  ...["instance.restarting", "instance.failed"],
  ...["alert.*", "release.*", "broker.*", "schedule.skipped", "tasks.retry-asked", "queue.purged"],
  ...["instance.disabled", "instance.claimed", "branch.failed", "branch.returned", "branch.drained"],
];
const LATE_ALERTS = ["schedule-late", "schedule-not-sent"];

export async function showPast(/** @type {Context} */ context, period, lead, container) {
  const { session } = context;
  write(lead, `${session.watches ? "The watched workers" : `Cluster ${session.cluster}`}, ${periodText(period)}.`);
  fill(container, waiting());
  const again = () => showPast(context, period, lead, container);
  fill(container, await pastOverview(context, period).catch((error) => failed(error, again)));
}

async function pastOverview(/** @type {Context} */ context, /** @type {Period} */ period) {
  const { api, href, signal } = context;
  const query = periodQuery(period);
  const lacking = missingPeriods(context);
  const [figures, events, releases] = await Promise.all([
    api.get("/cluster/period/", { query, signal }),
    api.get("/events/", { query: { ...query, kind: KINDS.join(), limit: EVENTS_MAX }, signal }),
    releaseAnnotations(context, { since: query.since }),
    lacking.show(query),
  ]);
  const annotations = releases.filter(
    ({ at }) => at * 1000 >= Number(period.since) && at * 1000 < Number(period.until),
  );
  const tasks = (filters) => href("tasks", { ...filters, ...query });
  return [
    gaps(figures, events),
    tiles(figures, events, annotations, (screen) => href(screen, query)),
    lacking.node,
    chart(figures, annotations, "Throughput", "tasks a minute", [
      { name: "Failed", tone: "bad", value: (point) => (point.failed * 60) / figures.step_s },
      { name: "Succeeded", tone: "accent", value: (point) => ((point.ended - point.failed) * 60) / figures.step_s },
    ]),
    chart(figures, annotations, "Depth", "messages in all queues, measured once a minute", [
      { name: "Waiting", tone: "accent", value: (point) => point.depth },
    ]),
    h(
      "div",
      { class: "columns" },
      h("div", { class: "stack" }, failures(figures.names, tasks), queues(figures.queues, href)),
      eventList(events, href),
    ),
  ];
}

/** Warns of missing data, so that a gap is not mistaken for a calm period. */
function gaps(
  /** @type {Schema.PeriodReply} */ { missing, points, since, until, step_s: step },
  /** @type {Schema.EventReply[]} */ events,
) {
  const watched = points.filter((point) => point.depth !== null).length;
  const steps = (millis(until) - millis(since)) / 1000 / step;
  const words = [
    missing.length > 0 && `The figures of ${missing.join(", ")} are missing, because no answer came.`,
    steps - watched > 2 && `Cyme has records of ${percent(watched / steps)} of this time.`,
    events.length >= EVENTS_MAX && `Only the last ${count(EVENTS_MAX)} events are counted.`,
  ].filter(Boolean);
  return words.length > 0 && notice({ kind: "warn", title: "The figures are incomplete", body: words.join(" ") });
}

function tiles(
  /** @type {Schema.PeriodReply} */ { points, queues: [deepest] },
  /** @type {Schema.EventReply[]} */ events,
  releases,
  addressOf,
) {
  const sum = (/** @type {NumberField<Schema.ChartPointReply>} */ member) =>
    points.reduce((all, point) => all + point[member], 0);
  const restarts = events.filter((event) => event.kind === "instance.restarting");
  const crashes = events.filter((event) => ["instance.failed", "instance.disabled"].includes(event.kind)).length;
  const isLate = (/** @type {Schema.EventReply} */ { kind, data }) =>
    kind === "schedule.skipped" || (kind === "alert.firing" && LATE_ALERTS.includes(data.alert));
  const tile = (name, value, note, address = null, isBad = false) =>
    h(
      "li",
      {},
      h(
        address ? "a" : "div",
        { class: "tile", href: address },
        h("span", { class: "tile-name" }, name),
        h("span", { class: `tile-value ${isBad ? "bad" : ""}` }, count(value)),
        h("span", { class: "tile-note" }, note),
      ),
    );
  const failures = sum("failed");
  return h(
    "ul",
    { class: "tiles", aria: { label: "Figures" } },
    tile("Tasks done", sum("ended") - failures, plural(releases.length, "release"), addressOf("tasks")),
    tile("Failures", failures, percent(failures / (sum("ended") || 1)), addressOf("failures"), failures > 0),
    tile(
      "Deepest queue",
      deepest?.depth ?? 0,
      deepest ? `${deepest.name}, ${shortly(deepest.at)}` : "no message waited",
    ),
    live.supervises() && tile("Restarts", restarts.length, plural(crashes, "worker failure"), null, crashes > 0),
    tile("Late schedules", events.filter(isLate).length, "late, skipped or not sent"),
  );
}

function chart(
  /** @type {Schema.PeriodReply} */ { points, since, until, step_s: step },
  annotations,
  title,
  note,
  /** @type {{ name: string, tone: string, value: (point: Schema.ChartPointReply) => number }[]} */ series,
) {
  const known = new Map(points.map((point) => [millis(point.at) / 1000, point]));
  const rows = [];
  for (let at = Math.floor(millis(since) / 1000 / step) * step; at < millis(until) / 1000; at += step) {
    rows.push([at, ...series.map(({ value }) => (known.has(at) ? value(known.get(at)) : null))]);
  }
  const drawn = seriesChart({ label: `${title}, ${note}`, height: 150, series, isPast: true });
  drawn.update(rows);
  drawn.annotate(annotations);
  return panel({ title, note }, drawn.node);
}

function rowsPanel(title, rows, nothing) {
  const row = ([name, figure]) => h("li", {}, name, h("span", { class: "row-end" }, figure));
  const list = h("ul", { class: "row-list" }, rows.slice(0, ROWS_SHOWN).map(row));
  return panel({ title, flush: rows.length > 0 }, rows.length ? list : h("p", { class: "quiet" }, nothing));
}

function failures(/** @type {Schema.NameFiguresReply[]} */ names, tasks) {
  const rows = names
    .filter((row) => row.failed)
    .map(({ app, name, failed, ended }) => [
      link(name || "unknown", tasks({ state: "FAILURE", app, name }), { class: "strong wrap-anywhere" }),
      `${count(failed)} of ${count(ended)}`,
    ]);
  return rowsPanel("Tasks that failed", rows, "No task failed.");
}

function queues(/** @type {Schema.QueuePeakReply[]} */ peaks, href) {
  const rows = peaks.map(({ app, name, depth, at }) => [
    link(name, href("queues", app, name), { class: "strong wrap-anywhere" }),
    `${count(depth)} at ${shortly(at)}`,
  ]);
  return rowsPanel("Deepest queues", rows, "No message waited.");
}

function eventList(/** @type {Schema.EventReply[]} */ events, href) {
  const rows = events
    .toReversed()
    .slice(0, EVENTS_SHOWN)
    .map((event) => h("li", {}, eventRow(event, href)));
  const note = events.length > EVENTS_SHOWN ? `the last ${EVENTS_SHOWN} of ${count(events.length)}` : "";
  const nothing = h("li", { class: "table-none" }, "No alert, restart or release.");
  return panel({ title: "Events", note, flush: true }, h("ol", { class: "feed" }, rows.length ? rows : nothing));
}
