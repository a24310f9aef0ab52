/* The Overview: findings, throughput, instances, queues and the latest events. */

import { seriesChart, shareBar } from "../widgets/chart.js";
import { debounce, fill, h, icon, refill, write } from "../dom.js";
import { eventRow } from "../widgets/event-row.js";
import {
  allWaiting,
  bytes,
  count,
  duration,
  figure,
  millis,
  oldestWait,
  percent,
  plural,
  queueRate,
  waitingText,
} from "../format.js";
import { limitedTasks } from "../apps/limited-tasks.js";
import { link, meter, notice, panel, pausedBadge, screenHead, toneOf } from "../parts.js";
import { releaseAnnotations } from "../apps/release-annotations.js";
import { missingCounts } from "../tasks/missing-periods.js";
import { periodOf, periodSelect } from "../widgets/periods.js";
import { shortTable } from "../table/table-short.js";
import { verdictPanel } from "../diagnosis/verdict.js";
import { figureColumn } from "../table/columns.js";

const QUEUES_SHOWN = 8;
const EVENTS_SHOWN = 8;
const REGRESSIONS_SHOWN = 5;
const REGRESSIONS_MS = 60_000;
const REVIEW_DELAY_MS = 2000;
/** The vitals count the tasks of this many seconds. */
const COUNTED_S = 600;
/** So the guide does not come back when the counts fall to zero. */
const NEW_FOR_MS = COUNTED_S * 1000;
const STATES = [
  "running",
  "starting",
  "pending",
  "stopping",
  "unresponsive",
  "backoff",
  "unknown",
  "disabled",
  "stopped",
];

const ALL_APPS = "needs a token for all apps";

export async function mount(root, /** @type {Context} */ context) {
  const { live, signal } = context;
  const lead = h("p", { class: "lead" });
  const container = h("div", { class: "stack" });
  const head = screenHead({ title: "Overview", actions: [periodSelect(context)] });
  head.querySelector(".screen-title").append(lead);
  root.append(head, container);
  const period = periodOf(context.query);
  if (period) return (await import("./overview-past.js")).showPast(context, period, lead, container);
  await live.ready;
  // The stream tells all about instances. Other workers take more code, and a survey.
  const hasOthers = context.session.watches || live.instances.size === 0;
  const others = hasOthers ? await import("../workers/overview-parts.js") : null;
  if (signal.aborted) return undefined;
  const workers = others?.overviewParts(context, tile, () => update());
  const verdict = verdictPanel(context);
  const limited = limitedTasks(context, () => update());
  const parts = [
    steps(context),
    verdict,
    silent(context),
    tiles(context, limited, workers),
    throughput(context),
    states(context),
    queues(context, (row) => limited.added(workers?.counted(row) ?? row)),
    events(context),
  ];
  const [guide, alerting, missing, figures, chart, bar, deepest, latest] = parts;
  fill(
    container,
    alerting.node,
    guide.node,
    reviewLine(context),
    regressions(context),
    missing.node,
    figures.node,
    missingCounts(context, COUNTED_S),
    workers?.node,
    chart.node,
    h("div", { class: "columns" }, h("div", { class: "stack" }, bar.node, deepest.node), latest.node),
  );
  const update = () => {
    for (const part of parts) part.update();
    workers?.update();
    bar.node.hidden = Boolean(workers?.areThere()) && live.instances.size === 0;
    write(lead, workers?.areThere() ? workers.summary() : summary(context));
  };
  update();
  const ends = [live.vitals, live.instances, live.apps, live.queues, live.branches, live.events].map((store) =>
    store.subscribe(update),
  );
  return () => {
    ends.forEach((end) => end());
    verdict.destroy();
  };
}

function summary(/** @type {Context} */ { live, session }) {
  if (session.watches && !live.supervises()) return `Watching ${plural(live.apps.size, "app")}.`;
  const alive = live.branches.all().filter((branch) => branch.state === "alive").length;
  const counts = [
    `${plural(alive, "branch", "branches")} alive`,
    plural(live.apps.size, "app"),
    plural(live.instances.size, "instance"),
    plural(live.queues.size, "queue"),
  ];
  return `Cluster ${session.cluster}: ${counts.join(", ")}.`;
}

/** Only a new cluster loads the guide. */
function steps(/** @type {Context} */ context) {
  const { live } = context;
  const node = h("div", { hidden: true });
  let guide = null;
  const update = async () => {
    const isNew = () => !context.session.watches && live.apps.loaded && live.instances.loaded && !isAtWork(live);
    if (isNew()) {
      guide ??= import("../diagnosis/first-steps.js").then(({ firstSteps }) => firstSteps(context, node));
      (await guide).update();
    }
    node.hidden = !isNew();
  };
  return { node, update };
}

