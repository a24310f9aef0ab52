/* All apps, and their workers. */

import { createApp } from "../../apps/app-create.js";
import { fill, h } from "../../dom.js";
import { wordTest } from "../../widgets/filters.js";
import { applicationOf, count, NOTHING } from "../../format.js";
import { guarded, roleRefusal } from "../../instances/instance-actions.js";
import { badge, button, empty, failed, link, screenHead, searchBox, time } from "../../parts.js";
import { deployButton } from "../../apps/release-form.js";
import { createTable } from "../../table/table.js";
import { tally } from "../../table/table-bars.js";
import { workersText } from "../../workers/figures.js";
import { followWorkers } from "../../workers/follow.js";
import { actionsColumn, figureColumn, nameColumn } from "../../table/columns.js";

/** @typedef {{ running: number, all: number, bad: number, queues: number }} Counts */

export async function mount(root, /** @type {Context} */ context) {
  const { live, href, go, query, session } = context;
  if (session.watches) await live.ready;
  if (context.signal.aborted) return undefined;
  /** @type {Map<string, Counts>} */
  const counts = new Map();
  const refusal = roleRefusal(session);
  const create = async () => {
    const name = await createApp(context);
    if (name) go(href("apps", name));
  };
  const queues = (/** @type {Schema.AppReply} */ row) => counts.get(row.name)?.queues ?? 0;
  const workers = (/** @type {Schema.AppReply} */ row) =>
    live.workers.get() ? workersText(live.runningWorkers(row.name)) : NOTHING;
  const canDeploy = (/** @type {Schema.AppReply} */ row) => Boolean(applicationOf(row)) && live.supervises(row.name);
  /** @type {TableColumn<Schema.AppReply>} */
  const instances = {
    id: "running",
    label: "Instances",
    value: (row) => counts.get(row.name)?.running ?? 0,
    first: "down",
    card: "wide",
    class: "running-cell",
    watch: (row) => JSON.stringify(counts.get(row.name) ?? 0),
    render: (row) => renderInstances(counts.get(row.name), () => href("instances", { app: row.name })),
  };
  const table = createTable({
    label: "Apps",
    /** @type {TableColumn<Schema.AppReply>[]} */
    columns: [
      nameColumn((row) => href("apps", row.name)),
      {
        id: "workers",
        label: "Workers",
        value: (row) => live.runningWorkers(row.name).length,
        first: "down",
        card: "wide",
        class: "running-cell",
        watch: workers,
        render: (row) => (live.workers.get() ? link(workers(row), href("workers", { app: row.name })) : "…"),
      },
      ...(live.supervises() ? [instances] : []),
      figureColumn("queues", "Queues", queues, count, {
        render: (row) => link(count(queues(row)), href("queues", { app: row.name })),
      }),
      {
        id: "code",
        label: "Celery application",
        value: (row) => applicationOf(row) ?? (live.supervises(row.name) ? "Cyme's own" : null),
        class: "mono",
        hide: "medium",
        card: "wide",
      },
      {
        id: "broker",
        label: "Broker",
        value: (row) => brokerAddress(row.broker?.url),
        class: "mono broker-cell",
        hide: "medium",
        card: "wide",
      },
      {
        id: "updated",
        label: "Changed",
        value: (row) => row.updated_at,
        first: "down",
        hide: "narrow",
        render: (row) => time(row.updated_at),
      },
      actionsColumn((row) => canDeploy(row) && deployButton(context, row.name, { small: true }), {
        value: canDeploy,
      }),
    ],
    open: (row) => go(href("apps", row.name)),
    empty: () => nothingYet(refusal, create),
  });
  const counter = tally("app");
  const search = searchBox({
    label: "Search apps",
    value: query.get("q") ?? "",
    placeholder: "Name, broker or application",
    run: (text) => {
      context.setQuery({ q: text });
      filter(text);
    },
  });
  const filter = (text) => {
    const words = (/** @type {Schema.AppReply} */ row) =>
      `${row.name} ${applicationOf(row) ?? ""} ${row.broker?.url ?? ""}`;
    table.filter(text ? wordTest(text, words) : null);
    counter.update(table);
  };
  const trouble = h("div", { class: "trouble" });
  const show = () => {
    const error = live.failures.apps;
    fill(trouble, error ? failed(error, () => live.reload()) : null);
    if (!live.apps.loaded) return;
    countUp(counts, live);
    table.setRows(live.apps.all());
    counter.update(table);
  };
  fill(
    root,
    screenHead({
      title: "Apps",
      lead: live.supervises()
        ? "An app is a Celery application with the default settings of its instances."
        : "An app is a Celery application with its workers, queues and schedules.",
      actions: [button("Create app", { kind: "primary", icon: "plus", run: create, ...guarded(session) })],
    }),
    h("div", { class: "toolbar" }, search, counter.node),
    trouble,
    table.node,
  );
  filter(query.get("q") ?? "");
  const unsubscribe = [live.apps.subscribe(show), live.instances.subscribe(show), live.queues.subscribe(show)];
  followWorkers(context, () => table.redraw());
  show();
  if (context.takeQuery("create") && !refusal) void create();
  return () => {
    for (const each of unsubscribe) each();
    table.destroy();
  };
}

function countUp(/** @type {Map<string, Counts>} */ counts, /** @type {Live} */ live) {
  counts.clear();
  const of = (app) => {
    if (!counts.has(app)) counts.set(app, { running: 0, all: 0, bad: 0, queues: 0 });
    return counts.get(app);
  };
  for (const row of live.instances.all()) {
    const mine = of(row.app);
    mine.all += 1;
    if (row.state === "running") mine.running += 1;
    if (["disabled", "backoff", "unresponsive"].includes(row.state)) mine.bad += 1;
  }
  for (const row of live.queues.all()) of(row.app).queues += 1;
}

/** Returns the URL of a broker without its login. */
function brokerAddress(url = "") {
  return url.replace(/\/\/[^/@]*@/, "//");
}

function renderInstances(/** @type {Counts} */ mine, address) {
  if (!mine?.all) return h("span", { class: "quiet-note" }, "none");
  return [
    link(`${count(mine.running)} of ${count(mine.all)} running`, address()),
    mine.bad ? [" ", badge(`${mine.bad} in trouble`, "bad")] : null,
  ];
}

function nothingYet(refusal, create) {
  return empty({
    icon: "apps",
    title: "No app yet",
    body: "An app defines the code, broker and pool of a group of workers. Create one here, or with this command:",
    command: "cyme create app shop",
    actions: refusal ? [] : [button("Create app", { kind: "primary", icon: "plus", run: create })],
  });
}
