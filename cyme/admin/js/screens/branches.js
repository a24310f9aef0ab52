/* The branches: their state and their actions.

   This screen is the model of the others: a head, a table that follows a store, a bar of filters
   that is kept in the address, actions in dialogs, and an unmount that ends every subscription. */

import { confirm, openDialog } from "../widgets/dialog.js";
import { fill, h, refill } from "../dom.js";
import { bytes, duration, figure, NOTHING, percent, plural } from "../format.js";
import {
  badge,
  button,
  empty,
  failed,
  link,
  liveFacts,
  notice,
  outside,
  panel,
  screenHead,
  searchBox,
  stateBadge,
  time,
} from "../parts.js";
import { createTable } from "../table/table.js";
import { tally } from "../table/table-bars.js";
import { toast } from "../toast.js";
import { figureColumn } from "../table/columns.js";
import { staticTable } from "../table/table-static.js";

export function mount(root, /** @type {Context} */ context) {
  return context.params.length ? mountOne(root, context, context.params[0]) : mountAll(root, context);
}

// --- all ----------------------------------------------------------------------------------------

function mountAll(root, /** @type {Context} */ { api, live, go, href, query, setQuery, session }) {
  const vitals = (/** @type {BranchRow} */ row) => live.vitals.get()?.branches?.[row.id];
  const load = (/** @type {BranchRow} */ row) => vitals(row)?.load ?? row.load;
  const lag = (/** @type {BranchRow} */ row) => vitals(row)?.hub_lag_s ?? row.hub_lag_s;
  const memory = (/** @type {BranchRow} */ row) => vitals(row)?.memory_bytes ?? null;
  const instances = (/** @type {BranchRow} */ row) => vitals(row)?.instances ?? row.instances;
  const table = createTable({
    label: "Branches",
    key: (row) => row.id,
    /** @type {TableColumn<BranchRow>[]} */
    columns: [
      {
        id: "id",
        label: "Branch",
        head: true,
        value: (row) => row.id,
        render: (row) => [
          link(row.id, href("branches", row.id), { class: "strong" }),
          row.id === session.branch && badge("this page", "accent"),
        ],
      },
      { id: "state", label: "State", value: (row) => row.state, watch: stateWatch, render: stateCell },
      figureColumn("instances", "Instances", instances, figure, {
        render: (row) => link(figure(instances(row)), href("instances", { branch: row.id })),
      }),
      figureColumn("load", "Load", load, figure),
      figureColumn("lag", "Lag", lag, String, { hide: "medium", render: (row) => lagCell(lag(row)) }),
      figureColumn("memory", "Own memory", memory, bytes, { hide: "medium" }),
      { id: "version", label: "Version", hide: "narrow", value: (row) => row.version },
      {
        id: "heard",
        label: "Last seen",
        align: "end",
        hide: "narrow",
        value: heardValue,
        render: (row) => (row.id === session.branch ? NOTHING : heardCell(row)),
      },
      {
        id: "page",
        label: "",
        name: "Page of the branch",
        align: "end",
        sortable: false,
        value: (row) => row.url,
        watch: (row) => row.url && row.state,
        render: (row) => hasPage(row, session) && outside("Open page", `${row.url}/admin/`),
      },
    ],
    sort: { by: query.get("by") ?? "id", down: query.get("down") === "1" },
    onSort: ({ by, down }) => setQuery({ by: by === "id" ? "" : by, down }),
    open: (row) => go(href("branches", row.id)),
    tone: (row) => ({ failed: "bad", suspect: "warn" })[row.state] ?? "",
    empty: () =>
      live.failures.branches
        ? failed(live.failures.branches, () => live.reload())
        : empty({ icon: "branches", title: "No branch is known yet" }),
  });
  const many = tally("branch", "branches");
  const search = searchBox({
    label: "Search branches",
    placeholder: "Search by name, state or label",
    value: query.get("q") ?? "",
    run: (text) => {
      setQuery({ q: text });
      narrow(text);
    },
  });
  const narrow = (text) => {
    const wanted = text.toLowerCase();
    table.filter(wanted ? (row) => textOf(row).includes(wanted) : null);
    many.update(table);
  };
  const show = () => {
    table.setRows(live.branches.all());
    many.update(table);
    alone.hidden = live.branches.size > 1 || !live.branches.loaded;
  };
  const alone = notice({
    kind: "info",
    title: "One branch so far",
    body: h(
      "p",
      {},
      "Branches on one machine find each other. Start another with ",
      h("code", {}, "cyme-branch :8001 -i branch2 -D branch2/"),
      ". On another machine, name an existing branch with ",
      h("code", { class: "unbroken" }, "--join"),
      ".",
    ),
  });
  alone.hidden = true;
  root.append(
    screenHead({
      title: "Branches",
      lead: "The machines of the cluster. Each runs one branch, which supervises the workers there.",
      actions: [session.may("operator") && button("Rebalance", { icon: "scale", run: () => rebalance(api) })],
    }),
    h("div", { class: "toolbar" }, search, many.node),
    alone,
    table.node,
    h("p", { class: "footnote" }, "Every branch serves the same page, which shows the whole cluster."),
  );
  if (query.get("q")) narrow(query.get("q"));
  if (live.branches.loaded) show();
  const ends = [live.branches.subscribe(show), live.vitals.subscribe(() => table.redraw())];
  return () => {
    ends.forEach((end) => end());
    table.destroy();
  };
}

