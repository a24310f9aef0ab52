/* The remedy of a finding as a button, or as a link if it only shows something.

   remedyButton(finding.remedy, context, done)    null if this page cannot do it; done() follows a change

   The actions are those of cyme/watching/diagnosis/rules/remedies.py. */

import { plural } from "../format.js";
import { guarded } from "../instances/instance-actions.js";
import { button, link } from "../parts.js";
import { toast } from "../toast.js";

// A finding must open quickly, so the code behind a button loads when it is pressed.
const doTo = async (...given) => (await import("../instances/action-dialogs.js")).doTo.apply(null, given);
const confirm = async (question) => (await import("../widgets/dialog.js")).confirm(question);
const copyInstance = async (/** @type {Context} */ context, model) =>
  (await import("../instances/scaling.js")).copyInstance(context, model);
const taskActions = () => import("../tasks/task-actions.js");

const named = (/** @type {Schema.RemedyReply} */ { instances }) =>
  instances.length === 1 ? instances[0] : plural(instances.length, "instance");
const rowsOf = (/** @type {Context} */ { live }, /** @type {Schema.RemedyReply} */ { instances }) =>
  instances.map((name) => live.instances.get(name)).filter(Boolean);
const taskOf = (/** @type {Context} */ { api }, /** @type {Fields<Schema.RemedyReply, "task">} */ { task }) =>
  api.get(api.path("cluster", "tasks", task)).catch(() => ({ uuid: task }));

/**
 * By action: the label and the click handler, whose result is truthy if it changed something. An empty label omits the
 * button, because the remedy lacks an argument that the user must choose.
 * @type {Record<string, (remedy: Schema.RemedyReply) => [string, (context: Context) => Promise<any>]>}
 */
const CHANGES = {
  start: (remedy) => [
    remedy.instances.length && `Start ${named(remedy)}`,
    (/** @type {Context} */ context) => doTo(context, "start", rowsOf(context, remedy)),
  ],
  restart: (remedy) => [
    remedy.instances.length && `Restart ${named(remedy)}`,
    (/** @type {Context} */ context) => doTo(context, "restart", rowsOf(context, remedy), { isSure: false }),
  ],
  "restart-now": (remedy) => [
    remedy.instances.length && `Restart ${named(remedy)} at once`,
    (/** @type {Context} */ context) => restartNow(context, remedy),
  ],
  "restart-app": ({ app }) => [
    app && `Restart the workers of ${app}`,
    (/** @type {Context} */ context) => doTo(context, "restart", context.live.instances.ofApp(app), { isSure: false }),
  ],
  scale: (remedy) => [
    remedy.instances.length && `Scale ${remedy.app} to ${plural(remedy.size, "worker")}`,
    (/** @type {Context} */ context) => scale(context, remedy),
  ],
  "scale-max": (remedy) => [
    `Allow ${plural(remedy.size, "worker")}`,
    (/** @type {Context} */ context) => raiseMaximum(context, remedy),
  ],
  "limit-at-once": (remedy) => limit(remedy, `${remedy.size} at a time`, { at_once: remedy.size }),
  "limit-total": (remedy) => limit(remedy, `${remedy.size} in total`, { total: remedy.size }),
  "limit-rate": (remedy) => limit(remedy, `${remedy.size} a minute`, { rate: `${remedy.size}/m` }),
  "take-over": ({ app }) => [
    "Take over from beat",
    async (/** @type {Context} */ context) =>
      (await import("../schedules/schedule-take-over.js")).takeOver(context, { app }),
  ],
  rollback: (remedy) => [
    `Go back from release ${remedy.size}`,
    (/** @type {Context} */ context) => rollBack(context, remedy),
  ],
  continue: ({ task, tasks }) => [
    tasks?.length > 1 ? `Continue ${tasks.length} workflows` : "Continue the workflow",
    async (/** @type {Context} */ { api }) => {
      const { continued } = await import("../screens/tasks/workflow.js");
      for (const uuid of tasks?.length ? tasks : [task]) {
        if (!(await continued(api, api.path("cluster", "workflows", uuid, "continue")))) return false;
      }
      return true;
    },
  ],
  "add-consumer": (remedy) => [consumeLabel(remedy), (/** @type {Context} */ context) => addConsumer(context, remedy)],
  resume: ({ app, queue }) => [
    app && `Resume ${queue}`,
    (/** @type {Context} */ { api }) =>
      api.post(api.path(app, "queues", queue, "resume")).then(() => toast(`${queue} is resumed`)),
  ],
  consume: (remedy) => [consumeLabel(remedy), (/** @type {Context} */ context) => consume(context, remedy, false)],
  "declare-and-consume": (remedy) => [
    consumeLabel(remedy),
    (/** @type {Context} */ context) => consume(context, remedy, true),
  ],
  cancel: (remedy) => [
    "Cancel the task",
    async (/** @type {Context} */ context) => (await taskActions()).cancelTask(context, await taskOf(context, remedy)),
  ],
  terminate: ({ tasks = [] }) => [
    `End ${plural(tasks.length, "task")}`,
    async (/** @type {Context} */ context) => {
      const { cancelTask } = await taskActions();
      for (const task of tasks) if (!(await cancelTask(context, await taskOf(context, { task })))) return false;
      return true;
    },
  ],
  retry: ({ app, name, size }) => [
    "Run the failed tasks again",
    async (/** @type {Context} */ context) => {
      const { retryMany } = await import("../tasks/task-retries.js");
      return retryMany(context, { app, name, since: String(60 * size) }, `last ${plural(size, "minute")}`);
    },
  ],
  stack: (remedy) => [
    "Show the stack",
    async (/** @type {Context} */ context) => {
      const { showStack } = await taskActions();
      await showStack(context, remedy.task ? await taskOf(context, remedy) : { instance: remedy.instances[0] });
      return false;
    },
  ],
};

