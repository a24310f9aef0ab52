/* The remedy of a finding as a button, or as a link if it only shows something.

   remedyButton(finding.remedy, context, done)    null if this page cannot do it; done() follows a change

   The actions are those of cyme/features/diagnosis/rules/remedies.py. */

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
  retry: (remedy) => [
    remedy.task ? "Run the task again" : "Run the failed tasks again",
    async (/** @type {Context} */ context) => {
      if (remedy.task) return (await taskActions()).retryTask(context, await taskOf(context, remedy));
      const { retryMany } = await import("../tasks/task-retries.js");
      return retryMany(context, { app: remedy.app, name: remedy.name });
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

/** @type {RemedyLink} */
const toLimits = ({ app }) => ["Open the limits", "apps", app];

/**
 * By action: the label, and the arguments of href.
 * @type {Record<string, RemedyLink>}
 */
const LINKS = {
  logs: ({ instances }) => ["Read the log", "logs", { instance: instances.join(",") }],
  "failed-tasks": ({ app, name }) => ["Show the failed tasks", "tasks", { state: "FAILURE", app, name }],
  "test-alerts": () => ["Open the alert targets", "alerts"],
  rollback: ({ app }) => ["Open the releases", "apps", app],
  "scale-max": ({ app }) => ["Raise the maximum", "apps", app],
  "limit-at-once": toLimits,
  "limit-total": toLimits,
  "limit-rate": toLimits,
  "take-over": ({ app }) => ["Open the schedules", "schedules", { app }],
  continue: ({ app, task }) => ["Open the workflow", "tasks", app || "-", task, "workflow"],
  "describe-task": ({ app, task }) => ["Open the task", "tasks", app || "-", task],
  "describe-instance": ({ instances: [name = ""] }) =>
    name.includes("@") ? ["Open the worker", "workers", name] : ["Open the instance", "instances", name],
  "describe-app": ({ app }) => ["Open the app", "apps", app],
  "describe-branch": ({ branch }) => ["Open the branch", "branches", branch],
  "describe-queue": ({ app, queue }) => ["Open the queue", "queues", app, queue],
  "describe-schedule": ({ app, name }) => ["Open the schedule", "schedules", app, name],
};

const FOR_INSTANCES = /^(start|restart|scale|logs)|consume$/;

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
