/* The consumers that the broker counts for a queue, although no instance of its app names the queue.

   await otherConsumers(context, app, name, usage)  -> { instances: rows, nodes: names, unknown: count } */

import { consumersOf } from "../../instances/scaling.js";

export async function otherConsumers(
  /** @type {Context} */ context,
  app,
  name,
  /** @type {Schema.QueueVitalsReply} */ usage,
) {
  const { api, live, signal } = context;
  // Apps on one broker share the queues that have the same name, unless the broker is relayed.
  const rows = usage?.is_relayed ? [] : (live.vitals.get()?.queues ?? []);
  const sharing = rows.filter((row) => row.name === name && row.broker === usage?.broker);
  const apps = [...new Set([app, ...sharing.map((row) => row.app)])];
  const found = await Promise.all(apps.map((each) => consumersOf(context, { app: each, name }).catch(() => [])));
  const own = live.instances.ofApp(app).filter((row) => row.queues.includes(name));
  const instances = found.flat().filter((row) => !own.some((each) => each.name === row.name));
  const missing = (usage?.consumers ?? 0) - [...own, ...instances].filter((row) => row.state !== "stopped").length;
  // This request asks every broker for its workers, so it is sent only if a consumer is unexplained.
  const workers = missing > 0 ? await api.get("/cluster/unmanaged-workers/", { signal }).catch(() => []) : [];
  const nodes = workers.filter((each) => each.apps.includes(app) && each.queues.includes(name)).map(({ node }) => node);
  return { instances, nodes, unknown: Math.max(0, missing - nodes.length) };
}
