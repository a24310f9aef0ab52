/* Counts the tasks that wait for a limit. They are in no queue, so the vitals leave them out.

   const limited = limitedTasks(context, changed)     asks with each vitals, until the screen closes
   limited.waiting            the number in the cluster
   limited.added(usage)       the vitals of a queue, with its "limited" tasks and the "paused" among them */

export function limitedTasks(/** @type {Context} */ { api, live, signal }, changed) {
  /** @type {Schema.LimitReply[]} */
  let limits = [];
  let isAsking = false;
  const ask = async () => {
    if (isAsking || document.hidden || signal.aborted) return;
    isAsking = true;
    // The Overview's verdict reports a branch or a broker that does not answer.
    const now = await api.get("/cluster/limits/", { signal }).catch(() => []);
    isAsking = false;
    const hasChanged = JSON.stringify(now) !== JSON.stringify(limits);
    limits = now;
    if (hasChanged && !signal.aborted) changed();
  };
  signal.addEventListener("abort", live.vitals.subscribe(ask));
  if (live.vitals.get()) void ask();
  const sum = (/** @type {(limit: Schema.LimitReply) => unknown} */ numberOf) =>
    limits.reduce((total, each) => total + (Number(numberOf(each)) || 0), 0);
  return {
    refresh: ask,
    sum,
    get limits() {
      return limits;
    },
    get waiting() {
      return sum((each) => each.waiting);
    },
    added: (/** @type {Schema.QueueVitalsReply} */ usage) => {
      if (!usage) return usage;
      const limited = sum((each) => each.app === usage.app && each.waiting_by_queue?.[usage.name]);
      return { ...usage, limited, paused: pausedIn(limits, usage) };
    },
  };
}

/** Returns how many tasks of a queue are paused; null if that is not known. */
function pausedIn(/** @type {Schema.LimitReply[]} */ limits, /** @type {QueueUsage} */ usage) {
  let total = 0;
  for (const limit of limits) {
    const here = limit.app === usage.app && limit.waiting_by_queue?.[usage.name];
    if (!here || !limit.paused) continue;
    // A limit counts its paused tasks only for all queues together.
    if (here < limit.waiting && limit.paused < limit.waiting) return null;
    total += Math.min(here, limit.paused);
  }
  return total;
}
