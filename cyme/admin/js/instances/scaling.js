/* Adds and removes workers of a queue, as "cyme scale --like" does.

   await consumersOf(context, { app, name })   the instances that are set to consume from a queue
   await addWorker(context, queue, until)      -> the new instance; with until ("1h") it is temporary
   await removeWorker(context, queue, until)   -> true if one was deleted, or stopped until then; it asks first
   await copyInstance(context, model)          -> the new instance
   withoutBeat(text)                           worker options without -B, as the branch reads them
   scalingBadge(row)                           what the scaler does with an instance, or null
   workerStepper(context, queue)               − and + with the number of all its workers between them; .refresh()
   workerStepper(context, queue, { isTimed: true })      the same with the choice "for an hour" */

import { confirm } from "../widgets/dialog.js";
import { h, write } from "../dom.js";
import { applicationOf, plural, shortly } from "../format.js";
import { roleRefusal } from "./instance-actions.js";
import { badge, iconButton } from "../parts.js";
import { toast } from "../toast.js";
import { workersOfQueue } from "../workers/figures.js";
import { editedValue } from "./worker-fields.js";

/** A word of a command line, with its quotes. */
const WORD = /(?:[^ "'\\]|\\.|'[^']*'|"(?:[^"\\]|\\.)*")+/g;
/** The short options without a value, which one word may join: -EB. */
const FLAGS = /^-[BCEq]+/;

/** An empty text would inherit the options of the app. This option changes nothing in a log file. */
const NO_OPTIONS = "--no-color";

const HOUR = "1h";

const byAge = (/** @type {Schema.InstanceReply} */ a, /** @type {Schema.InstanceReply} */ b) =>
  Date.parse(a.created_at) - Date.parse(b.created_at);

/** The answers of applications are kept this long; a release may change their queues. */
const KEPT_MS = 30_000;
/** @type {Map<string, { at: number, queues: Promise<string[]> }>} */
const asked = new Map();

/** Returns the queues of an instance that has none of its own: those that its application names. */
function usualQueues(/** @type {Api} */ api, app) {
  if (!(Date.now() - asked.get(app)?.at < KEPT_MS)) {
    const queues = api.get(api.path(app, "application")).then((application) => application.consumed);
    queues.catch(() => asked.delete(app));
    asked.set(app, { at: Date.now(), queues });
  }
  return asked.get(app).queues;
}

export async function consumersOf(/** @type {Context} */ { api, live }, /** @type {Named} */ { app, name }) {
  const enabled = () => live.instances.ofApp(app).filter((row) => row.is_enabled && !row.scaling?.is_retiring);
  const follows = (/** @type {Schema.InstanceReply} */ row) =>
    !row.queues.length && applicationOf(row) && applicationOf(row) === applicationOf(live.apps.get(app));
  const usual = enabled().some(follows) ? await usualQueues(api, app) : [];
  return enabled()
    .map((row) => ({ ...row, consumed: follows(row) ? usual : row.queues }))
    .filter((row) => row.consumed.includes(name))
    .sort(byAge);
}

export async function addWorker(/** @type {Context} */ context, /** @type {Named} */ queue, until = "") {
  const consumers = await consumersOf(context, queue);
  const model = consumers.find((row) => row.consumed.length === 1) ?? consumers[0];
  const row = await copyInstance(context, model ?? { app: queue.app, own: [], queues: [queue.name] }, until);
  const details = [
    model && `It has the settings of ${model.name}.`,
    until && `At ${shortly(row.scaling.until)} it finishes its tasks and is deleted.`,
  ];
  toast(`${row.name} starts on ${row.branch}`, { detail: details.filter(Boolean).join(" ") });
  return row;
}

export async function copyInstance(
  /** @type {Context} */ context,
  /** @type {Partial<Schema.InstanceReply>} */ row,
  until = "",
) {
  const { api } = context;
  // The secrets in live rows are masked.
  const [app, model] = await Promise.all([
    api.get(api.path(row.app)),
    row.name ? api.get(api.path(row.app, "instances", row.name)) : row,
  ]);
  const { is_enabled: _, ...settings } = Object.fromEntries(model.own.map((name) => [name, editedValue(model, name)]));
  // Two beats would send each periodic task twice. The copy would also inherit a beat from its app.
  const ofApp = app.arguments ?? "";
  const options = settings.arguments ?? ofApp;
  const others = withoutBeat(options);
  if (others !== options) settings.arguments = others || (withoutBeat(ofApp) === ofApp ? null : NO_OPTIONS);
  if (model.queues.length) settings.queues = model.queues;
  if (model.unset_env) settings.unset_env = model.unset_env;
  if (until) settings.until = until;
  return create(context, model.app, settings);
}

export function withoutBeat(text) {
  const words = text.match(WORD) ?? [];
  const others = words.map((word) => {
    const bare = word.replace(/\\(.)|'([^']*)'|"((?:[^"\\]|\\.)*)"/g, "$1$2$3");
    if (bare === "--beat") return "";
    const [flags = ""] = FLAGS.exec(bare) ?? [];
    // The first letters B of the word are those flags, however it is quoted.
    const rest = [...flags.matchAll(/B/g)].reduce((left) => left.replace(/\\?B/, ""), word);
    return /^-B+$/.test(bare) ? "" : rest;
  });
  return others.every((word, at) => word === words[at]) ? text : others.filter(Boolean).join(" ");
}

async function create(/** @type {Context} */ { api, live }, app, settings) {
  let number = 1;
  while (live.instances.get(`${app}-${number}`)) number += 1;
  const path = api.path(app, "instances", `${app}-${number}`);
  const row = await api.put(path, { body: settings, headers: { "If-None-Match": "*" } });
  live.instances.put(row);
  return row;
}

export async function removeWorker(/** @type {Context} */ { api, live }, /** @type {Named} */ queue, until = "") {
  const consumers = await consumersOf({ api, live }, queue);
  const youngest = consumers.toReversed();
  const row =
    youngest.find((each) => each.state !== "running") ?? youngest.find((each) => each.scaling?.until) ?? youngest[0];
  if (!row) return false;
  // A temporary instance would have expired before it started again.
  const isPause = Boolean(until) && !row.scaling?.until;
  const others = row.consumed.filter((name) => name !== queue.name);
  const body = [
    `The worker finishes its tasks, and ${isPause ? "starts again in an hour" : "its instance is deleted"}.`,
    row.scaling?.is_added && !isPause && "The app's scaling policy adds a worker again if tasks wait.",
    others.length > 0 && `It also consumes from ${others.join(", ")}.`,
    consumers.length === 1 && `No worker is left for ${queue.name}.`,
  ];
  const [title, action] = isPause ? [`Stop ${row.name} for an hour?`, "Stop"] : [`Remove ${row.name}?`, "Remove"];
  if (!(await confirm({ title, body: body.filter(Boolean).join(" "), action, danger: true }))) return false;
  if (isPause) {
    await api.post(api.path(row.app, "instances", row.name, "stop"), { query: { until } });
    toast(`${row.name} stops for an hour`);
    return true;
  }
  await api.delete(api.path(row.app, "instances", row.name));
  live.instances.drop(row.name);
  toast(`${row.name} was removed`);
  return true;
}

export function scalingBadge(/** @type {Schema.InstanceReply} */ { scaling }) {
  if (scaling?.is_retiring) return badge("retiring", "info", "It finishes its tasks, and is then deleted.");
  if (scaling?.stopped_until) return badge(`until ${shortly(scaling.stopped_until)}`, "info", "It starts again then.");
  if (scaling?.until)
    return badge(`until ${shortly(scaling.until)}`, "info", "It finishes its tasks then, and is deleted.");
  return scaling?.is_added ? badge("scaled", "info", "The scaling policy added it, and will remove it.") : null;
}

export function workerStepper(/** @type {Context} */ context, /** @type {Named} */ queue, { isTimed = false } = {}) {
  const { live } = context;
  const refusal = roleRefusal(context.session);
  const guarded = refusal ? { disabled: true, title: refusal } : {};
  const forAnHour = h("input", { type: "checkbox", ...guarded });
  const step = (change) => () => change(context, queue, forAnHour.checked ? HOUR : "");
  const fewer = iconButton(`Remove a worker from ${queue.name}`, "minus", step(removeWorker), guarded);
  const more = iconButton(`Add a worker to ${queue.name}`, "plus", step(addWorker), guarded);
  const words = h("span", { class: "stepper-count" });
  const stepper = h("span", { class: "stepper" }, fewer, words, more);
  const node = isTimed
    ? h("span", { class: "scaling-actions" }, h("label", {}, forAnHour, "for an hour"), stepper)
    : stepper;
  node.refresh = async () => {
    const consumers = await consumersOf(context, queue).catch(() => null);
    // An instance counts as soon as it is wanted, so that the number follows the buttons.
    const others = workersOfQueue(live, queue).filter((worker) => !worker.instance);
    const isKnown = consumers && (consumers.length > 0 || live.workers.get());
    write(words, isKnown ? plural(consumers.length + others.length, "worker") : "workers");
    fewer.disabled = Boolean(refusal) || consumers?.length === 0;
  };
  void node.refresh();
  return node;
}
