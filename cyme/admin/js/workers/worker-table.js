/* A table of running workers. Each row leads to the worker's screen.

   const table = workerTable(context, label);   table.node   table.setRows(workers)
   workerColumns(context)     the columns of that table
   failedText(worker)         "2 (+ 5 before its start)"
   kindOf(worker)     "supervised", "attached" or "plain" */

import { busyOf } from "./figures.js";
import { h } from "../dom.js";
import { count, duration, figure, millis, NOTHING, plural } from "../format.js";
import { link, stateBadge } from "../parts.js";
import { figureColumn } from "../table/columns.js";
import { shortTable } from "../table/table-short.js";

export function kindOf(/** @type {Schema.RunningWorkerReply} */ worker) {
  if (worker.instance) return "supervised";
  return worker.is_attached ? "attached" : "plain";
}

/** The failures of earlier workers of its name stay apart, because its other figures are its own. */
export function failedText(/** @type {Schema.RunningWorkerReply} */ { instance, failed, failed_earlier: earlier }) {
  if (instance) return NOTHING;
  return count(failed) + (earlier ? ` (+ ${count(earlier)} before its start)` : "");
}

export function workerTable(/** @type {Context} */ context, /** @type {string} */ label) {
  return shortTable({
    label,
    key: (row) => `${row.id || row.node} ${row.broker}`,
    columns: workerColumns(context),
    open: (row) => context.go(context.href("workers", row.node)),
    tone: (row) => (row.problems.length ? "warn" : ""),
  });
}

export function workerColumns(/** @type {Context} */ { href, live }) {
  const address = (/** @type {Schema.RunningWorkerReply} */ row) => href("workers", row.node);
  const busy = (/** @type {Schema.RunningWorkerReply} */ row) =>
    row.slots === null ? NOTHING : `${count(busyOf(live, [row]))} / ${count(row.slots)}`;
  const running = (/** @type {Schema.RunningWorkerReply} */ row) => {
    if (row.state === "gone") return link("What it was running", address(row));
    const number = busyOf(live, [row]);
    // The list names no tasks of an instance. Its screen asks for them.
    if (!row.running.length) return number ? link(plural(number, "task"), address(row)) : NOTHING;
    return row.running.map((task, at) => [at > 0 && ", ", link(task.name, href("tasks", row.app || "-", task.uuid))]);
  };
  const uptime = (/** @type {Schema.RunningWorkerReply} */ row) => {
    if (row.instance) return live.usage(row.instance)?.uptime_s;
    return row.state === "gone" ? null : (Date.now() - millis(row.began_at)) / 1000;
  };
  /** @type {TableColumn<Schema.RunningWorkerReply>[]} */
  const columns = [
    {
      id: "name",
      label: "Name",
      head: true,
      class: "task-name-cell",
      width: "24%",
      value: (row) => row.node,
      render: (row) => link(row.node, address(row)),
    },
    {
      id: "state",
      label: "State",
      class: "state-cell",
      card: "wide",
      width: "16%",
      value: (row) => `${row.state} ${row.problems}`,
      render: (row) => {
        const problems = row.problems.join(" ");
        return [stateBadge(row.state), h("span", { class: "reason", title: problems }, problems)];
      },
    },
    { id: "kind", label: "Kind", width: "8%", value: kindOf },
    { id: "release", label: "Release", class: "broker-cell", width: "10%", value: (row) => row.release || null },
    figureColumn("slots", "Busy", (row) => row, busy, { width: "8%" }),
    {
      id: "running",
      label: "Tasks",
      width: "18%",
      class: "queues-cell",
      value: (row) => [row.state, busy(row), row.running.map((task) => task.uuid)].join(),
      render: running,
    },
    figureColumn("load", "Load", (row) => row.load[0], figure, { hide: "medium", card: "none" }),
    figureColumn("up", "Uptime", uptime, duration, { hide: "medium", card: "none", width: "8%" }),
  ];
  return columns;
}