/** Whether to link to a branch's page: not for this branch, or for one that is gone. */
const hasPage = (/** @type {BranchRow} */ row, /** @type {Context["session"]} */ session) =>
  row.url && row.id !== session.branch && ["alive", "suspect"].includes(row.state);

/** A live branch sorts as the most recently seen. */
const heardValue = (/** @type {BranchRow} */ row) => (row.state === "alive" ? Number.MAX_SAFE_INTEGER : row.heard_at);

function heardCell(/** @type {BranchRow} */ row) {
  return row.state === "alive" ? "just now" : time(row.heard_at, "ago");
}

const stateWatch = (/** @type {BranchRow} */ row) => `${row.state} ${row.drained} ${row.accused_by}`;

function stateCell(/** @type {BranchRow} */ row) {
  return [
    stateBadge(row.state, row.accused_by ? `No answer to ${row.accused_by}` : ""),
    row.drained && badge("drained", "warn", "The branch accepts no instances"),
  ];
}

function lagCell(lag) {
  if (lag === null || lag === undefined) return NOTHING;
  return h("span", { class: lag > 0.5 ? "bad" : lag > 0.1 ? "warn" : "" }, duration(lag));
}

function textOf(/** @type {BranchRow} */ row) {
  const labels = Object.entries(row.labels ?? {}).map(([name, value]) => `${name}=${value}`);
  return [row.id, row.state, row.version, row.drained ? "drained" : "", ...labels].join(" ").toLowerCase();
}

// --- one ----------------------------------------------------------------------------------------

async function mountOne(root, /** @type {Context} */ { api, live, href, session, setTitle, signal }, id) {
  setTitle(id);
  const container = h("div", { class: "stack" });
  const buttons = h("div", { class: "button-row" });
  root.append(
    screenHead({ title: id, back: { href: href("branches"), label: "Branches" }, actions: [buttons] }),
    container,
  );
  await live.ready;
  if (signal.aborted) return undefined;
  const branch = () => live.branches.get(id);
  const news = h("div", { class: "stack" });
  const details = h("div", { class: "columns" });
  let parts = [];
  const show = () => {
    const row = branch();
    details.hidden = !row;
    if (row && !parts.length) {
      parts = detailsOf(branch, { live, href, session });
      fill(
        details,
        parts.map((part) => part.panel),
      );
    } else if (row) for (const part of parts) part.update();
    const signature = row ? [row.state, row.drained, row.accused_by, row.url] : [live.failures.branches];
    refill(buttons, signature, () => row && actions(row, { api, session, live }));
    refill(news, [...signature, row?.gone, !row?.instances], () => (row ? story(row) : absent(id, { href, live })));
  };
  fill(container, news, details);
  show();
  const ends = [live.branches.subscribe(show), live.vitals.subscribe(show)];
  return () => ends.forEach((end) => end());
}

function absent(id, /** @type {Context} */ { href, live }) {
  const error = live.failures.branches;
  return error
    ? failed(error, () => live.reload())
    : empty({
        icon: "branches",
        title: `There is no branch ${id}`,
        body: "It was deleted, or the name is wrong.",
        actions: [link("All branches", href("branches"), { class: "button" })],
      });
}

function actions(/** @type {BranchRow} */ branch, /** @type {Context} */ { api, session, live }) {
  if (!session.may("operator")) return [];
  if (isAbsent(branch)) {
    return [
      button("Delete", { icon: "trash", kind: "danger", run: () => remove(live.branches.get(branch.id), api, live) }),
    ];
  }
  return [
    hasPage(branch, session) && outside("Open its page", `${branch.url}/admin/`, { class: "button" }),
    branch.drained
      ? button("Undrain", { icon: "drain", run: () => undrain(live.branches.get(branch.id), api, live) })
      : button("Drain", { icon: "drain", run: () => drain(live.branches.get(branch.id), api, live) }),
  ];
}

