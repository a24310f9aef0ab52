/* Native <dialog> elements, so the browser traps and restores the focus.

   const { close, node, done } = openDialog({ title, body, actions, size, onClose, once })
       body: a node or a list of them; size: "small" | "medium" | "large";
       actions: [{ label, kind: "primary" | "danger" | "plain", run(close), disabled, fields, taken }];
       run may be async: the button is busy meanwhile, and the dialog closes with what it returns,
       unless that is false. Without run it only closes. Enter in a
       one-line field triggers the primary or danger action.
       A Problem that run throws is shown at the fields that it names, of { [parameter]: field() };
       taken: the error of the field "name" if that name exists. Without it, a failed condition means If-Match.
       done: a promise of what close(value) was given, undefined for Escape.
       once: the content is shown only once, so Escape and backdrop clicks do not close it.

   check({ name: "Enter a name.", queue: "" })     throws such a Problem if a text is not empty

   await confirm({ title, body, action: "Delete", danger: true, typed: "w1", size })  -> true or false
       typed: the text that the user must type to confirm an irreversible action.

   field({ name, label, type, value, hint, required, options, placeholder, rows, attributes })
       -> { name, node, input, value(), setFault(trouble), focus() }
       type: "text" (default) | "number" | "url" | "select" | "checkbox" | "textarea"
       options: those of a select, as optionNodes takes them */

import { CONDITION_FAILED, Problem } from "../api.js";
import { fill, h, icon, optionNodes, uniqueId } from "../dom.js";
import { button, problemBox } from "../parts.js";
import { toast } from "../toast.js";

/**
 * @typedef {{ label: string, kind?: string, run?: Function, disabled?: boolean, fields?: object,
 *   taken?: string }} Action
 * @param {{ title: string, body: any, actions?: Action[], size?: string, onClose?: Function, busy?: boolean,
 *   once?: boolean }} content
 */
export function openDialog({ title, body, actions = [], size = "medium", onClose, busy = true, once = false }) {
  let result;
  const { promise: done, resolve: settle } = Promise.withResolvers();
  const heading = uniqueId("dialog");
  const close = (value) => {
    result = value;
    node.close();
  };
  const trouble = h("div", { class: "dialog-problem", role: "alert" });
  let isBusy = false;
  const perform = async (action, pressed) => {
    if (isBusy) return;
    fill(trouble);
    for (const each of Object.values(action.fields ?? {})) each.setFault("");
    isBusy = busy;
    if (busy) setBusy(foot, pressed, true);
    try {
      const answer = await action.run?.(close);
      if (answer !== false && node.open) close(answer);
    } catch (error) {
      if (!node.open) toast.problem(error);
      else if (error.name !== "AbortError" && !showFaults(error, action)) {
        fill(trouble, problemBox(error));
      }
    } finally {
      isBusy = false;
      if (busy) setBusy(foot, pressed, false);
    }
  };
  const actionButton = (/** @type {{ label: string, kind?: string, disabled?: boolean }} */ action) => {
    const made = button(action.label, { kind: action.kind, disabled: action.disabled });
    made.addEventListener("click", () => void perform(action, made));
    return made;
  };
  const foot = h("div", { class: "dialog-foot" }, actions.map(actionButton));
  const node = h(
    "dialog",
    { class: `dialog ${size}`, aria: { labelledby: heading }, closedby: once ? "none" : "closerequest" },
    h(
      "div",
      { class: "dialog-head" },
      h("h2", { id: heading }, title),
      h(
        "button",
        { class: "icon-button", type: "button", aria: { label: "Close" }, onclick: () => close() },
        icon("close"),
      ),
    ),
    h("div", { class: "dialog-body" }, body, trouble),
    actions.length > 0 && foot,
  );
  node.addEventListener("close", () => {
    node.remove();
    onClose?.(result);
    settle(result);
  });
  // Close only if the click began on the backdrop; otherwise the user was selecting text. Never close after input,
  // because a stray click would lose it.
  let began = null;
  let isWritten = once;
  node.addEventListener("input", () => {
    isWritten = true;
  });
  node.addEventListener("cancel", (event) => {
    if (once) event.preventDefault(); // browsers that do not know "closedby"
  });
  node.addEventListener("pointerdown", (event) => {
    began = event.target;
  });
  node.addEventListener("click", (event) => {
    if (event.target === node && began === node && !isWritten) close();
  });
  node.addEventListener("keydown", (event) => {
    if (event.key !== "Enter" || event.isComposing || event.defaultPrevented) return;
    if (!event.target.matches(".dialog-body input")) return;
    event.preventDefault();
    foot.querySelector(".button:is(.primary, .danger)")?.click();
  });
  document.body.append(node);
  node.showModal();
  (node.querySelector("[autofocus]") ?? node.querySelector(".dialog-body :is(input, select, textarea)"))?.focus();
  return { close, node, done };
}