/** Returns whether the cluster is past its first steps: it has other workers, a task, or an old instance. */
function isAtWork(/** @type {Live} */ live) {
  const { succeeded = 0, failed = 0 } = live.vitals.get()?.tasks ?? {};
  const isOld = (/** @type {Schema.InstanceReply} */ row) => Date.now() - Date.parse(row.created_at) > NEW_FOR_MS;
  if (live.runningWorkers().some((row) => !row.instance)) return true;
  return live.instances.size > 0 && (succeeded + failed > 0 || live.instances.all().some(isOld));
}

/** Names the branches that sent no figures, because the sums below leave them out. */
function silent(/** @type {Context} */ { live }) {
  const node = h("div", { role: "status" });
  return {
    node,
    update: () => {
      const names = live.vitals.get()?.missing ?? [];
      node.hidden = names.length === 0;
      refill(
        node,
        names,
        () =>
          names.length > 0 &&
          notice({
            kind: "warn",
            title: `No figures came from ${names.join(", ")}`,
            body:
              "The figures below leave out the tasks of their workers, and may leave out some queues. " +
              "The other branches keep working.",
          }),
      );
    },
  };
}

/** One line that leads to the review, if that has items. It is asked once, because it asks the workers. */
function reviewLine(/** @type {Context} */ { api, href, signal }) {
  const node = h("p", { class: "quiet", hidden: true });
  const show = (/** @type {Schema.ReviewReply} */ { open }) => {
    node.hidden = open.length === 0;
    fill(node, link(`The review names ${plural(open.length, "mistake")}`, href("review")), " that may do harm later.");
  };
  // The verdict comes first, and reports a branch that does not answer.
  const ask = () => api.get("/cluster/review/", { signal }).then(show, () => undefined);
  const timer = setTimeout(ask, REVIEW_DELAY_MS);
  signal.addEventListener("abort", () => clearTimeout(timer));
  return node;
}

/** Shows what the present releases have made slower or larger. Only then is its code loaded. */
function regressions(/** @type {Context} */ { api, href, live, signal }) {
  const node = h("div", { class: "stack" });
  const ask = debounce(async () => {
    if (document.hidden) return;
    try {
      const found = (await api.get("/cluster/performance/regressions/", { signal })).regressions;
      const view = found.length ? await import("../performance/regressions.js") : null;
      const actions = [link("All changes", href("performance", { by: "change" }))];
      refill(node, found, () => view?.regressionPanel(found, { shownMax: REGRESSIONS_SHOWN, actions }));
    } catch {
      // The verdict reports a branch that does not answer.
    }
  }, 200);
  const timer = setInterval(ask, REGRESSIONS_MS);
  const end = live.events.subscribe((fresh) => fresh.some(({ kind }) => kind.startsWith("release.")) && ask());
  signal.addEventListener("abort", () => (clearInterval(timer), end()));
  ask();
  return node;
}

// --- figures ------------------------------------------------------------------------------------

