/* More or fewer workers for a queue, as "cyme scale --like" makes them.

   await consumersOf(context, { app, name })   the instances that are set to consume from a queue
   await addWorker(context, queue)             -> the new instance
   await removeWorker(context, queue)          -> true if one was deleted; it asks first
   await copyInstance(context, model)          -> the new instance
   workerStepper(context, queue)               − and + with the number between them; .refresh() */

import { confirm } from "./dialog.js";
import { h, write } from "./dom.js";
import { plural } from "./format.js";
import { roleRefusal } from "./instance-actions.js";
import { iconButton } from "./parts.js";
import { toast } from "./toast.js";

/** Two beats would send each periodic task twice. */
const BEAT = /(^|\s)(-B|--beat)(?=\s|$)/g;

const byAge = (a, b) => Date.parse(a.created_at) - Date.parse(b.created_at);

/** The answers of applications are kept this long; a release may change their queues. */
const KEPT_MS = 30_000;
const asked = new Map();

/** Returns the queues of an instance that has none of its own: those that its application names. */
function usualQueues(api, app) {
  if (!(Date.now() - asked.get(app)?.at < KEPT_MS)) {
    const queues = api.get(api.path(app, "application")).then((application) => application.consumed);
    queues.catch(() => asked.delete(app));
    asked.set(app, { at: Date.now(), queues });
  }
  return asked.get(app).queues;
}

export async function consumersOf({ api, live }, { app, name }) {
  const enabled = () => live.instances.ofApp(app).filter((row) => row.is_enabled);
  const follows = (row) => !row.queues.length && row.celery_app && row.celery_app === live.apps.get(app)?.celery_app;
  const usual = enabled().some(follows) ? await usualQueues(api, app) : [];
  return enabled()
    .map((row) => ({ ...row, consumed: follows(row) ? usual : row.queues }))
    .filter((row) => row.consumed.includes(name))
    .sort(byAge);
}

export async function addWorker(context, queue) {
  const consumers = await consumersOf(context, queue);
  const model = consumers.find((row) => row.consumed.length === 1) ?? consumers[0];
  const row = await (model ? copyInstance(context, model) : create(context, queue.app, { queues: [queue.name] }));
  toast(`${row.name} starts on ${row.branch}`, { detail: model ? `It has the settings of ${model.name}.` : "" });
  return row;
}

export function copyInstance(context, model) {
  const { is_enabled: _, ...settings } = Object.fromEntries(model.own.map((name) => [name, model[name]]));
  if (settings.arguments) settings.arguments = settings.arguments.replace(BEAT, "").trim() || null;
  if (model.queues.length) settings.queues = model.queues;
  return create(context, model.app, settings);
}

async function create({ api, live }, app, settings) {
  let number = 1;
  while (live.instances.get(`${app}-${number}`)) number += 1;
  const path = api.path(app, "instances", `${app}-${number}`);
  const row = await api.put(path, { body: settings, headers: { "If-None-Match": "*" } });
  live.instances.put(row);
  return row;
}

export async function removeWorker({ api, live }, queue) {
  const consumers = await consumersOf({ api, live }, queue);
  const youngest = consumers.toReversed();
  const row = youngest.find((each) => each.state !== "running") ?? youngest[0];
  if (!row) return false;
  const others = row.consumed.filter((name) => name !== queue.name);
  const body = [
    "The worker finishes its tasks, and its instance is deleted.",
    others.length > 0 && `It also consumes from ${others.join(", ")}.`,
    consumers.length === 1 && `No worker is left for ${queue.name}.`,
  ];
  const title = `Remove ${row.name}?`;
  if (!(await confirm({ title, body: body.filter(Boolean).join(" "), action: "Remove", danger: true }))) return false;
  await api.delete(api.path(row.app, "instances", row.name));
  live.instances.drop(row.name);
  toast(`${row.name} was removed`);
  return true;
}

export function workerStepper(context, queue) {
  const refusal = roleRefusal(context.session);
  const guarded = refusal ? { disabled: true, title: refusal } : {};
  const fewer = iconButton(`Remove a worker from ${queue.name}`, "minus", () => removeWorker(context, queue), guarded);
  const more = iconButton(`Add a worker to ${queue.name}`, "plus", () => addWorker(context, queue), guarded);
  const words = h("span", { class: "stepper-count" });
  const node = h("span", { class: "stepper" }, fewer, words, more);
  node.refresh = async () => {
    const consumers = await consumersOf(context, queue).catch(() => null);
    write(words, consumers ? plural(consumers.length, "worker") : "workers");
    fewer.disabled = Boolean(refusal) || consumers?.length === 0;
  };
  void node.refresh();
  return node;
}
