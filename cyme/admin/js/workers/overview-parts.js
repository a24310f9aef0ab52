/* What the Overview shows of the workers of a watch, or of a cluster without instances.

   const workers = overviewParts(context, tile, changed);   workers.node   workers.tiles   workers.update()
   workers.areThere()   workers.summary()   workers.counted(usage) */

import { busyOf, slotsOf, withAllConsumers, workersText } from "./figures.js";
import { followWorkers } from "./follow.js";
import { groupsPanel } from "./groups.js";
import { count, plural } from "../format.js";

export function overviewParts(/** @type {Context} */ context, tile, changed) {
  const { href, live, session } = context;
  const isWatch = Boolean(session.watches);
  followWorkers(context, changed, { polls: isWatch, withGroups: isWatch });
  const groups = groupsPanel(context);
  const all = () => live.runningWorkers();
  const silent = () => all().filter((worker) => worker.state === "silent").length;
  const tiles = [
    tile(
      "Workers running",
      href("workers"),
      () => count(live.workers.get() && all().length - silent()),
      () => (silent() ? `and ${count(silent())} silent` : "none is silent"),
    ),
    tile(
      "Slots busy",
      href("tasks", { state: "STARTED" }),
      () => (all().length ? `${count(busyOf(live, all()))} of ${count(slotsOf(all()))}` : count(null)),
      () => (all().length ? `on ${plural(all().length, "worker")}` : ""),
    ),
  ];
  const areThere = () => isWatch || all().some((worker) => !worker.instance);
  return {
    node: groups.node,
    tiles,
    areThere,
    counted: (/** @type {QueueUsage} */ usage) => withAllConsumers(live, usage),
    summary: () => {
      const counts = [plural(live.apps.size, "app"), plural(live.queues.size, "queue")];
      if (live.workers.get()) counts.push(workersText(all()));
      return `${isWatch ? "Watching" : `Cluster ${session.cluster}:`} ${counts.join(", ")}.`;
    },
    update: () => {
      groups.node.hidden = !areThere();
      groups.update();
    },
  };
}
