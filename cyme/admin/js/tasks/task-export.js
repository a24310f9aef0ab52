/* Saves the tasks of a filter as a file.

   await exportTasks(context, query)      asks for the format */

import { plural } from "../format.js";
import { toast } from "../toast.js";
import { openDialog } from "../widgets/dialog.js";
import { download } from "../widgets/download.js";
import { h } from "../dom.js";

const PAGE = 500;
const ROWS_MAX = 50_000;
/** A page that lacks a slow branch is asked for again this many times. */
const REPEATS = 3;
/** A spreadsheet takes a cell that begins like this for a formula. */
const FORMULA = /^\s*[=+@-]/;

export function exportTasks(/** @type {Context} */ { api, signal }, /** @type {Record<string, string>} */ query) {
  const save = (name, type, textOf) => async () => {
    const slow = new Set();
    const { tasks, isCut } = await allTasks(api, query, slow, signal);
    download(name, textOf(tasks), type);
    const exported = `${plural(tasks.length, "task")} exported`;
    if (!isCut && !slow.size) {
      toast(exported);
      return true;
    }
    const why = isCut
      ? "These are the newest. Choose a shorter period for the others."
      : `No answer came in time from ${[...slow].join(", ")}. Export again.`;
    const detail = `The file lacks ${await lacking(api, query, tasks.length, signal)}. ${why}`;
    toast(exported, { kind: "warn", detail, timeoutMs: 0 });
    return true;
  };
  return openDialog({
    title: "Export tasks",
    size: "small",
    body: h("p", {}, "The file has all tasks that match the filters, the newest first."),
    actions: [
      { label: "Cancel" },
      { label: "JSON lines", run: save("tasks.jsonl", "application/jsonl", jsonLines) },
      { label: "CSV", kind: "primary", run: save("tasks.csv", "text/csv", csv) },
    ],
  }).done;
}

async function allTasks(/** @type {Api} */ api, query, /** @type {Set<string>} */ slow, signal) {
  const { tasks, isCut } = await pages(api, query, slow, signal);
  if (!tasks.length) return { tasks, isCut };
  // A task that has changed between two pages has moved to the top of the list.
  const { tasks: later } = await pages(api, { ...query, since: tasks[0].at }, slow, signal);
  const moved = new Set(later.map((task) => task.uuid));
  return { tasks: [...later, ...tasks.filter((task) => !moved.has(task.uuid))], isCut };
}

/** Adds the branches to `slow` that a page lacks although it was asked for again. */
async function pages(/** @type {Api} */ api, query, /** @type {Set<string>} */ slow, signal) {
  /** @type {Schema.SeenTaskReply[]} */
  const tasks = [];
  let cursor = "";
  let repeats = 0;
  while (tasks.length < ROWS_MAX) {
    const page = await api.request("GET", "/cluster/tasks/", { query: { ...query, cursor, limit: PAGE }, signal });
    const missing = page.headers.get("Cyme-Missing-Branches")?.split(", ") ?? [];
    if (missing.some((branch) => !slow.has(branch)) && repeats++ < REPEATS) continue;
    repeats = 0;
    for (const branch of missing) slow.add(branch);
    tasks.push(...page.data);
    cursor = /[?&]cursor=(\d+)/.exec(page.headers.get("Link") ?? "")?.[1];
    if (!cursor) break;
  }
  return { tasks, isCut: Boolean(cursor) };
}

/** A count cannot filter by a group of failures. */
async function lacking(/** @type {Api} */ api, query, /** @type {number} */ listed, signal) {
  const total = query.failure ? null : await api.get("/cluster/tasks/count/", { query, signal }).catch(() => null);
  if (!total || total.count <= listed) return "an unknown number of tasks";
  return `${total.is_exact ? "" : "at least "}${plural(total.count - listed, "task")}`;
}

const jsonLines = (/** @type {object[]} */ rows) => rows.map((row) => `${JSON.stringify(row)}\n`).join("");

/** Excel reads UTF-8 only after a byte order mark. */
function csv(/** @type {Record<string, unknown>[]} */ rows) {
  const names = Object.keys(rows[0] ?? {});
  const records = [names, ...rows.map((row) => names.map((name) => row[name]))];
  return `\uFEFF${records.map((record) => `${record.map(cell).join(",")}\r\n`).join("")}`;
}

function cell(value) {
  if (typeof value !== "string") return value ?? "";
  return `"${FORMULA.test(value) ? "'" : ""}${value.replaceAll('"', '""')}"`;
}