function tiles(/** @type {Context} */ context, /** @type {ReturnType<typeof limitedTasks>} */ limited, workers) {
  const { live, href } = context;
  const tasks = () => live.vitals.get()?.tasks;
  const running = () => live.instances.all().filter((row) => row.state === "running").length;
  // Apps that share a queue each have a row of it.
  const placeOf = (/** @type {Schema.QueueVitalsReply} */ row) => [row.broker, row.name, row.is_relayed && row.app];
  const queued = () => {
    const rows = (live.vitals.get()?.queues ?? []).filter((row) => row.waiting !== null);
    return [...new Map(rows.map((row) => [String(placeOf(row)), row.waiting])).values()];
  };
  const atLeast = () => (live.vitals.get()?.queues.some((row) => row.depth_doubt || row.error) ? "≥ " : "");
  const usage = () => Object.values(live.vitals.get()?.instances ?? {});
  const memory = () => usage().reduce((sum, each) => sum + (each.used_bytes ?? 0), 0);
  const cpu = () => usage().reduce((sum, each) => sum + (each.cpu ?? 0), 0);
  const failing = () => {
    const all = tasks();
    const done = (all?.succeeded ?? 0) + (all?.failed ?? 0);
    return done ? all.failed / done : null;
  };
  const made = [
    tile(
      "Tasks a second",
      href("tasks"),
      () => figure(tasks()?.rate),
      () => (tasks() === null ? ALL_APPS : `${count(tasks()?.succeeded)} done in ${countedText(tasks())}`),
    ),
    tile(
      "Failures",
      href("failures"),
      () => (failing() === null ? "–" : percent(failing())),
      () => (tasks() === null ? ALL_APPS : `${count(tasks()?.failed)} failed, ${count(tasks()?.retried)} retried`),
      () => (failing() > 0.05 ? "bad" : ""),
    ),
    tile(
      "Instances running",
      href("instances"),
      () => `${count(running())} of ${count(live.instances.size)}`,
      () => `on ${plural(new Set(live.instances.all().map((row) => row.branch)).size, "branch", "branches")}`,
    ),
    tile(
      "Tasks waiting",
      href("queues"),
      () => atLeast() + count(queued().reduce((sum, each) => sum + each, limited.waiting)),
      () =>
        limited.waiting
          ? `${count(limited.waiting)} of them for a limit${limited.sum((each) => each.paused) ? " or a pause" : ""}`
          : `in ${plural(queued().filter(Boolean).length || queued().length, "queue")}`,
    ),
    tile(
      "Worker memory",
      href("instances", { sort: "memory", down: 1 }),
      () => bytes(memory()),
      () => `CPU ${percent(cpu())}`,
    ),
  ];
  const [rate, failures, instances, waiting, resources] = made;
  const node = h("ul", { class: "tiles", aria: { label: "Figures" } });
  const update = () => {
    const ofWorkers = workers?.areThere() ? workers.tiles : [];
    const hasInstances = live.instances.size > 0 || !ofWorkers.length;
    const shown = [rate, failures, hasInstances && instances, ...ofWorkers, waiting, hasInstances && resources].filter(
      Boolean,
    );
    refill(node, [ofWorkers.length, hasInstances], () => shown.map((each) => each.node));
    for (const each of shown) each.update();
  };
  return { node, update };
}

/** The totals begin anew when a branch starts. */
function countedText(/** @type {Schema.TaskTotalsReply} */ tasks) {
  return tasks?.counted_s && tasks.counted_s < COUNTED_S ? duration(tasks.counted_s) : "10 minutes";
}

function tile(name, address, value, note, tone = () => "") {
  const figureNode = h("span", { class: "tile-value" });
  const noteNode = h("span", { class: "tile-note" });
  const node = h(
    "li",
    {},
    h("a", { class: "tile", href: address }, h("span", { class: "tile-name" }, name), figureNode, noteNode),
  );
  return {
    node,
    update: () => {
      write(figureNode, value());
      write(noteNode, note());
      figureNode.className = `tile-value ${tone()}`;
    },
  };
}

function throughput(/** @type {Context} */ context) {
  const { live } = context;
  const chart = seriesChart({
    label: "Tasks a second in the last ten minutes",
    unit: "/s",
    height: 190,
    series: [
      { name: "Failed", tone: "bad" },
      { name: "Succeeded", tone: "accent" },
    ],
  });
  const none = h("p", { class: "chart-none" });
  const actions = [link("Slowest and largest tasks", context.href("performance"))];
  const node = panel({ title: "Throughput", note: "tasks a second, the last ten minutes", actions }, chart.node, none);
  let annotated = null;
  const annotate = async () => {
    const latest = live.events.all().find((event) => event.kind.startsWith("release."))?.id;
    if (latest === annotated) return;
    annotated = latest;
    chart.annotate(await releaseAnnotations(context, { since: COUNTED_S }));
  };
  return {
    node,
    update: () => {
      void annotate();
      const { tasks, as_of } = live.vitals.get() ?? {};
      const step = tasks?.series.length > 1 ? tasks.series[1][0] - tasks.series[0][0] : 10;
      const hasTasks = ([, succeeded, failed]) => succeeded + failed > 0;
      // An unfinished span would be drawn as a fall, so it is left out unless it has the first tasks.
      const finished = (tasks?.series ?? []).filter(([at]) => (at + step) * 1000 <= millis(as_of));
      const series = finished.some(hasTasks) ? finished : (tasks?.series ?? []);
      chart.update(series.map(([at, succeeded, failed]) => [at, failed / step, succeeded / step]));
      const isQuiet = !series.some(hasTasks);
      const quiet = `No task has ended in the last ${countedText(tasks)}.`;
      write(none, tasks === null ? `This chart ${ALL_APPS}. Tasks has that of your app.` : quiet);
      none.hidden = !isQuiet;
      chart.node.hidden = isQuiet;
    },
  };
}

