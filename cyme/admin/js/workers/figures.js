/* Counts running workers and their slots, whoever has started them.

   workersOfQueue(live, { app, name })   those that consume from a queue, also of other apps on its broker
   withAllConsumers(live, usage)         the vitals of a queue, with those workers among its consumers
   workersText(workers)                  "3 workers, 12 slots"; "no worker"
   slotsOf(workers)   busyOf(live, workers)      sums; null if no worker reports the figure */

import { plural } from "../format.js";

export function workersOfQueue(/** @type {Live} */ live, /** @type {Named} */ { app, name }) {
  const usage = live.queueUsage(app, name);
  // Apps on one broker share the queues that have the same name, unless the broker is relayed.
  const sharedBroker = usage?.is_relayed ? null : usage?.broker;
  return live
    .runningWorkers()
    .filter((worker) => worker.queues.includes(name) && (worker.app === app || worker.broker === sharedBroker));
}

/** A broker may not count consumers. The vitals then lack the workers that no branch has started or watches. */
export function withAllConsumers(/** @type {Live} */ live, /** @type {QueueUsage} */ usage) {
  const workers = usage ? workersOfQueue(live, usage) : [];
  const isUncounted = (/** @type {Schema.RunningWorkerReply} */ worker) =>
    !worker.instance && !worker.abilities.includes("commands");
  if (!workers.some(isUncounted)) return usage;
  return { ...usage, consumers: Math.max(usage.consumers, workers.length) };
}

export function workersText(/** @type {Schema.RunningWorkerReply[]} */ workers) {
  if (!workers.length) return "no worker";
  const slots = slotsOf(workers);
  return plural(workers.length, "worker") + (slots === null ? "" : `, ${plural(slots, "slot")}`);
}

export function slotsOf(/** @type {Schema.RunningWorkerReply[]} */ workers) {
  return sum(workers.map((worker) => worker.slots));
}

export function busyOf(/** @type {Live} */ live, /** @type {Schema.RunningWorkerReply[]} */ workers) {
  return sum(workers.map((worker) => worker.busy ?? live.usage(worker.instance)?.busy));
}

function sum(/** @type {number[]} */ figures) {
  const known = figures.filter(Number.isFinite);
  return known.length ? known.reduce((all, each) => all + each) : null;
}
