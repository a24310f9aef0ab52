/* The workers of `cyme watch`, as a table that follows them until the screen is left.

   const workers = watchedWorkers(context, { changed, test });   workers.node
   workers.summary()   workers.tiles(tile)      the Overview's lead, and two of its tiles */

import { h, write } from "../../dom.js";
import { count, duration, figure, NOTHING, plural } from "../../format.js";
import { link, panel, stateBadge } from "../../parts.js";
import { figureColumn } from "../../table/columns.js";
import { shortTable } from "../../table/table-short.js";

/** Each request asks every worker, so a hidden tab sends none. */
const POLL_MS = 5000;

export function watchedWorkers(
  /** @type {Context} */ context,
  {
    changed = () => {},
    test = (/** @type {Schema.UnmanagedWorkerReply} */ _worker) => /** @type {boolean} */ (true),
  } = {},
) {
  const { api, href, live, signal } = context;
  const open = (/** @type {Schema.UnmanagedWorkerReply} */ row) =>
    import("../../workers/celery-details.js").then((its) => its.openWorker(context, row.node));
  const table = shortTable({
    label: "Workers",
    key: (row) => row.node,
    columns: columns(href),
    open,
    tone: (row) => (row.problems.length ? "warn" : ""),
  });
  table.node.hidden = true;
  const none = h("p", { class: "table-none" }, "Looking for workers …");
  const node = panel(
    { title: "Workers", note: "Their platform restarts them, and has their logs.", flush: true },
    table.node,
    none,
  );
  node.classList.add("watched-workers");
  /** @type {Schema.UnmanagedWorkerReply[]} */
  let workers = [];
  const look = async () => {
    // On an error, keep the last list. The shell reports an unreachable branch.
    const path = api.path("cluster", "unmanaged-workers");
    const found = document.hidden ? null : await api.get(path, { signal }).catch(() => null);
    if (signal.aborted) return;
    if (found) {
      workers = found.filter((row) => row.is_watched && row.state !== "gone" && test(row));
      table.setRows(workers);
      table.node.hidden = !workers.length;
      none.hidden = workers.length > 0;
      write(none, "No worker answers. A worker appears here a few seconds after its start.");
      changed();
    }
    setTimeout(() => signal.aborted || look(), POLL_MS);
  };
  void look();
  const sum = (/** @type {NumberField<Schema.UnmanagedWorkerReply>} */ member) =>
    workers.reduce((all, row) => all + (row[member] ?? 0), 0);
  const silent = () => workers.filter((row) => row.state === "silent").length;
  return {
    node,
    summary: () => `Watching ${plural(workers.length, "worker")} and ${plural(live.queues.size, "queue")}.`,
    tiles: (tile) => [
      tile(
        "Workers running",
        href("instances"),
        () => count(workers.length - silent()),
        () => (silent() ? `and ${count(silent())} silent` : "none is silent"),
      ),
      tile(
        "Slots busy",
        href("tasks", { state: "STARTED" }),
        () => `${count(sum("busy"))} of ${count(sum("slots"))}`,
        () => `on ${plural(workers.length, "worker")}`,
      ),
    ],
  };
}

/** @returns {TableColumn<Schema.UnmanagedWorkerReply>[]} */
function columns(href) {
  // The row handles the click. The button lets a keyboard reach it.
  const name = (/** @type {Schema.UnmanagedWorkerReply} */ row) =>
    h("button", { type: "button", class: "button small" }, row.node);
  const failed = (/** @type {Schema.UnmanagedWorkerReply} */ row) =>
    Object.values(row.failures).reduce((sum, each) => sum + each, 0);
  const slots = (/** @type {Schema.UnmanagedWorkerReply} */ row) =>
    row.slots === null ? NOTHING : `${count(row.busy)} / ${row.slots}`;
  const running = (/** @type {Schema.UnmanagedWorkerReply} */ row) =>
    row.running.flatMap((task, at) => [at > 0 && ", ", link(task.name, href("tasks", "-", task.uuid))]);
  const attached = (/** @type {Schema.UnmanagedWorkerReply} */ row) =>
    row.is_attached ? [row.announced_app || "yes", row.announced_release].filter(Boolean).join(", release ") : "no";
  return [
    { id: "name", label: "Name", head: true, value: (row) => row.node, render: name },
    {
      id: "state",
      label: "State",
      class: "state-cell",
      card: "wide",
      value: (row) => `${row.state} ${row.problems}`,
      render: (row) => {
        const problems = row.problems.join(" ");
        return [stateBadge(row.state), h("span", { class: "reason", title: problems }, problems)];
      },
    },
    { id: "attached", label: "Attached", value: attached },
    { id: "queues", label: "Queues", class: "queues-cell", value: (row) => row.queues.join(", ") },
    figureColumn("slots", "Busy", (row) => row, slots),
    {
      id: "running",
      label: "Running",
      class: "queues-cell",
      value: (row) => row.running.map((task) => task.uuid).join(),
      render: (row) => (row.running.length ? running(row) : NOTHING),
    },
    figureColumn("taken", "Begun", (row) => row.taken, count, { hide: "narrow" }),
    figureColumn("failed", "Failed", failed, count),
    figureColumn("load", "Load", (row) => row.load[0] ?? null, figure, { hide: "medium" }),
    figureColumn("up", "Uptime", (row) => row.uptime_s, duration, { hide: "medium" }),
  ];
}