const isAbsent = (/** @type {BranchRow} */ branch) => ["failed", "left"].includes(branch.state);

function story(/** @type {BranchRow} */ branch) {
  if (branch.gone && !branch.instances)
    return notice({
      title: "This branch is gone",
      body: "No instance is left on it. Unless it returns, the cluster forgets it after three days.",
    });
  if (branch.state === "failed") {
    return notice({
      kind: "error",
      title: "This branch has failed",
      body:
        "The branch does not answer. Other branches take over its instances, except those that are " +
        "pinned. The instances return when the branch does. Check the machine and the branch's log. " +
        "If the machine is gone for good, delete the branch.",
    });
  }
  if (branch.state === "suspect") {
    return notice({
      kind: "warn",
      title: "This branch is silent",
      body:
        `The branch does not answer ${branch.accused_by || "other branches"}. ` +
        "It is marked as failed unless it answers within a few seconds.",
    });
  }
  if (branch.gone)
    return notice({ title: "This branch was stopped", body: "Other branches take over its unpinned instances." });
  if (branch.state === "left")
    return notice({ title: "This branch was stopped", body: "Its workers keep running until it starts again." });
  if (branch.drained)
    return notice({
      kind: "warn",
      title: "This branch is drained",
      body: "Its instances move to other branches, and it accepts no new ones. Undrain it when the machine is ready.",
    });
  return null;
}

/** Returns the two panels of facts, each with its update function. */
function detailsOf(/** @type {() => BranchRow} */ row, /** @type {Context} */ { live, href, session }) {
  const vitals = () => live.vitals.get()?.branches?.[row().id];
  const instances = () => vitals()?.instances ?? row().instances;
  const lag = () => vitals()?.hub_lag_s ?? row().hub_lag_s;
  const doing = liveFacts([
    ["State", () => stateCell(row()), () => stateWatch(row())],
    ["Since", () => time(row().since, "ago"), () => row().since],
    ["Load", () => figure(vitals()?.load ?? row().load)],
    ["Event loop lag", () => lagCell(lag()), () => duration(lag())],
    ["Own memory", () => bytes(vitals()?.memory_bytes)],
    ["Memory of its workers", () => bytes(vitals() ? workersMemory(live, row().id) : null)],
    ["Instances", () => link(plural(instances(), "instance"), href("instances", { branch: row().id })), instances],
    [
      "Capacity",
      () =>
        row().capacity
          ? `${plural(row().capacity, "instance")}, ${percent(instances() / row().capacity)} used`
          : NOTHING,
    ],
    ["Events", () => link("Events of this branch", href("events", { branch: row().id })), () => ""],
  ]);
  const being = liveFacts([
    ["Version", () => row().version],
    ["URL", () => quoted(row().url), () => row().url],
    ["Address in the cluster", () => quoted(row().address), () => row().address],
    ["Log file", () => (row().logfile ? quoted(row().logfile) : "standard error"), () => row().logfile],
    ["Log level", () => row().loglevel],
    ["Supervision interval", () => duration(row().sup_interval)],
    ["Labels", () => labelsOf(row()), () => JSON.stringify(row().labels)],
    ["Started", () => plural(row().boot, "time")],
    ["This page", () => (row().id === session.branch ? "served by this branch" : "served by another branch")],
  ]);
  return [
    { panel: panel({ title: "Status" }, doing.node), update: doing.update },
    { panel: panel({ title: "Configuration" }, being.node), update: being.update },
  ];
}

function workersMemory(/** @type {Live} */ live, id) {
  const all = live.instances.all().filter((each) => each.branch === id && each.pids.length);
  const known = all
    .map((each) => live.usage(each.name)?.used_bytes)
    .filter((each) => each !== null && each !== undefined);
  return all.length && !known.length ? null : known.reduce((sum, each) => sum + each, 0);
}

function quoted(text) {
  return text ? h("code", {}, text) : NOTHING;
}

function labelsOf(/** @type {BranchRow} */ branch) {
  const labels = Object.entries(branch.labels ?? {});
  return labels.length ? labels.map(([name, value]) => h("code", { class: "label" }, `${name}=${value}`)) : NOTHING;
}

