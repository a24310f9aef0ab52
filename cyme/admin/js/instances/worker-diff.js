/* The effects of a change of an app or an instance, by field and by worker. */

import { canGrow, editedValue, fieldsOf, maskedUrl, shownValue, textOf } from "./worker-fields.js";

const EFFECTS = {
  restart: "restarts workers",
  live: "applies without a restart",
  "start-stop": "starts or stops workers",
  place: "may need another branch",
  none: "changes nothing",
};

/**
 * The differences between a representation and the values that are to be sent.
 *
 * Args: noun `app` or `instance`; before the representation; changes by name; app the app of an
 *   instance, null if it is not known.
 * Returns: `[{ field, from, to, value, effect, effectText }]`, from and to as people read them; value is
 *   the one that applies afterwards, null for the default.
 */
export function differences(
  noun,
  /** @type {WorkerRow} */ before,
  /** @type {Schema.InstanceParameters} */ changes,
  /** @type {WorkerRow} */ app = null,
) {
  const pool = "pool" in changes ? (changes.pool ?? app?.pool) : before.pool;
  return fieldsOf(noun)
    .filter((field) => field.name in changes && isDifferent(field, before, changes[field.name]))
    .map((field) => {
      const after = changes[field.name];
      const value = after ?? (before.own === undefined ? null : (app?.[field.name] ?? null));
      const effect = effectOf(field, pool, before, value);
      const [from, to] = shownPair(field, before, after, app);
      return { field, from, to, value, effect, effectText: EFFECTS[effect] };
    });
}

/** Whether an instance sets the field itself. Always true for an app. */
function isOwn(/** @type {Parameter} */ field, /** @type {WorkerRow} */ row) {
  return row.own === undefined || field.kind === "names" || row.own.includes(field.name);
}

/** Whether a change of its app's field reaches an instance. */
function inherits(/** @type {Parameter} */ field, /** @type {WorkerRow} */ row) {
  return field.kind === "env" && row.own_env !== undefined ? !row.unset_env?.includes("*") : !isOwn(field, row);
}

function isDifferent(/** @type {Parameter} */ field, /** @type {WorkerRow} */ before, after) {
  const isEmpty = after === null || after === undefined;
  if (before.own !== undefined && field.kind !== "names" && isOwn(field, before) === isEmpty) return true;
  return !isSame(field, editedValue(before, field.name), after);
}

function isSame(/** @type {Parameter} */ field, was, after) {
  if (field.kind === "broker" && after && typeof after === "object" && was) {
    return isSameBroker(was, after);
  }
  if (field.kind === "names") return textOf(field, was ?? []) === textOf(field, after ?? []);
  return textOf(field, was) === (typeof after === "string" ? after : textOf(field, after));
}

function isSameBroker(/** @type {Schema.BrokerReply} */ was, /** @type {Schema.BrokerFields} */ after) {
  return after.url === was.url && (after.password ?? was.password) === was.password;
}

function effectOf(/** @type {Parameter} */ field, pool, /** @type {WorkerRow} */ before, value) {
  if (before.own !== undefined && value !== null && isSame(field, before[field.name], value)) return "none";
  if (field.effect !== "pool") return field.effect;
  return canGrow(pool) ? "live" : "restart";
}

function shownPair(/** @type {Parameter} */ field, /** @type {WorkerRow} */ before, after, app) {
  const told = /** @type {Schema.AppReply} */ (app)?.told ?? [];
  const was = editedValue(before, field.name);
  if (field.kind === "env") return envPair(was ?? {}, after ?? {});
  const inherited = (value) => shownValue(field, value) + (told.includes(field.name) ? " (from the app)" : "");
  const from = isOwn(field, before) ? shownValue(field, was) : inherited(was);
  if (after === null && before.own !== undefined) return [from, inherited(app?.[field.name] ?? null)];
  if (field.kind === "broker" && typeof after === "string") return [from, maskedUrl(after)];
  return [from, shownValue(field, after)];
}

/** Returns the changes that another user has made between two versions. */
export function changesBetween(noun, /** @type {WorkerRow} */ before, now) {
  const changes = {};
  for (const field of fieldsOf(noun)) {
    const [was, is] = [isOwn(field, before), isOwn(field, now)];
    const value = editedValue(now, field.name);
    if (was === is && (!is || isSame(field, editedValue(before, field.name), value))) continue;
    changes[field.name] = is ? value : null;
  }
  return changes;
}

/** Returns the variables that differ between two environments, without their values. */
function envPair(was, after) {
  const names = [...new Set([...Object.keys(was), ...Object.keys(after)])].sort();
  const from = [];
  const to = [];
  for (const name of names) {
    if (was[name] === after[name]) continue;
    if (name in was) from.push(`${name}=(hidden)`);
    if (name in after) to.push(`${name}=${name in was ? "(another value)" : "(hidden)"}`);
  }
  return [from.join("\n") || "none of these", to.join("\n") || "none of these"];
}

/**
 * Returns the effects of changes on instances.
 *
 * Args: diffs; instances their representations; ofApp whether the changes are of their app, and so
 *   skip the fields that an instance sets itself.
 * Returns: `{ restarting, starting, stopping, adjusting, waiting }`, each a list of names;
 *   `waiting` are those that do not run and take the change at their next start.
 */
export function consequences(
  /** @type {ReturnType<typeof differences>} */ diffs,
  /** @type {Schema.InstanceReply[]} */ instances,
  { ofApp },
) {
  const found = { restarting: [], starting: [], stopping: [], adjusting: [], waiting: [] };
  const effective = diffs.filter((diff) => diff.effect !== "none");
  for (const instance of instances) {
    const touching = ofApp ? effective.filter((diff) => inherits(diff.field, instance)) : effective;
    found[fate(touching, instance)]?.push(instance.name);
  }
  return found;
}

/** Returns the list that an instance belongs in, or null if nothing changes for it. */
function fate(/** @type {ReturnType<typeof differences>} */ diffs, /** @type {Schema.InstanceReply} */ instance) {
  const enabling = diffs.find((diff) => diff.field.name === "is_enabled");
  const isEnabled = enabling ? (enabling.value ?? true) : instance.is_enabled;
  if (isEnabled !== instance.is_enabled) return isEnabled ? "starting" : "stopping";
  if (diffs.every((diff) => diff === enabling)) return null;
  if (!instance.is_enabled) return "waiting";
  // An instance may have another pool than its app. A change of the pool itself restarts it anyway.
  const restarts = ({ field, effect }) => (field.effect === "pool" ? !canGrow(instance.pool) : effect === "restart");
  return diffs.some(restarts) ? "restarting" : "adjusting";
}
