/* The runs of one name over time: a chart of their number, and one for each measure.

   const charts = measureCharts();   charts.node   charts.update(reply, whyUnknown(measure))

   A point stands at the end of its step, so that a rise never appears before the release that caused it. */

import { stateOf, toneOf } from "../../apps/release-annotations.js";
import { h, refill, svg } from "../../dom.js";
import { clock, count, duration, millis, shortly } from "../../format.js";
import { panel } from "../../parts.js";
import { MEASURES } from "../../performance/measures.js";
import { seriesChart } from "../../widgets/chart.js";
import { noFigure } from "./no-figure.js";

const HEIGHT = 150;
/** The part of a step that its column fills. */
const COLUMN_PART = 0.72;

/** @type {{ name: string, tone: string, part: keyof Schema.DistributionReply }[]} */
const PERCENTILES = [
  { name: "95th percentile", tone: "info", part: "p95" },
  { name: "Median", tone: "accent", part: "median" },
];
/** @type {{ name: string, tone: string, part: keyof Schema.DistributionReply }[]} */
const MEAN = [{ name: "Mean per run", tone: "accent", part: "mean" }];
const COUNTS = [
  { name: "Runs", tone: "accent" },
  { name: "Failed", tone: "bad" },
];

/** The units of an axis with their sizes, the largest first. */
const TIME_UNITS = Object.entries({ " h": 3600, " min": 60, " s": 1, " ms": 0.001 });
const SIZE_UNITS = Object.entries({ " GB": 1024 ** 3, " MB": 1024 ** 2, " KB": 1024 });

export function measureCharts() {
  const runs = chartPanel("Runs");
  const measures = Object.entries(MEASURES).map(([measure, { label }]) => ({ measure, ...chartPanel(label) }));
  const update = (/** @type {NamePerformance} */ reply, why) => {
    const steps = stepsOf(reply);
    const frame = { stepS: reply.step_s, annotations: reply.releases.map(annotationOf) };
    runs.draw({
      ...frame,
      note: `in steps of ${duration(reply.step_s)}`,
      series: COUNTS,
      overlay: columns,
      words: count,
      points: steps.map(([end, step]) => [end, step?.runs ?? 0, step?.failed ?? 0]),
    });
    for (const { measure, draw, explain } of measures) {
      const note = measure === "wait_s" && reply.partial_waits ? "at least; the queue is missing" : "";
      if (reply[measure]) draw({ ...frame, note, ...linesOf(measure, steps) });
      else explain(why(measure));
    }
  };
  return {
    node: h(
      "div",
      { class: "measure-charts" },
      runs.node,
      measures.map((each) => each.node),
    ),
    update,
  };
}

/** Returns the end of each step of the span with its figures, which a step without runs lacks. */
function stepsOf(/** @type {NamePerformance} */ { steps_since: since, step_s: stepS, steps, step_hours: hours }) {
  const known = new Map(steps.map((step) => [millis(step.at) / 1000, step]));
  const first = millis(since) / 1000;
  // The browser's clock may differ from the branch's, so it does not decide where the span ends.
  const last = Math.max(first + hours * 3600, ...known.keys());
  const starts = Array.from({ length: (last - first) / stepS + 1 }, (_, index) => first + index * stepS);
  return starts.map((at) => /** @type {const} */ ([at + stepS, known.get(at)]));
}

function annotationOf(/** @type {Schema.ReleaseMarkReply} */ release) {
  const { number, at } = release;
  const state = stateOf(release);
  return { at: millis(at) / 1000, label: `#${number}`, text: `Release ${number}: ${state}`, tone: toneOf(release) };
}

function linesOf(measure, steps) {
  const series = measure === "kept_bytes" ? MEAN : PERCENTILES;
  const valuesOf = (step) => series.map(({ part }) => step?.[measure]?.[part] ?? null);
  const most = Math.max(...steps.flatMap(([, step]) => valuesOf(step)));
  const units = measure.endsWith("_s") ? TIME_UNITS : SIZE_UNITS;
  const [unit, scale] = units.find(([, each]) => most > 0.8 * each) ?? units.at(-1);
  return {
    series,
    unit,
    overlay: lines,
    words: (value) => (value === null ? "unknown" : MEASURES[measure].words(value * scale)),
    points: steps.map(([end, step]) => [end, ...valuesOf(step).map((value) => value && value / scale)]),
  };
}

/**
 * @typedef {Omit<ChartOptions, "label">
 *   & { stepS: number, annotations: Annotation[], points: number[][], note?: string }} Drawing
 */

function chartPanel(title) {
  const [body, noteNode] = [h("div"), h("span")];
  let chart = null;
  const draw = (/** @type {Drawing} */ { stepS, annotations, points, series, note = "", ...options }) => {
    const when = (end) => `${shortly(end - stepS)} to ${clock(end).slice(0, 5)}`;
    noteNode.textContent = note;
    refill(body, [stepS, options.unit], () => {
      chart = seriesChart({ label: title, series, height: HEIGHT, when, ...options });
      return chart.node;
    });
    chart.update(points);
    chart.annotate(annotations);
  };
  const explain = (reason) => refill(body, reason, () => noFigure("Unknown", reason));
  return { node: panel({ title, note: noteNode }, body), draw, explain };
}

/** Draws a line for each series. It ends at a step without a figure, and a dot marks a step that stands alone. */
function lines(series, points, x, y) {
  return series.map(({ tone }, nth) => {
    const stretches = [[]];
    points.forEach((point, index) => {
      if (point[nth + 1] === null) stretches.push([]);
      else stretches.at(-1).push([x(index), y(Math.max(0, point[nth + 1]))]);
    });
    const path = (kind, d) => svg("path", { d, class: kind, "data-tone": tone });
    const draw = (stretch) => {
      const line = `M${stretch.join("L")}`;
      if (stretch.length === 1) return path("line alone-step", `${line}h0.01`);
      return [path("area", `${line}V${y(0)}H${stretch[0][0]}Z`), path("line", line)];
    };
    return stretches.filter((each) => each.length > 0).map(draw);
  });
}

/** Draws a column for each step. A later series is a part of the first, and is drawn over it. */
function columns(series, points, x, y) {
  const half = (COLUMN_PART * x(1)) / 2;
  const column = (value, index) => {
    const [left, right] = [Math.max(0, x(index) - half), Math.min(x(points.length - 1), x(index) + half)];
    // One failure among thousands of runs must still show.
    return value > 0 ? `M${left},${y(0)}V${Math.min(y(value), y(0) - 1.5)}H${right}V${y(0)}Z` : "";
  };
  return series.map(({ tone }, nth) => {
    const d = points.map((point, index) => column(point[nth + 1], index)).join("");
    return svg("path", { d, class: "step-columns", "data-tone": tone });
  });
}
