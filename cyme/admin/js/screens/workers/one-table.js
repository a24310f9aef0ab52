/* All workers in one table that can be sorted, with their totals.

   const table = oneTable(context);   table.node   table.setRows(workers)   table.destroy() */

import { h, write } from "../../dom.js";
import { count, plural } from "../../format.js";
import { panel } from "../../parts.js";
import { figureColumn } from "../../table/columns.js";
import { createTable } from "../../table/table.js";
import { busyOf, slotsOf } from "../../workers/figures.js";
import { failedText, workerColumns } from "../../workers/worker-table.js";

export function oneTable(/** @type {Context} */ context) {
  const { go, href, live, query, setQuery } = context;
  const [name, state, ...others] = workerColumns(context).map(({ width: _, ...column }) => column);
  const changes = { slots: { value: (row) => busyOf(live, [row]) }, running: { width: "18%" } };
  const figures = others.map((column) => ({ ...column, ...changes[column.id] }));
  /** @type {TableColumn<Schema.RunningWorkerReply>[]} */
  const columns = [
    name,
    state,
    { id: "group", label: "Group", value: (row) => row.group || null },
    ...figures,
    figureColumn("taken", "Started", (row) => row.taken, count),
    figureColumn("failed", "Failed", (row) => row, failedText, { value: (row) => (row.instance ? null : row.failed) }),
  ];
  const table = createTable({
    label: "All workers",
    key: (row) => `${row.id || row.node} ${row.broker}`,
    columns,
    sort: { by: query.get("sort") ?? "name", down: query.get("down") === "1" },
    onSort: ({ by, down }) => setQuery({ sort: by, down }),
    open: (row) => go(href("workers", row.node)),
    tone: (row) => (row.problems.length ? "warn" : ""),
  });
  const totals = h("span");
  const setRows = (/** @type {Schema.RunningWorkerReply[]} */ workers) => {
    const running = workers.filter((each) => each.state !== "gone");
    const counted = workers.filter((each) => each.taken !== null);
    const sum = (/** @type {"taken" | "failed"} */ field) => counted.reduce((all, each) => all + each[field], 0);
    const busy = running.length
      ? `${count(busyOf(live, running))} of ${plural(slotsOf(running), "slot")} busy`
      : "No worker runs";
    write(
      totals,
      counted.length
        ? `${busy}, ${plural(sum("taken"), "task")} started, ${count(sum("failed"))} failed while Cyme listened`
        : busy,
    );
    table.setRows(workers);
  };
  const node = panel({ title: "All workers", note: totals, flush: true }, table.node);
  return { node, setRows, destroy: () => table.destroy() };
}
