/* The workflows of the cluster. Each leads to its timeline.

   /admin/workflows/?state=failed&app=shop&q=export&hours=6      /admin/workflows/ID */

import { fill, h, refill, write } from "../dom.js";
import { duration, millis, moment, plural } from "../format.js";
import { button, empty, failed, link, notice, panel, screenHead, searchBox, select, tabs, time } from "../parts.js";
import { figureColumn } from "../table/columns.js";
import { createTable } from "../table/table.js";
import { callLine } from "../tasks/call-text.js";
import { missingPeriods } from "../tasks/missing-periods.js";
import { progressText, taskBadge } from "../tasks/task-view.js";
import { ListPeriod } from "../widgets/hours.js";
import { loaded, poll, waiting } from "../widgets/waiting.js";
import { followWorkers } from "../workers/follow.js";
import { arePlain, attachHint, WHOLE_WORKFLOWS } from "../workers/plain.js";
import { idColumn } from "./tasks/table.js";

const LOOK_MS = 3_000;
const PAGE = 25;
/** A reply may be short, so the screen asks up to this many times to fill a page. */
const REQUESTS_MAX = 4;
const ROWS_MAX = 2_000;
const STATES = [
  ["", "All"],
  ["running", "Running"],
  ["failed", "Failed"],
  ["done", "Done"],
];

export async function mount(root, /** @type {Context} */ context) {
  if (context.params.length) return (await import("./tasks/workflow.js")).mount(root, context);
  const { api, live, signal } = context;
  const head = screenHead({ title: "Workflows", lead: "Chains, groups, chords, and tasks that have sent others." });
  fill(root, head, waiting());
  await loaded(live, "apps");
  if (signal.aborted) return () => {};

  const filters = Object.fromEntries(["q", "state", "app"].map((name) => [name, context.query.get(name) ?? ""]));
  const [trouble, total] = [h("div", { class: "trouble" }), h("span", { role: "status" })];
  const gaps = missingPeriods(context);
  const selects = h("div", { class: "filter-selects" });
  const period = new ListPeriod(
    context,
    () => "all",
    () => (options(), look()),
  );
  let rows = new Map();
  /** @type {Schema.WorkflowListReply} */
  let page = null;
  let showsOlder = false;
  let looking = new AbortController();

  /** A refresh keeps the present rows until it has all of its own. */
  const look = async (cursor = null, isRefresh = false) => {
    looking.abort();
    const own = (looking = new AbortController());
    showsOlder = Boolean(cursor);
    void gaps.show({ app: filters.app, ...period.query() });
    const found = new Map(cursor ? rows : []);
    const wanted = found.size + PAGE;
    try {
      for (let asked = 1, next = cursor; ; asked += 1) {
        const query = { ...filters, ...period.query(), cursor: next };
        const reply = await api.get("/cluster/workflows/", { query, signal: own.signal });
        for (const row of reply.workflows) found.set(row.uuid, row);
        next = reply.cursor;
        const isLast = !next || found.size >= wanted || asked === REQUESTS_MAX;
        if (isLast || !isRefresh) show(found, reply);
        if (isLast) return;
      }
    } catch (error) {
      if (!own.signal.aborted) refill(trouble, error.message, () => failed(error, () => look(cursor)));
    }
  };
  const show = (found, /** @type {Schema.WorkflowListReply} */ reply) => {
    [rows, page] = [found, reply];
    const missing = page.missing_branches.join(", ");
    refill(trouble, missing, () => [
      missing && notice({ kind: "warn", body: `Workflows may be missing, because ${missing} did not answer.` }),
    ]);
    write(total, `${plural(rows.size, "workflow")}${page.cursor ? ` back to ${moment(page.searched_to)}` : ""}`);
    older.hidden = !page.cursor || rows.size >= ROWS_MAX;
    newest.hidden = !showsOlder;
    table.setRows([...rows.values()]);
    table.retell();
  };
  const set = (changes) => {
    Object.assign(filters, changes);
    context.setQuery(changes);
    return look();
  };
  // The older rows would go with the next look.
  const refresh = () => showsOlder || look(null, Boolean(page));

  const table = workflowTable(context, () =>
    nothing(page, Object.values({ ...filters, ...period.query() }).some(Boolean)),
  );
  const hint = h("div");
  followWorkers(context, () => {
    table.redraw();
    refill(hint, arePlain(live), () => arePlain(live) && attachHint(WHOLE_WORKFLOWS));
  });
  const older = button("Look further back", { small: true, run: () => look(page.cursor) });
  const newest = button("Resume updates", {
    icon: "play",
    small: true,
    title: "Follow the newest again",
    run: () => look(),
  });
  older.hidden = newest.hidden = true;
  const apps = new Set([filters.app, ...live.apps.all().map((row) => row.name)].filter(Boolean).sort());
  const options = () =>
    refill(selects, period.address, () => [
      apps.size > 1 &&
        select({ label: "App", options: [["", "All apps"], ...apps], value: filters.app, run: (app) => set({ app }) }),
      period.select(),
    ]);
  options();
  fill(
    root,
    head,
    h(
      "div",
      { class: "toolbar" },
      searchBox({
        label: "Search workflows",
        value: filters.q,
        placeholder: "Argument, name, id or error of a task",
        ms: 250,
        run: (q) => set({ q }),
      }),
      tabs({ label: "State", options: STATES, value: filters.state, run: (state) => set({ state }) }),
      selects,
    ),
    panel(
      { title: "Workflow list", note: total, flush: true, actions: [newest] },
      trouble,
      table.node,
      gaps.node,
      h("div", { class: "list-foot" }, older),
    ),
    hint,
  );
  poll(signal, LOOK_MS, refresh);
  return () => {
    looking.abort();
    table.destroy();
  };
}