function states(/** @type {Context} */ { live, href }) {
  const bar = shareBar({ label: "Instances by state" });
  const none = h("p", { class: "quiet" }, "There are no instances yet.");
  const node = panel(
    { title: "Instances by state", actions: [link("All instances", href("instances"))] },
    bar.node,
    none,
  );
  return {
    node,
    update: () => {
      const counts = {};
      for (const row of live.instances.all()) counts[row.state] = (counts[row.state] ?? 0) + 1;
      bar.update(
        STATES.filter((state) => counts[state]).map((state) => ({
          name: state,
          value: counts[state],
          tone: toneOf(state),
          href: href("instances", { state }),
        })),
      );
      none.hidden = live.instances.size > 0;
      bar.node.hidden = live.instances.size === 0;
    },
  };
}

// --- queues and events --------------------------------------------------------------------------

function queues(/** @type {Context} */ { live, href, go }, /** @type {(row: QueueUsage) => QueueUsage} */ completed) {
  let deepest = 1;
  const isUnserved = (/** @type {QueueUsage} */ row) => row.consumers === 0 && row.depth > 0 && !live.isPaused(row);
  const table = shortTable({
    label: "Deepest queues",
    key: (row) => `${row.app}/${row.name}`,
    /** @type {TableColumn<QueueUsage>[]} */
    columns: [
      {
        id: "name",
        label: "Queue",
        head: true,
        value: (row) => row.name,
        render: (row) => [
          link(row.name, href("queues", row.app, row.name), { class: "strong" }),
          h("span", { class: "quiet of-app" }, row.app),
        ],
      },
      figureColumn("depth", "Waiting", (row) => row, waitingText),
      {
        id: "bar",
        label: "",
        name: "Depth as a bar",
        hide: "medium",
        card: "none",
        width: "16%",
        value: (row) => `${allWaiting(row)}/${deepest}`,
        render: (row) => meterOf(row, deepest),
      },
      figureColumn("oldest", "Oldest", (row) => row, oldestWait, { hide: "medium" }),
      figureColumn(
        "in",
        "In",
        (row) => row,
        (row) => queueRate(row, "in"),
        { value: (row) => row.in_rate },
      ),
      figureColumn(
        "out",
        "Out",
        (row) => row,
        (row) => queueRate(row, "out"),
        { value: (row) => row.out_rate },
      ),
      {
        id: "consumers",
        label: "Consumers",
        align: "end",
        value: (row) => `${row.consumers} ${isUnserved(row)} ${live.isPaused(row)}`,
        render: (row) =>
          pausedBadge(live, row) || h("span", { class: isUnserved(row) ? "bad" : "" }, count(row.consumers)),
      },
    ],
    open: (row) => go(href("queues", row.app, row.name)),
    tone: (row) => (row.error || live.isPaused(row) ? "warn" : isUnserved(row) ? "bad" : ""),
  });
  const none = h("p", { class: "table-none" });
  const node = panel(
    { title: "Deepest queues", flush: true, actions: [link("All queues", href("queues"))] },
    table.node,
    none,
  );
  return {
    node,
    update: () => {
      const rows = (live.vitals.get()?.queues ?? [])
        .map(completed)
        .sort((a, b) => (allWaiting(b) ?? -1) - (allWaiting(a) ?? -1))
        .slice(0, QUEUES_SHOWN);
      deepest = Math.max(1, ...rows.map((row) => allWaiting(row) ?? 0));
      table.setRows(rows);
      table.node.hidden = !rows.length;
      none.hidden = rows.length > 0;
      write(
        none,
        live.queues.size ? "The first figures of the queues arrive in a few seconds." : "There are no queues yet.",
      );
    },
  };
}

function meterOf(/** @type {QueueUsage} */ row, most) {
  const bar = meter(
    allWaiting(row),
    most,
    `${allWaiting(row) ?? "An unknown number of"} tasks wait in ${row.name}`,
  ).node;
  delete bar.dataset.tone;
  return bar;
}

function events(/** @type {Context} */ { live, href }) {
  const list = h("ol", { class: "feed" });
  const node = panel({ title: "Latest events", flush: true, actions: [link("All events", href("events"))] }, list);
  let newest = null;
  return {
    node,
    update: () => {
      const latest = live.events.all().slice(0, EVENTS_SHOWN);
      if (latest.length && latest[0] === newest) return;
      newest = latest[0] ?? null;
      fill(
        list,
        latest.length
          ? latest.map((event) => h("li", {}, eventRow(event, href)))
          : h("li", { class: "table-none" }, icon("events"), " There are no events yet."),
      );
    },
  };
}
