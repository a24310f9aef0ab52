/* More or fewer workers for a queue, as "cyme scale --like" makes them.

   consumersOf(live, { app, name })            the instances that are set to consume from a queue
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

export function consumersOf(live, { app, name }) {
  // An instance without queues of its own consumes from those that its application names.
  const isOwn = live.queues.get(`${app}/${name}`)?.is_own;
  return live.instances
    .ofApp(app)
    .filter((row) => row.is_enabled && (row.queues.length ? row.queues.includes(name) : isOwn && row.celery_app))
    .sort(byAge);
}

export async function addWorker(context, queue) {
  const consumers = consumersOf(context.live, queue);
  const model = consumers.find((row) => row.queues.length === 1) ?? consumers[0];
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
  const consumers = consumersOf(live, queue);
  const youngest = consumers.toReversed();
  const row = youngest.find((each) => each.state !== "running") ?? youngest[0];
  if (!row) return false;
  const others = row.queues.filter((name) => name !== queue.name);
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
  node.refresh = () => {
    const number = consumersOf(context.live, queue).length;
    write(words, plural(number, "worker"));
    fewer.disabled = Boolean(refusal) || number === 0;
  };
  node.refresh();
  return node;
}
