/* Shows the state and the result of a task. */

import { isMap, parseJson } from "../api.js";
import { h } from "../dom.js";
import { count, millis } from "../format.js";
import { badge, code } from "../parts.js";
import { tracebackView } from "./traceback.js";

const TEXT_CHARS_MAX = 200_000;
const RESPONSE_FIELDS = ["status_code", "url", "headers", "content"];

/** The states of Celery and of its events, as one word and its tone. */
const STATES = {
  PENDING: ["waiting", "idle"],
  SENT: ["sent", "info"],
  RECEIVED: ["received", "info"],
  SCHEDULED: ["scheduled", "idle"],
  STARTED: ["running", "info"],
  SUCCESS: ["done", "ok"],
  SUCCEEDED: ["done", "ok"],
  FAILURE: ["failed", "bad"],
  FAILED: ["failed", "bad"],
  RETRY: ["retrying", "warn"],
  RETRIED: ["retrying", "warn"],
  REVOKED: ["cancelled", "warn"],
  REJECTED: ["rejected", "bad"],
  LOST: ["lost", "bad"],
  UNKNOWN: ["unknown", "warn"],
  REQUEUED: ["waiting", "idle"],
  NOT_SENT: ["not sent", "warn"],
  PLANNED: ["planned", "idle"],
};

const FINAL_STATES = ["SUCCESS", "SUCCEEDED", "FAILURE", "FAILED", "REVOKED", "REJECTED", "LOST", "UNKNOWN", "CURED"];

export const taskTone = (state) => STATES[state]?.[1] ?? "idle";

/** Plain workers report only the steps that they have received, so the total is not known. */
export function progressText(
  /** @type {Schema.WorkflowProgressReply} */ { total, succeeded, failed, not_sent: notSent },
  isPlain = false,
) {
  const done = isPlain
    ? `${count(total)} seen, ${count(succeeded)} done`
    : `${count(succeeded)} of ${count(total)} done`;
  const parts = [done, failed && `${count(failed)} failed`, notSent && `${count(notSent)} not sent`];
  return parts.filter(Boolean).join(", ");
}

/** Celery has no state for a task whose ETA has not come. */
export function shownState(state, dueAt) {
  return ["PENDING", "RECEIVED"].includes(state) && millis(dueAt) > Date.now() ? "SCHEDULED" : state;
}

/** The state of a task as a badge. */
export function taskBadge(state) {
  const [word, tone] = STATES[String(state).toUpperCase()] ?? [String(state).toLowerCase(), "idle"];
  return badge(word, tone, String(state));
}

/** Whether a task's state is final. */
export function isFinal(state) {
  return FINAL_STATES.includes(String(state).toUpperCase());
}

/** Shows a result: the HTTP response of a URL task, or the value of any other task. */
export function resultView(/** @type {Schema.TaskResultReply} */ { state, result, traceback }) {
  if (state === "FAILURE" || traceback) return failureView(result, traceback);
  if (isResponse(result)) return responseView(result);
  return h("div", { class: "task-result" }, codeBlock("Value", pretty(result)));
}

/** Other tasks return a status_code too, and the view of a response would hide the rest of their value. */
function isResponse(result) {
  return isMap(result) && RESPONSE_FIELDS.every((name) => name in result);
}

export function failureView(result, traceback) {
  const message = formatException(result);
  return h(
    "div",
    { class: "task-result" },
    h("p", { class: "problem-text" }, message || "The task failed without an error message."),
    traceback ? figure("Traceback", tracebackView(traceback.slice(-TEXT_CHARS_MAX))) : null,
  );
}

function formatException(result) {
  if (typeof result === "string") return result;
  const { exc_type: kind, exc_message: message = "" } = result ?? {};
  if (!kind) return pretty(result);
  // The message of an event already includes the class: ValueError('no stock').
  return String(message).startsWith(`${kind}(`) ? message : `${kind}: ${message}`;
}

function responseView(
  /** @type {{ status_code: number, url: string, headers: object, content: string, encoding: string }} */ response,
) {
  const isGood = response.status_code < 400;
  const headers = Object.entries(response.headers ?? {});
  return h(
    "div",
    { class: "task-result" },
    h(
      "p",
      { class: "task-answer" },
      badge(`HTTP ${response.status_code}`, isGood ? "ok" : "bad"),
      " ",
      h("span", { class: "mono wrap-anywhere" }, response.url ?? ""),
    ),
    headers.length ? headerTable(headers) : null,
    contentView(response),
  );
}

function headerTable(headers) {
  return h(
    "details",
    {},
    h("summary", {}, `${headers.length} headers`),
    h(
      "table",
      { class: "header-table" },
      h(
        "tbody",
        {},
        headers.map(([name, value]) =>
          h(
            "tr",
            {},
            h("th", { scope: "row", class: "mono" }, name),
            h("td", { class: "mono wrap-anywhere" }, String(value)),
          ),
        ),
      ),
    ),
  );
}

function contentView({ content, encoding, headers }) {
  if (encoding === "base64") {
    const bytes = Math.floor((String(content).length * 3) / 4);
    return codeBlock(`Content, ${bytes} bytes of binary data, in base64`, String(content));
  }
  if (!content) return h("p", { class: "quiet-note" }, "The response has no content.");
  return codeBlock("Content", prettyText(String(content), headers));
}

function prettyText(text, headers = {}) {
  const type = Object.entries(headers).find(([name]) => name.toLowerCase() === "content-type")?.[1];
  if (!/json/.test(String(type ?? "")) && !/^\s*[[{]/.test(text)) return text;
  try {
    return JSON.stringify(parseJson(text), null, 2);
  } catch {
    return text;
  }
}

function pretty(value) {
  return value === undefined ? "" : JSON.stringify(value, null, 2);
}

function codeBlock(title, text) {
  const shown = text.length > TEXT_CHARS_MAX ? `${text.slice(0, TEXT_CHARS_MAX)}\n…` : text;
  return figure(title, code(shown, { copy: true }));
}

export const figure = (title, ...parts) => h("figure", { class: "code-block" }, h("figcaption", {}, title), ...parts);
