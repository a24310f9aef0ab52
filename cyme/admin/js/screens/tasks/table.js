/* The table of single tasks. */

import { h } from "../../dom.js";
import { duration, millis, NOTHING } from "../../format.js";
import { link, time } from "../../parts.js";
import { createTable } from "../../table/table.js";
import { argumentsText } from "../../tasks/task-values.js";
import { shownState, taskBadge } from "../../tasks/task-view.js";
import { figureColumn } from "../../table/columns.js";

const ID_CHARS = 8;
const TONES = { FAILURE: "bad", REJECTED: "bad", LOST: "bad", RETRY: "warn" };

const stateOf = (/** @type {Schema.SeenTaskReply} */ row) => shownState(row.state, row.due_at);

/** Returns for how many seconds a task has run, also if it still does. */
function runS(/** @type {Schema.SeenTaskReply} */ row) {
  if (row.state !== "STARTED" || !row.started_at) return row.runtime_s;
  return Math.max(0, Math.round((Date.now() - millis(row.started_at)) / 1000));
}

const line = (text, kind = "") => (text ? h("span", { class: `reason ${kind}`, title: text }, text) : null);

export function taskTable(/** @type {Context} */ { href, go }, empty) {
  const address = (/** @type {Schema.SeenTaskReply} */ row) => href("tasks", row.app || "-", row.uuid);
  const workerLink = (node) => (node ? link(node, href("workers", node)) : NOTHING);
  return createTable({
    label: "Recent tasks",
    key: (row) => row.uuid,
    /** @type {TableColumn<Schema.SeenTaskReply>[]} */
    columns: [
      {
        id: "at",
        label: "Last event",
        value: (row) => row.at,
        first: "down",
        render: (row) => time(row.at),
      },
      { id: "state", label: "State", value: stateOf, render: (row) => taskBadge(stateOf(row)) },
      {
        id: "name",
        label: "Task",
        value: (row) => row.url ?? row.name,
        head: true,
        class: "task-name-cell",
        render: (row) => [
          link(row.url || row.name || row.uuid, address(row), { class: "strong", title: row.url || row.name }),
          line(argumentsText(row), "mono"),
          line(row.exception),
          line(row.result && row.result !== "None" && `returned ${row.result}`),
        ],
        watch: (row) => `${row.name} ${row.url} ${row.exception} ${row.args} ${row.kwargs} ${row.result}`,
      },
      idColumn(),
      { id: "app", label: "App", value: (row) => row.app, hide: "narrow", card: "none" },
      { id: "queue", label: "Queue", value: (row) => row.queue, hide: "medium", card: "none" },
      {
        id: "instance",
        label: "Worker",
        value: (row) => row.instance ?? nodeOf(row),
        hide: "narrow",
        render: (row) => (row.instance ? link(row.instance, href("instances", row.instance)) : workerLink(nodeOf(row))),
      },
      figureColumn("runtime", "Took", runS, duration, {
        render: (row) => duration(runS(row)) + (row.state === "STARTED" && row.started_at ? " so far" : ""),
      }),
    ],
    sort: { by: "at", down: true },
    open: (row) => go(address(row)),
    tone: (row) => TONES[row.state] ?? "",
    empty,
  });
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