/** @typedef {(remedy: Schema.RemedyReply) => [label: string, ...address: any[]]} RemedyLink */

/**
 * By action: the label, and the arguments of href.
 * @type {Record<string, RemedyLink>}
 */
const LINKS = {
  logs: ({ instances }) => ["Read the log", "logs", { instance: instances.join(",") }],
  "failed-tasks": ({ app, name }) => ["Show the failed tasks", "failures", { app, name }],
  "lost-tasks": ({ app, name }) => ["Show the lost tasks", "tasks", { state: "LOST", app, name }],
  "unknown-tasks": ({ app, name }) => ["Show these tasks", "tasks", { state: "UNKNOWN", app, name }],
  "test-alerts": () => ["Open the alert targets", "alerts"],
  "describe-task": ({ app, task }) => ["Open the task", "tasks", app || "-", task],
  "describe-instance": ({ instances: [name = ""] }) =>
    name.includes("@") ? ["Open the worker", "workers", name] : ["Open the instance", "instances", name],
  "describe-app": ({ app }) => (app ? ["Open the app", "apps", app] : ["Open the apps", "apps"]),
  "describe-branch": ({ branch }) => ["Open the branch", "branches", branch],
  "describe-queue": ({ app, queue }) =>
    app ? ["Open the queue", "queues", app, queue] : ["Open the queues", "queues"],
  "describe-schedule": ({ app, name }) => ["Open the schedule", "schedules", app, name],
};

const FOR_INSTANCES = /^(start|restart|scale|rollback|logs)|consume$/;

export function remedyButton(
  /** @type {Schema.RemedyReply} */ remedy,
  /** @type {Context} */ context,
  done = () => {},
) {
  if (FOR_INSTANCES.test(remedy?.action) && !context.live.supervises(remedy.app ?? "")) return null;
  if (LINKS[remedy?.action]) {
    const [label, ...address] = LINKS[remedy.action](remedy);
    return link(label, context.href(...address), { class: "button small primary" });
  }
  const [label, change] = CHANGES[remedy?.action]?.(remedy) ?? [];
  if (!label) return null;
  const run = async () => (await change(context)) && done();
  return button(label, { kind: "primary", small: true, run, ...guarded(context.session) });
}

