/* The last hour of one queue: the messages that waited, and the tasks that ended.

   const node = queueCharts(context, app, name)     it keeps itself current until the screen closes */

import { seriesChart } from "../../widgets/chart.js";
import { h, refill } from "../../dom.js";
import { millis } from "../../format.js";
import { failed, panel } from "../../parts.js";
import { missingPeriods } from "../../tasks/missing-periods.js";
import { perMinute } from "../../tasks/task-rates.js";
import { poll } from "../../widgets/waiting.js";

const MINUTES = 60;
const LOOK_MS = 20_000;

export function queueCharts(/** @type {Context} */ context, app, queue) {
  const { api, signal } = context;
  const depth = seriesChart({
    label: "Messages in the queue",
    height: 130,
    series: [{ name: "In the queue", tone: "warn" }],
  });
  const ended = seriesChart({
    label: "Tasks a minute",
    unit: "/min",
    height: 130,
    series: [
      { name: "Failed", tone: "bad" },
      { name: "Succeeded", tone: "accent" },
    ],
  });
  const trouble = h("div", { class: "trouble" });
  const gaps = missingPeriods(context);
  const look = async () => {
    void gaps.show({ app, since: String(MINUTES * 60) });
    try {
      const { points } = await api.get("/cluster/tasks/series/", { query: { app, queue, hours: 1 }, signal });
      const known = new Map(points.map((point) => [millis(point.at) / 1000, point]));
      const now = Math.floor(Date.now() / 60_000) * 60;
      const minutes = Array.from({ length: MINUTES }, (_, index) => now - (MINUTES - 1 - index) * 60);
      /** @type {Partial<Omit<Schema.ChartPointReply, "at"> & { at: number }>[]} */
      const rows = minutes.map((at) => ({ depth: null, ...known.get(at), at }));
      // The unfinished minute would be drawn as a fall, unless its depth has been measured.
      const finished = rows.slice(0, -1);
      depth.update((rows.at(-1).depth === null ? finished : rows).map((row) => [row.at, row.depth]));
      ended.update(perMinute(points, 1));
      refill(trouble, null, () => null);
    } catch (error) {
      if (!signal.aborted) refill(trouble, error.message, () => failed(error, look));
    }
  };
  poll(signal, LOOK_MS, look);
  return h(
    "div",
    { class: "stack" },
    trouble,
    h(
      "div",
      { class: "columns" },
      panel({ title: "Depth", note: "the last hour, measured once a minute" }, depth.node),
      panel({ title: "Throughput", note: "tasks a minute, the last hour" }, ended.node),
    ),
    gaps.node,
  );
}
