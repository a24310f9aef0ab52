/* One task name: its figures over time, their spread, its last two releases, and its extreme runs.

   /admin/performance/task?name=shop.export&app=shop&hours=168&histogram=cpu_s */

import { fill, h, refill } from "../../dom.js";
import { count, percent, plural, shortly } from "../../format.js";
import { empty, link, notice, panel, screenHead } from "../../parts.js";
import { performanceOf } from "../../performance/address.js";
import { MEASURES, whyUnknown } from "../../performance/measures.js";
import { polledReport, spanTabs } from "../../performance/report.js";
import { missingPeriods } from "../../tasks/missing-periods.js";
import { styled } from "../../widgets/styles.js";
import { loaded, waiting } from "../../widgets/waiting.js";
import { measureCharts } from "./charts.js";
import { releaseComparison } from "./comparison.js";
import { histogramPanel } from "./histogram.js";
import { noFigure } from "./no-figure.js";

const NOT_FOUND = 404;
const PARTIAL_WAITS =
  "Waiting counts from the worker's receipt where no event reported the sending. " +
  "Set task_send_sent_event = True in the programs that send tasks, and it includes the queue.";
/** The task list has no choice of a week. */
const LIST_HOURS = { 168: "all" };

export async function mount(root, /** @type {Context} */ context) {
  const { api, href, live, query, signal } = context;
  const name = query.get("name");
  if (!name) return (await import("./list.js")).mount(root, context);
  context.setTitle(name);
  await Promise.all([styled("performance"), loaded(live, "apps", "instances")]);
  if (signal.aborted) return undefined;

  const span = spanTabs(context, () => void report.look());
  const [lead, links, body] = [h("span"), h("div", { class: "button-row" }), h("div", { class: "stack" }, waiting())];
  const back = { href: href("performance"), label: "Performance" };
  const head = screenHead({ title: name, lead, back, actions: [links, span.node] });
  const figures = figuresView(context);
  const gaps = missingPeriods(context);
  /** @type {(asking: AbortSignal) => Promise<NamePerformance>} */
  const load = async (asking) => {
    const wanted = { name, app: query.get("app"), unmanaged: query.get("unmanaged"), hours: span.hours };
    try {
      return await api.get("/cluster/performance/task/", { query: wanted, signal: asking });
    } catch (error) {
      if (error.status === NOT_FOUND) return /** @type {NamePerformance} */ ({ absence: error.detail });
      throw error;
    }
  };
  const show = (/** @type {NamePerformance} */ reply) => {
    head.querySelector("a.back").setAttribute("href", href("performance", span.query));
    void gaps.show({ app: reply.app ?? undefined, since: String(Number(span.hours) * 3600) });
    if (reply.absence) {
      const actions = [link("Look in the task list", href("tasks", { name, hours: "all" }), { class: "button" })];
      const title = "This task has no figures";
      refill(body, reply.absence, () => empty({ icon: "performance", title, body: reply.absence, actions }));
      return;
    }
    const { app, other_apps: others, schedules, has_limit: hasLimit, runs } = reply;
    refill(lead, [app, others, span.hours], () => leadOf(context, reply, span));
    refill(links, [app, schedules, hasLimit, span.hours], () => linksOf(context, reply, span));
    refill(body, runs > 0 || span.hours, () => (runs > 0 ? figures.nodes : idle(span)));
    if (runs > 0) figures.update(reply);
  };
  const report = polledReport(context, { load, show });
  fill(root, head, report.node, body, gaps.node);
  void report.look();
  return undefined;
}

function leadOf(
  /** @type {Context} */ { href },
  /** @type {NamePerformance} */ { app, name, other_apps: others },
  span,
) {
  const other = (each, index) => [
    index > 0 && ", ",
    link(each ?? "workers of no app", performanceOf({ app: each, name }, span.query)),
  ];
  return [
    "Its runs in ",
    app ? ["the app ", link(app, href("apps", app))] : "workers of no app",
    `, over ${span.words}.`,
    others.length > 0 && [" It also runs in ", others.map(other), "."],
  ];
}

function linksOf(
  /** @type {Context} */ { href },
  /** @type {NamePerformance} */ { app, name, schedules, has_limit: hasLimit },
  span,
) {
  const tasks = { app, name, hours: LIST_HOURS[span.hours] ?? span.hours };
  const [schedule, ...more] = schedules;
  const places = [
    ["Runs", href("tasks", tasks)],
    ["Failures", href("failures", tasks)],
    more.length > 0
      ? [`${count(schedules.length)} schedules`, href("schedules", { app, q: name })]
      : schedule && ["Schedule", href("schedules", app, schedule)],
    hasLimit && ["Limit", href("apps", app)],
  ];
  return places.filter(Boolean).map(([label, address]) => link(label, address, { class: "button" }));
}

