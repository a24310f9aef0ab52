/* The periodic tasks that Celery's beat or another timer sends, as far as Cyme knows them.

   const periodic = periodicTasks(context, changed);   periodic.node   periodic.areThere() */

import { h } from "../../dom.js";
import { duration, NOTHING } from "../../format.js";
import { badge, link, panel, time } from "../../parts.js";
import { appColumn, figureColumn } from "../../table/columns.js";
import { shortTable } from "../../table/table-short.js";
import { taskBadge } from "../../tasks/task-view.js";
import { poll } from "../../widgets/waiting.js";

const LOOK_MS = 15_000;

export function periodicTasks(/** @type {Context} */ { api, go, href, signal }, changed) {
  const address = (/** @type {Schema.PeriodicTaskReply} */ { app, name }) => href("tasks", { app, name, hours: "all" });
  const last = (/** @type {Schema.PeriodicTaskReply} */ { app, last: task, is_late: isLate }) => {
    if (!task) return NOTHING;
    const when = link(time(task.at), href("tasks", app, task.uuid));
    return h("span", {}, taskBadge(task.state), " ", when, isLate && [" ", badge("late", "warn")]);
  };
  /** @type {TableColumn<Schema.PeriodicTaskReply>[]} */
  const columns = [
    { id: "name", label: "Task", head: true, value: (row) => row.name, render: (row) => link(row.name, address(row)) },
    appColumn(href),
    { id: "every", label: "About every", value: (row) => duration(row.every_s) },
    {
      id: "source",
      label: "Known from",
      value: (row) => (row.is_declared ? "beat_schedule" : "a guess from its runs"),
    },
    {
      id: "last",
      label: "Last run",
      card: "wide",
      value: (row) => JSON.stringify([row.last, row.is_late]),
      render: last,
    },
    figureColumn("took", "Took", (row) => row.last?.runtime_s, duration),
  ];
  const table = shortTable({
    label: "Periodic tasks of beat",
    key: (row) => `${row.app}/${row.name}`,
    columns,
    open: (row) => go(address(row)),
    tone: (row) => (row.last?.state === "FAILURE" ? "bad" : ""),
  });
  const node = panel(
    { title: "Sent by beat", note: "Or by another timer. Cyme only sees them, and may miss a rare one.", flush: true },
    table.node,
  );
  node.hidden = true;
  poll(signal, LOOK_MS, async () => {
    // The shell's banner reports an unreachable branch.
    const rows = await api.get("/cluster/periodic-tasks/", { signal }).catch(() => null);
    if (!rows) return;
    table.setRows(rows);
    node.hidden = !rows.length;
    changed();
  });
  return { node, areThere: () => !node.hidden };
}
