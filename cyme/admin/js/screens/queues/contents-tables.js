/* The tables of a queue's unfinished tasks.

   const table = waitingTable(context, app, cancel)    runningTable(context, app, cancel)
   table.node     table.setTasks(tasks)     table.destroy() */

import { h } from "../../dom.js";
import { duration, millis } from "../../format.js";
import { roleRefusal } from "../../instances/instance-actions.js";
import { badge, button, link, time } from "../../parts.js";
import { actionsColumn } from "../../table/columns.js";
import { createTable } from "../../table/table.js";
import { callLine } from "../../tasks/call-text.js";
import { idColumn } from "../tasks/table.js";

/** @typedef {Schema.QueueTaskReply & { key: string, position: number }} Row */

/** What a task of each stage waits for, and the tone of that. */
const STAGES = {
  reserved: ["a free slot", "info"],
  queued: ["a worker", "idle"],
  limited: ["its limit", "warn"],
  paused: ["the end of its pause", "warn"],
  scheduled: ["its time", "idle"],
};

export function waitingTable(/** @type {Context} */ context, app, cancel) {
  const reason = (/** @type {Row} */ row) =>
    row.is_cancelled
      ? [badge("removed", "warn"), h("span", { class: "reason" }, "A worker discards it when its turn comes.")]
      : badge(STAGES[row.stage][0], STAGES[row.stage][1]);
  return tableOf(context, app, "Waiting tasks", [
    {
      id: "stage",
      label: "Waits for",
      card: "wide",
      render: reason,
      watch: (/** @type {Row} */ row) => `${row.stage} ${row.is_cancelled}`,
    },
    {
      id: "when",
      label: "When",
      card: "wide",
      render: when,
      watch: (/** @type {Row} */ row) => `${row.eta} ${row.sent_at} ${millis(row.eta) > Date.now()}`,
    },
    actionColumn(context, "Cancel", cancel),
  ]);
}

export function runningTable(/** @type {Context} */ context, app, cancel) {
  const worker = (/** @type {Row} */ row) => link(row.worker, context.href("workers", row.worker));
  return tableOf(context, app, "Running tasks", [
    {
      id: "runs",
      label: "Took so far",
      value: (/** @type {Row} */ row) => row.runs_s,
      render: (/** @type {Row} */ row) => duration(row.runs_s),
    },
    { id: "worker", label: "Worker", value: (/** @type {Row} */ row) => row.worker, render: worker, hide: "narrow" },
    actionColumn(context, "End", cancel),
  ]);
}

function when(/** @type {Row} */ row) {
  if (millis(row.eta) > Date.now()) return h("span", {}, "due ", time(row.eta, "until"));
  const since = row.eta ?? row.sent_at;
  return since ? h("span", {}, row.eta ? "due " : "arrived ", time(since)) : h("span", { class: "quiet" }, "not known");
}

function actionColumn(/** @type {Context} */ { session }, label, cancel) {
  // A running task that was cancelled may go on, so it can still be ended.
  const isOffered = (/** @type {Row} */ row) =>
    row.uuid && !roleRefusal(session) && (row.stage === "running" || !row.is_cancelled);
  const render = (/** @type {Row} */ row) =>
    isOffered(row) ? button(label, { small: true, run: () => cancel(row) }) : "";
  return actionsColumn(render, { value: (/** @type {Row} */ row) => String(isOffered(row)) });
}

function tableOf(/** @type {Context} */ { href }, app, label, columns) {
  const name = (/** @type {Row} */ row) => {
    if (!row.uuid) return "A message that Cyme cannot read";
    const words = row.name || row.uuid;
    return [
      // Only a task that a worker has received is sure to have a screen.
      row.worker ? link(words, href("tasks", app, row.uuid), { class: "strong" }) : h("strong", {}, words),
      callLine(row),
    ];
  };
  const first = {
    id: "name",
    label: "Task",
    head: true,
    class: "task-name-cell",
    value: (/** @type {Row} */ row) => row.position,
    render: name,
    watch: (/** @type {Row} */ row) => `${row.name} ${row.worker} ${row.args} ${row.kwargs}`,
  };
  const table = createTable({
    label,
    key: (/** @type {Row} */ row) => row.key,
    // The order is that of the queue.
    columns: [first, { ...idColumn(), card: "none" }, ...columns].map((column) => ({ ...column, sortable: false })),
    sort: { by: "name", down: false },
  });
  const setTasks = (/** @type {Schema.QueueTaskReply[]} */ tasks) => {
    // A message may be in a queue twice, and one that cannot be read has no id.
    const copies = new Map();
    const rows = tasks.map((task, position) => {
      copies.set(task.uuid, (copies.get(task.uuid) ?? 0) + 1);
      return { ...task, position, key: `${task.uuid} ${copies.get(task.uuid)}` };
    });
    table.setRows(rows);
  };
  return { node: table.node, setTasks, destroy: () => table.destroy() };
}