/** Shows errors at their fields, and focuses the first. Returns whether each error has a field. */
function showFaults(
  /** @type {Problem} */ { status, errors = [] },
  /** @type {{ fields?: Record<string, any>, taken?: string }} */ { fields = {}, taken },
) {
  /** @type {Schema.ParameterProblem[]} */
  const faults = status === CONDITION_FAILED && taken ? [{ parameter: "name", detail: taken }] : errors;
  const faulty = faults.map(({ parameter, detail }) => {
    const target = fields[parameter];
    target?.setFault(detail);
    return target;
  });
  faulty.find(Boolean)?.focus();
  return faulty.length > 0 && faulty.every((target) => target?.input.isConnected);
}

export function check(faults) {
  const errors = Object.entries(faults)
    .filter(([, detail]) => detail)
    .map(([parameter, detail]) => ({ parameter, detail }));
  if (errors.length) throw new Problem({ errors });
}

/**
 * @typedef {object} Question
 * @property {string} title
 * @property {any} [body]
 * @property {string} [action]
 * @property {string} [dismiss]
 * @property {boolean} [danger]
 * @property {string} [typed]
 * @property {string} [size]
 */

export async function confirm(
  /** @type {Question} */ {
    title,
    body,
    action = "Continue",
    dismiss = "Cancel",
    danger = false,
    typed = "",
    size = "small",
  },
) {
  /** @type {HTMLInputElement} */
  const input = h("input", {
    type: "text",
    class: "input",
    autocomplete: "off",
    spellcheck: "false",
    id: uniqueId("typed"),
  });
  const question = typeof body === "string" ? h("p", {}, body) : body;
  const opened = openDialog({
    title,
    body: typed
      ? [
          question,
          h("label", { for: input.id, class: "field-label" }, "Type ", h("code", {}, typed), " to confirm"),
          input,
        ]
      : question,
    size,
    actions: [
      { label: dismiss },
      { label: action, kind: danger ? "danger" : "primary", run: () => true, disabled: Boolean(typed) },
    ],
  });
  const accept = opened.node.querySelector(".dialog-foot .button:last-child");
  input.addEventListener("input", () => {
    accept.disabled = input.value.trim() !== typed;
  });
  if (!typed) accept.focus();
  return (await opened.done) === true;
}

/**
 * @param {{ name: string, label: any, type?: string, value?: any, hint?: any, required?: boolean, options?: any[],
 *   placeholder?: string, rows?: number, attributes?: object }} description
 */
export function field({
  name,
  label,
  type = "text",
  value = "",
  hint = "",
  required = false,
  options = [],
  placeholder,
  rows = 4,
  attributes = {},
}) {
  const id = uniqueId(name);
  const given = { id, name, required, placeholder, aria: { describedby: `${id}-hint ${id}-fault` }, ...attributes };
  const input = inputOf(type, given, value, options, rows);
  const hintNode = hint && h("p", { class: "field-hint", id: `${id}-hint` }, hint);
  const fault = h("p", { class: "field-fault", id: `${id}-fault`, role: "alert" });
  const labelNode = h(
    "label",
    { for: id, class: "field-label" },
    label,
    required && h("span", { class: "required", aria: { hidden: "true" } }, " *"),
  );
  const isBox = type === "checkbox";
  return {
    name,
    node: h(
      "div",
      { class: isBox ? "field check" : "field" },
      isBox ? [input, labelNode] : [labelNode, input],
      hintNode,
      fault,
    ),
    input,
    value: () => {
      if (isBox) return input.checked;
      if (type === "number") return input.value === "" ? null : Number(input.value);
      return input.value;
    },
    setFault: (trouble) => showFault(input, fault, trouble),
    focus: () => {
      const folded = input.closest("details");
      if (folded) folded.open = true;
      input.focus();
    },
  };
}

/** Shows an input's error. Empty words clear it. */
export function showFault(input, faultNode, words) {
  faultNode.textContent = words;
  if (words) input.setAttribute("aria-invalid", "true");
  else input.removeAttribute("aria-invalid");
}

function inputOf(type, given, value, options, rows) {
  if (type === "textarea") return h("textarea", { class: "input", rows, spellcheck: "false", ...given, value });
  if (type === "checkbox") return h("input", { type, ...given, checked: Boolean(value) });
  if (type === "select") {
    const select = h("select", { class: "input", ...given }, optionNodes(options));
    if (value !== "") select.value = value;
    return select;
  }
  return h("input", { type, class: "input", autocomplete: "off", spellcheck: "false", ...given, value: value ?? "" });
}

function setBusy(foot, pressed, isBusy) {
  // Use aria-disabled, so that the pressed button keeps the focus.
  for (const each of foot.querySelectorAll("button")) {
    if (isBusy) each.setAttribute("aria-disabled", "true");
    else each.removeAttribute("aria-disabled");
  }
  if (isBusy) pressed.setAttribute("aria-busy", "true");
  else pressed.removeAttribute("aria-busy");
}