// --- actions --------------------------------------------------------------------------------------

const MOVE_ORDER = "Each new worker starts before the old one stops, unless the restart order is stop-first.";

async function drain(/** @type {BranchRow} */ branch, /** @type {Api} */ api, /** @type {Live} */ live) {
  const path = api.path("branches", branch.id, "drain");
  const planned = await api.put(path, { query: { dry_run: "true" } });
  const staying = planned.filter((move) => !move.target).length;
  const moving = planned.length - staying;
  const sure = await confirm({
    title: `Drain ${branch.id}?`,
    size: "large",
    body: h(
      "div",
      { class: "form" },
      moving
        ? h(
            "p",
            {},
            `${plural(moving, "instance")} ${moving === 1 ? "moves" : "move"} to other branches. ${MOVE_ORDER}`,
          )
        : null,
      staying
        ? h(
            "p",
            {},
            `${plural(staying, "instance")} cannot move and ${staying === 1 ? "stays" : "stay"} for now. ` +
              "The table gives the reason.",
          )
        : null,
      planned.length ? moveTable(planned) : null,
      h("p", {}, "The branch accepts no new instances until you undrain it."),
    ),
    action: "Drain",
  });
  if (!sure) return;
  const moves = await api.put(path);
  live.branches.put({ ...branch, drained: true });
  reportMoves(moves, `${branch.id} drains`);
}

async function remove(/** @type {BranchRow} */ branch, /** @type {Api} */ api, /** @type {Live} */ live) {
  const sure = await confirm({
    title: `Delete ${branch.id}?`,
    body: h(
      "div",
      {},
      h(
        "p",
        {},
        `Delete a branch only if its machine is gone for good. Other branches keep its instances ` +
          "from now on. Pinned instances wait until you move them.",
      ),
      h("p", {}, "If the branch does come back, it joins as a new branch, and its old workers end."),
    ),
    action: "Delete",
    danger: true,
  });
  if (!sure) return;
  const moves = await api.delete(api.path("branches", branch.id));
  live.branches.drop(branch.id);
  reportMoves(moves, `${branch.id} is deleted`);
}

async function undrain(/** @type {BranchRow} */ branch, /** @type {Api} */ api, /** @type {Live} */ live) {
  await api.put(api.path("branches", branch.id, "undrain"));
  live.branches.put({ ...branch, drained: false });
  toast(`${branch.id} accepts instances again`, {
    detail: "Instances that moved away stay there. Rebalance spreads them again.",
  });
}

async function rebalance(/** @type {Api} */ api) {
  const moves = await api.put("/cluster/rebalance/", { query: { dry_run: "true" } });
  if (!moves.some((move) => move.target)) {
    toast("The branches are about equally full", { kind: "info", detail: "No instance needs to move." });
    return;
  }
  openDialog({
    title: "Rebalance the cluster",
    body: [h("p", { class: "lead" }, `These instances would move. ${MOVE_ORDER}`), moveTable(moves)],
    size: "large",
    actions: [
      { label: "Cancel" },
      {
        label: `Move ${plural(moves.filter((move) => move.target).length, "instance")}`,
        kind: "primary",
        run: async () => reportMoves(await api.put("/cluster/rebalance/"), "Rebalancing"),
      },
    ],
  });
}

function moveTable(/** @type {Schema.MoveReply[]} */ moves) {
  const hasReasons = moves.some((move) => move.reason);
  const rows = moves.map((move) => [
    move.instance,
    h("td", {}, move.source),
    h("td", {}, move.target ?? "stays"),
    hasReasons && h("td", {}, move.reason),
  ]);
  const table = staticTable("plain-table", ["Instance", "From", "To", ...(hasReasons ? ["Reason"] : [])], rows);
  return h("div", { class: "scroll-box", tabindex: "0", role: "region", aria: { label: "Moves" } }, table);
}

function reportMoves(/** @type {Schema.MoveReply[]} */ moves, what) {
  const staying = moves.filter((move) => !move.target);
  const moving = moves.length - staying.length;
  if (!staying.length) {
    toast(what, {
      detail: moving
        ? `${plural(moving, "instance")} ${moving === 1 ? "moves" : "move"}.`
        : "No instance needs to move.",
    });
    return;
  }
  openDialog({
    title: what,
    size: "large",
    body: [h("p", {}, `${plural(moving, "instance")} will move, and ${staying.length} cannot.`), moveTable(moves)],
    actions: [{ label: "Close", kind: "primary" }],
  });
}
