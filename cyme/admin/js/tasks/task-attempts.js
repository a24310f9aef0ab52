/* The attempts of a task, the first one first, each with what started the next.

   const attempts = attemptList();   attempts.node   attempts.update(task)
   earlierFailures(task)             such as "after 2 failed attempts"; "" if there were none
   runSeconds(task, attempt)         how long an attempt ran; null if that is not known */

import { h, refill } from "../dom.js";
import { duration, millis, plural } from "../format.js";
import { badge, breakable, link, panel, time } from "../parts.js";
import { href } from "../router.js";
import { isFinal, taskBadge } from "./task-view.js";
import { tracebackView } from "./traceback.js";

const CAUSES = {
  retry: "Celery retried the task.",
  redelivery: "The broker delivered the task again.",
  unknown: "The task ran again. No event says why.",
};
const FAILED = new Set(["FAILURE", "RETRY", "LOST", "REJECTED"]);
const INCOMPLETE = "Attempts may be missing, because a part of the history could not be read.";

export function attemptList() {
  const list = h("ol", { class: "attempts" });
  const note = h("p", { class: "quiet-note" }, INCOMPLETE);
  const node = panel({ title: "Attempts" }, list, note);
  node.hidden = true;
  const update = (/** @type {Schema.TaskDetailsReply} */ task) => {
    const attempts = task?.attempts ?? [];
    node.hidden = !attempts.length;
    note.hidden = task?.are_attempts_whole !== false;
    refill(list, [attempts, task?.state], () => attempts.map((each, at) => item(task, each, attempts[at + 1])));
  };
  return { node, update };
}

export function earlierFailures(/** @type {Schema.TaskDetailsReply} */ task) {
  const attempts = task?.attempts ?? [];
  const failures = attempts.filter((each) => each.next_cause && !each.next_uuid && FAILED.has(each.state)).length;
  const hasGap = attempts.at(-1)?.number > attempts.length;
  return failures ? `after ${hasGap ? "at least " : ""}${plural(failures, "failed attempt")}` : "";
}

/** The runtime that the worker measured comes first. The times of the events include their delays. */
export function runSeconds(/** @type {Schema.TaskDetailsReply} */ task, /** @type {Schema.AttemptReply} */ attempt) {
  const isLastSuccess = task.state === "SUCCESS" && attempt === task.attempts?.at(-1);
  if (isLastSuccess && typeof task.runtime_s === "number") return task.runtime_s;
  return attempt?.started_at && attempt.ended_at
    ? (millis(attempt.ended_at) - millis(attempt.started_at)) / 1000
    : null;
}

function item(
  /** @type {Schema.TaskDetailsReply} */ task,
  /** @type {Schema.AttemptReply} */ attempt,
  /** @type {Schema.AttemptReply} */ next,
) {
  const isShownAbove = !attempt.next_cause && isFinal(task.state) && attempt.exception === task.exception;
  const dropped = next ? next.number - attempt.number - 1 : 0;
  return h(
    "li",
    { value: attempt.number },
    h("p", { class: "attempt-head" }, h("strong", {}, `Attempt ${attempt.number}`), stateOf(attempt)),
    !isShownAbove && errorOf(attempt),
    h("p", { class: "attempt-facts" }, factsOf(task, attempt)),
    attempt.next_cause && h("p", { class: "attempt-next" }, causeOf(attempt)),
    dropped > 0 && h("p", { class: "quiet-note" }, `The history has dropped the next ${plural(dropped, "attempt")}.`),
  );
}

function stateOf(/** @type {Schema.AttemptReply} */ { state, next_cause: cause }) {
  if (state === "STARTED" && cause) return badge("no end reported", "warn");
  return state === "RETRY" ? badge("retried", "warn", state) : taskBadge(state);
}

function errorOf(/** @type {Schema.AttemptReply} */ { state, exception, traceback }) {
  if (!exception) return FAILED.has(state) && h("p", { class: "quiet-note" }, "The history does not have its error.");
  return [
    h("p", { class: "problem-text" }, exception),
    traceback && h("details", {}, h("summary", {}, "Traceback"), tracebackView(`${traceback}\n${exception}`)),
  ];
}

function factsOf(/** @type {Schema.TaskDetailsReply} */ task, /** @type {Schema.AttemptReply} */ attempt) {
  const { started_at: start, ended_at: end, worker } = attempt;
  const release = attempt.release ?? attempt.release_number;
  const seconds = runSeconds(task, attempt);
  const facts = [
    start && ["Started ", time(start, "moment")],
    end && ["Ended ", time(end, start ? "clock" : "moment")],
    seconds !== null && `Took ${duration(seconds)}`,
    worker && ["On ", link(breakable(worker), href("workers", worker))],
    release && `Release ${release}`,
  ];
  return facts.filter(Boolean).map((fact) => h("span", {}, fact));
}

function causeOf(/** @type {Schema.AttemptReply} */ { next_cause: cause, next_by: by, next_at: at, next_uuid: uuid }) {
  if (cause !== "operator") return CAUSES[cause];
  const done = uuid ? ["Sent as ", link(uuid, href("tasks", "-", uuid), { class: "mono" })] : "Retried";
  return [done, " by the operator ", h("strong", {}, by), ", ", time(at), "."];
}
