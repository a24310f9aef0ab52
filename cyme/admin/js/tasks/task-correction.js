/* Runs a failed task again with corrected arguments. It sends only what the user has changed.

   await correctTask(context, task)     -> { app, uuid } under which it runs, undefined if none was sent */

import { h } from "../dom.js";
import { toast } from "../toast.js";
import { check, field, openDialog } from "../widgets/dialog.js";
import { IN_CHORD, NO_CHAIN, toastEarlier } from "./task-actions.js";
import { argumentFields, isMap, readArguments } from "./task-fields.js";

const MASK = "********";
const REPLACE = `Replace each ${MASK} with its value.`;
const UNREADABLE = "Cyme has recorded too little of these arguments. Send a new task from the list of tasks.";

export async function correctTask(/** @type {Context} */ { api }, /** @type {TaskRow} */ task) {
  const path = api.path("cluster", "tasks", task.uuid, "correct");
  const shown = await api.post(path, { query: { dry_run: true } });
  if (!shown.args || !shown.kwargs) return void toast(UNREADABLE, { kind: "info" });
  const fields = {
    ...argumentFields(shown),
    queue: field({ name: "queue", label: "Queue", value: shown.queue ?? "" }),
  };
  const send = async () => {
    const { values, faults } = readArguments(fields);
    const { args = [], kwargs = {} } = values;
    const unknown = (value) => !shown.is_kept && JSON.stringify(value).includes(MASK) && REPLACE;
    check({ args: faults.args || unknown(args), kwargs: faults.kwargs || unknown(kwargs) });
    const queue = fields.queue.value().trim();
    const body = {
      args: changesIn(args, shown.args),
      kwargs: changesIn(kwargs, shown.kwargs),
      drop: Object.keys(shown.kwargs).filter((name) => !Object.hasOwn(kwargs, name)),
      queue: (queue !== shown.queue && queue) || undefined,
    };
    const sent = await api.post(path, { body });
    if (sent.is_repeated) toastEarlier(shown.name, sent.rerun);
    else if (sent.is_in_chord) toast(`${shown.name} runs again`, { kind: "warn", detail: IN_CHORD });
    return sent;
  };
  return openDialog({
    title: `Correct ${shown.name}`,
    body: [
      h("p", { class: "lead" }, leadOf(shown)),
      h(
        "div",
        { class: "form" },
        Object.values(fields).map((each) => each.node),
      ),
    ],
    actions: [{ label: "Cancel" }, { label: "Send", kind: "primary", run: send, fields }],
  }).done;
}

function leadOf(/** @type {Schema.CorrectionReply} */ { args, kwargs, is_kept: isKept }) {
  const hasMasks = JSON.stringify([args, kwargs]).includes(MASK);
  if (isKept) {
    const masks = hasMasks ? ` Each ${MASK} that you leave keeps its value.` : "";
    return `Cyme changes only what you edit, and the task's workflow goes on.${masks}`;
  }
  const masks = hasMasks ? ` ${REPLACE}` : "";
  return `The task's message was not kept, so these are its recorded arguments. ${NO_CHAIN}${masks}`;
}

/** Returns a list or a map with a mask for each unchanged value. The branch takes those from the message. */
function changesIn(typed, shown) {
  const change = (value, before) =>
    JSON.stringify(value) === JSON.stringify(before) ? MASK : changesIn(value, before);
  if (Array.isArray(typed) && Array.isArray(shown) && typed.length === shown.length) {
    return typed.map((value, at) => change(value, shown[at]));
  }
  if (!isMap(typed) || !isMap(shown)) return typed;
  const entry = ([name, value]) => [name, Object.hasOwn(shown, name) ? change(value, shown[name]) : value];
  return Object.fromEntries(Object.entries(typed).map(entry));
}