async function restartNow(/** @type {Context} */ context, /** @type {Schema.RemedyReply} */ remedy) {
  const { api } = context;
  const body = "Running tasks are interrupted. Celery delivers a task again only if it acknowledges late.";
  if (!(await confirm({ title: `Restart ${named(remedy)} at once?`, body, action: "Restart", danger: true })))
    return false;
  for (const row of rowsOf(context, remedy)) {
    await api.post(api.path(row.app, "instances", row.name, "restart"), { query: { stop_timeout: 0 } });
  }
  return toast(`Restarting ${named(remedy)}`);
}

async function scale(/** @type {Context} */ context, /** @type {Schema.RemedyReply} */ remedy) {
  const [model] = rowsOf(context, remedy);
  const missing = remedy.size - context.live.instances.ofApp(remedy.app).filter((row) => !row.scaling?.is_added).length;
  if (!model || missing < 1) return toast(`${remedy.app} has changed since the diagnosis`, { kind: "info" });
  const added = plural(missing, "worker");
  const body = `Each new instance gets the settings and the queues of ${model.name}.`;
  if (!(await confirm({ title: `Add ${added}?`, body, action: "Add" }))) return false;
  for (let made = 0; made < missing; made += 1) await copyInstance(context, model);
  return toast(`Added ${added} to ${remedy.app}`);
}

async function raiseMaximum(/** @type {Context} */ { api }, /** @type {Schema.RemedyReply} */ { app, queue, size }) {
  const title = `Let ${queue || app} have up to ${plural(size, "worker")}?`;
  if (!(await confirm({ title, body: "The rest of the scaling policy stays.", action: "Allow" }))) return false;
  if (queue) await api.put(api.path(app, "scaling", "queues", queue), { body: { max: size } });
  else await api.put(api.path(app, "scaling"), { body: { max: size } });
  return toast(`The scaling of ${queue || app} is set`);
}

/** @returns {[string, (context: Context) => Promise<any>]} */
function limit(/** @type {Schema.RemedyReply} */ { app, name }, words, members) {
  const change = async (/** @type {Context} */ { api }) => {
    const body = `The limit applies over all workers of ${app}. Tasks beyond it wait at the broker.`;
    if (!(await confirm({ title: `Limit ${name} to ${words}?`, body, action: "Set the limit" }))) return false;
    const saved = await api.put(api.path(app, "limits", name), { body: members });
    return toast(saved.warning || `The limit of ${name} was saved`);
  };
  return [`Set the limit to ${words}`, change];
}

async function rollBack(/** @type {Context} */ context, /** @type {Schema.RemedyReply} */ { app, size }) {
  const releases = await context.api.get(context.api.path(app, "releases"));
  const release = releases.find((each) => each.number === size && each.can_go_back);
  if (!release) return toast(`${app} has changed since the diagnosis`, { kind: "info" });
  const { ADMIN_ONLY, goBack } = await import("../apps/rollback.js");
  if (!context.session.may(release.go_back_role ?? "operator")) return void toast(ADMIN_ONLY, { kind: "info" });
  return goBack(context, release);
}

async function addConsumer(/** @type {Context} */ { api }, /** @type {Schema.RemedyReply} */ { instances, queue }) {
  const [node] = instances;
  await api.post(api.path("cluster", "unmanaged-workers", node, "control"), {
    body: { command: "add_consumer", queue },
  });
  return toast(`${node} consumes from ${queue}`);
}

function consumeLabel(/** @type {Schema.RemedyReply} */ { app, instances, queue }) {
  if (instances.length) return `Add ${queue} to ${instances[0]}`;
  return app && `Start a worker for ${queue}`;
}

async function consume(
  /** @type {Context} */ context,
  /** @type {Schema.RemedyReply} */ { app, instances: [instance], queue },
  isUndeclared,
) {
  const { api, live } = context;
  if (isUndeclared) await api.put(api.path(app, "queues", queue));
  if (!instance) return toast(`${(await copyInstance(context, { app, own: [], queues: [queue] })).name} starts`);
  await api.put(api.path(live.instances.get(instance)?.app ?? app, "instances", instance, "queues", queue));
  return toast(`${instance} consumes from ${queue}`);
}