function workflowTable(/** @type {Context} */ { href, go, live }, whenEmpty) {
  const address = (/** @type {Schema.ListedWorkflowReply} */ row) => href("workflows", row.uuid);
  const steps = (/** @type {Schema.ListedWorkflowReply} */ row) =>
    `${row.is_exact ? "" : "about "}${progressText(row.progress, arePlain(live, row.app))}`;
  const took = (/** @type {Schema.ListedWorkflowReply} */ row) =>
    ((row.ended_at ? millis(row.ended_at) : Date.now()) - millis(row.began_at)) / 1000;
  const note = (/** @type {Schema.ListedWorkflowReply} */ row) => row.exception ?? row.names.slice(1).join(", ");
  /** @type {TableColumn<Schema.ListedWorkflowReply>[]} */
  const columns = [
    { id: "at", label: "Started", value: (row) => row.began_at, first: "down", render: (row) => time(row.began_at) },
    { id: "state", label: "State", value: (row) => row.state, render: (row) => taskBadge(row.state) },
    {
      id: "name",
      label: "Workflow",
      value: (row) => row.names[0],
      head: true,
      class: "task-name-cell",
      render: (row) => [
        link(row.names[0] ?? "unknown task", address(row), { class: "strong", title: row.names.join(", ") }),
        callLine(row),
        note(row) && h("span", { class: `one-line ${row.exception ? "task-error" : ""}`, title: note(row) }, note(row)),
      ],
      watch: (row) => `${row.names} ${row.exception} ${row.args} ${row.kwargs}`,
    },
    idColumn(),
    { id: "app", label: "App", value: (row) => row.app, hide: "narrow", card: "none" },
    { id: "steps", label: "Tasks", value: (row) => row.progress.total, render: steps, watch: steps, card: "wide" },
    figureColumn("took", "Took", took, duration),
  ];
  return createTable({
    label: "Workflows",
    key: (row) => row.uuid,
    // A sort would cover only the loaded rows.
    columns: columns.map((column) => ({ ...column, sortable: false })),
    sort: { by: "at", down: true },
    open: (row) => go(address(row)),
    tone: (row) => (row.state === "FAILURE" ? "bad" : ""),
    empty: whenEmpty,
  });
}

function nothing(/** @type {Schema.WorkflowListReply} */ page, isFiltered) {
  if (!page) return waiting();
  const since = page.cursor ? `since ${moment(page.searched_to)}` : "in the history";
  if (isFiltered) return empty({ icon: "filter", title: `No workflow matches ${since}`, body: "Remove a filter." });
  return empty({
    icon: "workflows",
    title: `There are no workflows ${since}`,
    body: "A chain, a group or a chord appears here when a worker receives its first task.",
  });
}