function idle(span) {
  return empty({ icon: "performance", title: `No run has ended in ${span.words}`, body: "Choose a longer time." });
}

/** The charts are kept between updates, so that they keep their zoom. */
function figuresView(/** @type {Context} */ context) {
  const regression = h("div", { class: "trouble" });
  const tiles = h("ul", { class: "tiles measure-tiles", aria: { label: "Figures" } });
  const comparison = h("div", { class: "stack" });
  const extremes = h("div", { class: "columns measure-pair" });
  const partialWaits = h("p", { class: "footnote" }, PARTIAL_WAITS);
  const charts = measureCharts();
  const histogram = histogramPanel(context);
  const update = (/** @type {NamePerformance} */ reply) => {
    const why = (measure) =>
      whyUnknown(measure, { app: reply.app, hasCpu: Boolean(reply.cpu_s), hasPeak: Boolean(reply.peak_bytes) });
    const summary = reply.regression?.summary;
    refill(regression, summary ?? null, () => summary && notice({ kind: "warn", title: summary }));
    fill(
      tiles,
      runsTile(reply),
      Object.keys(MEASURES).map((measure) => measureTile(reply, measure)),
    );
    partialWaits.hidden = !reply.partial_waits;
    charts.update(reply, why);
    histogram.update(reply, why);
    refill(comparison, [reply.compared, reply.regression], () => releaseComparison(reply));
    refill(extremes, [reply.slowest, reply.largest], () => [
      extremePanel(context, reply, { title: "Slowest runs", runs: reply.slowest, measure: "run_s", why }),
      extremePanel(context, reply, {
        title: "Runs with the most memory",
        runs: reply.largest,
        measure: "peak_bytes",
        why,
      }),
    ]);
  };
  const pair = h("div", { class: "columns measure-pair" }, histogram.node, comparison);
  return { nodes: [regression, tiles, partialWaits, charts.node, pair, extremes], update };
}

function tile(name, value, notes, tone = "") {
  return h(
    "li",
    { class: "tile" },
    h("span", { class: "tile-name" }, name),
    h("span", { class: `tile-value ${tone}` }, value),
    notes.filter(Boolean).map((note) => h("span", { class: "tile-note" }, note)),
  );
}

function runsTile(/** @type {NamePerformance} */ { runs, failed, retried }) {
  const failures = h("span", { class: "bad" }, `${count(failed)} failed (${percent(failed / runs)})`);
  return tile("Runs", count(runs), [failed ? failures : "none failed", retried > 0 && `${count(retried)} retried`]);
}

function measureTile(/** @type {NamePerformance} */ reply, measure) {
  const { label, words } = MEASURES[measure];
  /** @type {Schema.DistributionReply} */
  const figures = reply[measure];
  if (!figures) return tile(label, "unknown", ["not measured"], "unknown");
  // The span also has runs from before a rise, so its figures may hide it.
  const rise = reply.regression?.changes.find((each) => each.measure === measure);
  const lately = rise && h("strong", { class: "warn" }, `lately ${words(rise.after)} a run`);
  const coverage = figures.samples < reply.runs && `known for ${count(figures.samples)} of the runs`;
  if (measure === "wait_s" && reply.partial_waits) {
    const lacking = `time in the queue unknown for ${plural(reply.partial_waits, "run")}`;
    return tile(label, `≥ ${words(figures.median)}`, ["median", lacking, coverage]);
  }
  return measure === "kept_bytes"
    ? tile(label, words(figures.mean), ["growth of its process in a mean run", lately, coverage])
    : tile(label, words(figures.median), ["median", `95 % within ${words(figures.p95)}`, lately, coverage]);
}

function extremePanel(
  /** @type {Context} */ { href },
  /** @type {NamePerformance} */ reply,
  /** @type {{ title: string, runs: Schema.ExtremeReply[], measure: Measure, why: Function }} */ {
    title,
    runs,
    measure,
    why,
  },
) {
  const row = (/** @type {Schema.ExtremeReply} */ { uuid, at, value }) =>
    h(
      "li",
      {},
      link(uuid.slice(0, 8), href("tasks", reply.app ?? "-", uuid), { class: "mono", title: uuid }),
      h("span", { class: "row-note" }, shortly(at)),
      h("strong", {}, MEASURES[measure].words(value)),
    );
  const nothing = reply[measure]
    ? noFigure("None", "No run was large enough to measure.")
    : noFigure("Unknown", why(measure));
  return panel(
    { title, flush: runs.length > 0 },
    runs.length ? h("ol", { class: "row-list" }, runs.map(row)) : nothing,
  );
}
