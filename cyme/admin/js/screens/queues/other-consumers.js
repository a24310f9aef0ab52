/* The instances that consume from a queue, although no instance of its app names it.

   await otherConsumers(context, app, name, usage)  -> the rows of those instances */

import { consumersOf } from "../../instances/scaling.js";

export async function otherConsumers(
  /** @type {Context} */ context,
  app,
  name,
  /** @type {Schema.QueueVitalsReply} */ usage,
) {
  const { live } = context;
  // Apps on one broker share the queues that have the same name, unless the broker is relayed.
  const rows = usage?.is_relayed ? [] : (live.vitals.get()?.queues ?? []);
  const sharing = rows.filter((row) => row.name === name && row.broker === usage?.broker);
  const apps = [...new Set([app, ...sharing.map((row) => row.app)])];
  const found = await Promise.all(apps.map((each) => consumersOf(context, { app: each, name }).catch(() => [])));
  const own = live.instances.ofApp(app).filter((row) => row.queues.includes(name));
  return found.flat().filter((row) => !own.some((each) => each.name === row.name));
}
