/* The table of single tasks, one row each. The branch sorts them.

   const table = taskTable(context, { sort, sorted(sort), hide(name), search(), empty() });   sort: as "-runtime_s"
   showTasks(table, rows, live)     also leaves out the columns that would say nothing */

import { h } from "../../dom.js";
import { ago, duration, millis, moment, NOTHING } from "../../format.js";
import { iconButton, link, time } from "../../parts.js";
import { createTable } from "../../table/table.js";
import { callLine, marked } from "../../tasks/call-text.js";
import { progressView } from "../../tasks/task-progress.js";
import { shownState, taskBadge } from "../../tasks/task-view.js";
import { actionsColumn, figureColumn } from "../../table/columns.js";

const ID_CHARS = 8;
const TONES = { FAILURE: "bad", REJECTED: "bad", LOST: "bad", RETRY: "warn" };
const SORTED = ["at", "runtime_s"];

const workerOf = (/** @type {Schema.SeenTaskReply} */ row) => row.instance ?? nodeOf(row);
const stateOf = (/** @type {Schema.SeenTaskReply} */ row) => shownState(row.state, row.due_at);

/** Returns for how many seconds a task has run, also if it has failed or still runs. */
function runS(/** @type {Schema.SeenTaskReply} */ row) {
  if (row.state !== "STARTED" || !row.started_at) return row.took_s;
  return Math.round(Math.max(0, Date.now() - millis(row.started_at)) / 1000);
}

function outcomeOf(/** @type {Schema.SeenTaskReply} */ row, q) {
  const line = (text, kind) => h("span", { class: `one-line ${kind}`, title: text }, marked(text, q));
  if (stateOf(row) === "SCHEDULED") return h("span", { class: "one-line" }, "due ", time(row.due_at, "until"));
  if (row.exception) return line(row.exception, "task-error");
  if (row.state === "STARTED") return progressView(row);
  return row.result && row.result !== "None" ? line(row.result, "mono") : null;
}

export function taskTable(/** @type {Context} */ { href, go }, { sort, sorted, hide, search, empty }) {
  const address = (/** @type {Schema.SeenTaskReply} */ row) => href("tasks", row.app || "-", row.uuid);
  const workerLink = (node) => (node ? link(node, href("workers", node), { title: node }) : NOTHING);
  const since = (/** @type {Schema.SeenTaskReply} */ row) => ago(millis(row.at) / 1000);
  /** @type {TableColumn<Schema.SeenTaskReply>[]} */
  const columns = [
    { id: "state", label: "State", value: stateOf, render: (row) => taskBadge(stateOf(row)) },
    {
      id: "name",
      label: "Task",
      value: (row) => row.url ?? row.name,
      head: true,
      render: (row) => link(row.url || row.name || row.uuid, address(row), { title: row.url || row.name }),
    },
    {
      id: "arguments",
      label: "Arguments",
      value: (row) => `${row.args} ${row.kwargs} ${search()}`,
      render: (row) => callLine(row, search()),
    },
    {
      id: "outcome",
      label: "Outcome",
      value: (row) =>
        [stateOf(row), row.due_at, row.exception, row.result, row.own_state, row.progress, search()].join(),
      render: (row) => outcomeOf(row, search()),
    },
    { id: "app", label: "App", value: (row) => row.app, hide: "narrow", card: "none" },
    { id: "queue", label: "Queue", value: (row) => row.queue, hide: "medium", card: "none" },
    {
      id: "instance",
      label: "Worker",
      value: workerOf,
      hide: "medium",
      card: "none",
      render: (row) => (row.instance ? link(row.instance, href("instances", row.instance)) : workerLink(nodeOf(row))),
    },
    {
      id: "at",
      label: "Last event",
      value: (row) => row.at,
      watch: since,
      first: "down",
      align: "end",
      render: (row) => h("time", { datetime: row.at, title: moment(millis(row.at) / 1000) }, since(row)),
    },
    figureColumn("runtime_s", "Took", runS, duration, {
      render: (row) => duration(runS(row)) + (row.state === "STARTED" && row.started_at ? " so far" : ""),
    }),
    actionsColumn((row) => row.name && iconButton(`Hide ${row.name}`, "hide", () => hide(row.name)), {
      value: (row) => row.name,
      card: "none",
    }),
  ];
  const table = createTable({
    label: "Recent tasks",
    key: (row) => row.uuid,
    columns: columns.map((column) => ({ ...column, sortable: SORTED.includes(column.id) })),
    sort: { by: sort.replace("-", ""), down: sort.startsWith("-") },
    onSort: ({ by, down }) => sorted(down ? `-${by}` : by),
    open: (row) => go(address(row)),
    tone: (row) => TONES[row.state] ?? "",
    empty,
  });
  table.node.classList.add("task-table");
  return table;
}

export function showTasks(
  /** @type {ReturnType<typeof taskTable>} */ table,
  /** @type {Schema.SeenTaskReply[]} */ rows,
  /** @type {Live} */ live,
) {
  // A column with one value for many rows leaves its room to the arguments and the outcome.
  const isRepeated = (values) => values.length > 1 && new Set(values).size === 1;
  const queues = rows.map((row) => row.queue);
  const workers = rows.map(workerOf);
  const isAbsent = {
    queue: live.queues.size < 2 || !queues.some(Boolean) || isRepeated(queues),
    instance: !workers.some(Boolean) || isRepeated(workers),
    arguments: !rows.some((row) => row.args || row.kwargs),
    outcome: !rows.some((row) => outcomeOf(row, "")),
  };
  table.node.dataset.absent = Object.keys(isAbsent)
    .filter((column) => isAbsent[column])
    .join(" ");
  table.setRows(rows);
  table.retell();
}

/** The beginning of an id, which tells apart the rows of one name. */
export function idColumn() {
  const short = (/** @type {{ uuid: string }} */ { uuid }) =>
    uuid.length > ID_CHARS + 1 ? `${uuid.slice(0, ID_CHARS)}…` : uuid;
  const render = (/** @type {{ uuid: string }} */ row) =>
    h("span", { class: "mono", title: row.uuid, style: { "white-space": "nowrap" } }, short(row));
  return { id: "uuid", label: "Id", value: (/** @type {{ uuid: string }} */ row) => row.uuid, render };
}

/** Returns the node name of a task's worker. Until a worker receives the task, the name is that of its sender. */
function nodeOf(/** @type {Schema.SeenTaskReply} */ row) {
  return row.state === "PENDING" ? null : row.worker;
}
