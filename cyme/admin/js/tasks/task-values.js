/* The arguments and the result of one task. A value that Cyme does not know has the reason in its place.

   const values = taskValues(context);
   values.node    values.update(seen, outcome, isKept)
   outcome: the answer of the result backend, once it has come; isKept: whether its worker keeps a failed task */

import { fill, h, refill } from "../dom.js";
import { button, code, failed } from "../parts.js";
import { figure } from "./task-view.js";

const EMPTY = new Set(["()", "[]", "{}"]);

/** Returns the arguments in one line, as in a call. They stay as Celery wrote them. */
export function argumentsText(/** @type {{ args?: string, kwargs?: string }} */ { args, kwargs }) {
  return [args, kwargs].filter((text) => text && !EMPTY.has(text)).join(" ");
}

/** Whether the answer of a result backend has an error or a value. Otherwise its null means "unknown". */
export function hasOutcome(/** @type {Schema.TaskResultReply} */ { state, traceback, note }) {
  return state === "FAILURE" || Boolean(traceback) || (state === "SUCCESS" && !note);
}

export function taskValues(/** @type {Context} */ context) {
  const given = h("div", {});
  const returned = h("div", {});
  const update = (
    /** @type {Schema.TaskDetailsReply} */ seen,
    /** @type {Schema.TaskResultReply} */ outcome,
    /** @type {boolean} */ isKept,
  ) => {
    refill(given, [seen?.args, seen?.kwargs, seen?.arguments_note, seen?.state, isKept], () => [
      seen && !seen.url && argumentsView(context, seen, isKept),
    ]);
    refill(returned, [seen?.result, seen?.result_note, outcome], () => [returnedView(seen, outcome)]);
  };
  return { node: h("div", { class: "task-values" }, returned, given), update };
}

function argumentsView(
  /** @type {Context} */ { api, live, session },
  /** @type {Schema.TaskDetailsReply} */ seen,
  isKept,
) {
  const text = h("div", {}, seen.arguments_note ? unknown(seen.arguments_note) : value(argumentsText(seen)));
  const trouble = h("div", {});
  const showWhole = async () => {
    try {
      const whole = await api.get(api.path("cluster", "tasks", seen.uuid, "arguments"));
      fill(text, value(argumentsText(whole)), whole.note && h("p", { class: "quiet-note" }, whole.note));
      fill(trouble);
      more.hidden = true;
    } catch (error) {
      fill(trouble, failed(error));
    }
  };
  const more = button("Show whole arguments", {
    small: true,
    title: "Read them from the message that the worker has kept",
    run: showWhole,
  });
  const isShown = session.may("support") && (!seen.arguments_note || live.apps.get(seen.app)?.show_arguments);
  const isCut = Boolean(seen.arguments_note) || argumentsText(seen).includes("...");
  more.hidden = !(isKept && isShown && isCut && seen.state === "FAILURE");
  return figure("Arguments", text, trouble, more);
}

/** The screen shows a backend's value itself. Without one, the event has the value as a short text. */
function returnedView(/** @type {Schema.TaskDetailsReply} */ seen, /** @type {Schema.TaskResultReply} */ outcome) {
  const isSuccess = outcome?.state === "SUCCESS";
  if (outcome && hasOutcome(outcome)) return null;
  if (seen?.result) return figure("Result", value(seen.result));
  if (!isSuccess && !seen?.result_note) return null;
  const ofBackend = outcome?.note && `${outcome.note[0].toUpperCase()}${outcome.note.slice(1)}`.replace(/\.?$/, ".");
  return figure("Result", unknown([ofBackend, seen?.result_note].filter(Boolean).join(" ")));
}

const value = (text) => (text ? code(text, { copy: true }) : h("p", { class: "quiet" }, "None"));
const unknown = (why) => h("p", { class: "quiet" }, `Unknown. ${why}`);
