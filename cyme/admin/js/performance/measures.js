/* What is measured of a run, how each figure is written, and why one can be unknown.

   MEASURES.run_s                               { label, words(value) }
   whyUnknown("cpu_s", { app, instance, hasCpu, hasPeak })     a sentence
   usageFacts(task)                             the rows of facts() for one task that has ended */

import { h } from "../dom.js";
import { bytes, duration, figure, NOTHING } from "../format.js";
import { live } from "../live.js";

const GREENLETS = ["gevent", "eventlet"];
const ENDED = ["SUCCESS", "FAILURE"];
/** A factor that is closer to 1 than this is no change. */
const SAME = 0.005;

/** Unlike duration(), it tells apart tasks of a few milliseconds, and those of 10 and 10.9 seconds. */
export function seconds(value) {
  if (value === null || value === 0 || value >= 60) return duration(value);
  const digits = (number) => figure(Number(number.toPrecision(number < 10 ? 2 : 3)));
  return value < 0.9995 ? `${digits(value * 1000)} ms` : `${digits(value)} s`;
}

/** Kept memory is negative if a process has become smaller. */
export function size(value) {
  return value < 0 ? `−${bytes(-value)}` : bytes(value);
}

/** Returns "+12 %" for a small change, and "3.1 ×" from the double on. */
export function factorText(factor) {
  if (factor === null) return NOTHING;
  if (factor >= 2) return `${figure(Number(factor.toPrecision(2)))} ×`;
  if (Math.abs(factor - 1) < SAME) return "0 %";
  return `${factor > 1 ? "+" : "−"}${Math.round(Math.abs(factor - 1) * 100)} %`;
}

/** @type {Record<Measure, { label: string, words: (value: number) => string }>} */
export const MEASURES = {
  run_s: { label: "Took", words: seconds },
  wait_s: { label: "Waiting", words: seconds },
  cpu_s: { label: "CPU time", words: seconds },
  peak_bytes: { label: "Peak memory", words: size },
  kept_bytes: { label: "Memory growth", words: size },
};

/** The history does not record the pool of a run, so the present pools stand for it. */
export function whyUnknown(
  measure,
  /** @type {{ app: string, instance?: string, worker?: string, hasCpu: boolean, hasPeak: boolean }} */
  { app, instance = null, worker = null, hasCpu, hasPeak },
) {
  if (measure === "run_s") return "No event has reported the start of a run.";
  if (measure === "wait_s") return "No event has reported when a run was due.";
  if (hasPeak) return "The first three runs of a task in each process warm it up, and do not count.";
  const isOwn = worker ? Boolean(instance) : app && live.supervises(app);
  const pools = isOwn ? poolsOf(app, instance) : runningPools(app, worker);
  if (hasCpu) {
    return pools.includes("threads")
      ? "The tasks of a pool of threads share their memory."
      : "The worker could not measure the memory of one task. That needs Linux, and the pool prefork or solo.";
  }
  const greenlets = pools.find((pool) => GREENLETS.includes(pool));
  if (greenlets) return `The tasks of a ${greenlets} pool share one thread and their memory.`;
  return isOwn
    ? "The worker did not measure it. It may lack the addition task-usage, or an earlier Cyme wrote this history."
    : "A plain worker does not measure it, and no worker with a gevent or eventlet pool can.";
}

function runningPools(app, node) {
  const workers = live.runningWorkers().filter((each) => (node ? each.node === node : each.app === app));
  return workers.map((each) => each.pool);
}

function poolsOf(app, instance) {
  const inherited = live.apps.get(app)?.pool;
  const workers = live.instances.ofApp(app).filter((row) => !instance || row.name === instance);
  return workers.length ? workers.map((row) => row.pool ?? inherited) : [inherited];
}

export function usageFacts(/** @type {Schema.TaskDetailsReply} */ task) {
  const has = (/** @type {keyof Schema.TaskDetailsReply} */ measure) => typeof task[measure] === "number";
  if (!ENDED.includes(task.state) && !has("cpu_s")) return [];
  const { app, instance, worker } = task;
  const source = { app, instance, worker, hasCpu: has("cpu_s"), hasPeak: has("peak_bytes") };
  const unknown = (measure) => h("span", { class: "quiet" }, `Unknown. ${whyUnknown(measure, source)}`);
  const known = (/** @type {keyof Schema.TaskDetailsReply} */ measure) => [
    MEASURES[measure].label,
    MEASURES[measure].words(task[measure]),
  ];
  if (!has("cpu_s")) return [["CPU time, memory", unknown("cpu_s")]];
  if (!has("peak_bytes")) return [known("cpu_s"), ["Memory", unknown("peak_bytes")]];
  const kept = has("kept_bytes") ? known("kept_bytes") : [MEASURES.kept_bytes.label, unknown("kept_bytes")];
  return [known("cpu_s"), known("peak_bytes"), kept];
}
