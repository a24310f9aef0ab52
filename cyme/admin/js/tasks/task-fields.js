/* The form fields for a task's name and arguments.

   const task = taskField({ name: "task", value: "" })     suggests an app's tasks after:
   await task.suggest(api, app)
   const fields = argumentFields({ args: [7], kwargs: {} })
   readArguments(fields)                        { values, faults }, by parameter
   readJson(field, isRight, "A JSON list.")     { value, fault }: both undefined for an empty field

   A value keeps its numbers as they were typed. Write and compare it with JSON.stringify. */

import { isMap, keepsNumbers, parseJson } from "../api.js";
import { field } from "../widgets/dialog.js";
import { fill, h, optionNodes, uniqueId } from "../dom.js";

export { isMap };

const FRAGILE_NUMBER = /\d{16}|\d[.e]|-0/i;
const STRING = /"(?:\\.|[^"\\])*"/g;
const OLD_BROWSER = "This browser may change such numbers. Use a newer one, or the command.";

/** @type {[name: string, isRight: (value: any) => boolean, words: string][]} */
const KINDS = [
  ["args", Array.isArray, "Enter a JSON list, such as [7]."],
  ["kwargs", isMap, 'Enter a JSON object, such as {"order": 7}.'],
];

export function taskField(/** @type {{ name: string, value?: string }} */ { name, value = "" }) {
  /** @type {HTMLElement} */
  const names = h("datalist", { id: uniqueId("known-tasks") });
  const made = field({
    name,
    label: "Task",
    value,
    required: true,
    placeholder: "shop.tasks.report",
    attributes: { list: names.id },
  });
  made.node.append(names);
  made.suggest = async (/** @type {Api} */ api, app) => {
    const known = app ? await api.get(api.path(app, "tasks")).catch(() => []) : [];
    fill(names, optionNodes(known.map((each) => each.name)));
  };
  return made;
}

export function argumentFields(
  /** @type {Partial<Schema.ScheduleReply>} */ { args = undefined, kwargs = undefined } = {},
) {
  const text = (value) => (value && Object.keys(value).length ? JSON.stringify(value) : "");
  return {
    args: field({
      name: "args",
      label: "Positional arguments, as JSON",
      value: text(args),
      placeholder: '[7, "late"]',
    }),
    kwargs: field({
      name: "kwargs",
      label: "Keyword arguments, as JSON",
      value: text(kwargs),
      placeholder: '{"order": 7}',
    }),
  };
}

export function readArguments(fields) {
  const read = KINDS.map(([name, isRight, words]) => ({ name, ...readJson(fields[name], isRight, words) }));
  return {
    values: Object.fromEntries(read.filter(({ value }) => value).map(({ name, value }) => [name, value])),
    faults: Object.fromEntries(read.map(({ name, fault }) => [name, fault])),
  };
}

export function readJson(control, isRight, words) {
  const text = control.value().trim();
  if (!text) return {};
  if (!keepsNumbers && FRAGILE_NUMBER.test(text.replace(STRING, ""))) return { fault: OLD_BROWSER };
  try {
    const value = parseJson(text);
    return isRight(value) ? { value } : { fault: words };
  } catch {
    return { fault: words };
  }
}
