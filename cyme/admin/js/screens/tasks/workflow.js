/* The workflow of a task on a time axis, and the button that continues it. */

import { fill, h, refill } from "../../dom.js";
import { count, duration, millis, moment, plural } from "../../format.js";
import { guarded } from "../../instances/instance-actions.js";
import { button, failed, link, notice, panel, screenHead } from "../../parts.js";
import { callLine } from "../../tasks/call-text.js";
import { isFinal, progressText, taskBadge, taskTone } from "../../tasks/task-view.js";
import { toast } from "../../toast.js";
import { confirm } from "../../widgets/dialog.js";
import { poll, waiting } from "../../widgets/waiting.js";
import { styled } from "../../widgets/styles.js";
import { followWorkers } from "../../workers/follow.js";
import { toastEarlier } from "../../tasks/task-actions.js";
import { arePlain, attachHint, WHOLE_WORKFLOWS } from "../../workers/plain.js";

const LOOK_MS = 1_000;
const ENDED_LOOK_MS = 5_000;
const MEMBERS = [10, 50, 500];
const CONFLICT = 409;
const SPANS = { wait: "Waited", run: "Took", try: "An earlier attempt took" };
const TICKS_S = [
  ...[0.001, 0.01, 0.1].flatMap((unit) => [unit, 2 * unit, 5 * unit]),
  ...[1, 60].flatMap((unit) => [1, 2, 5, 10, 20].map((each) => each * unit)),
  ...[1, 2, 6, 12, 24, 48, 168].map((hours) => hours * 3600),
];
const NOT_SENT = "Its time in the queue is not known. task_send_sent_event = True in the sender shows it.";
const TICKS_MAX = 5;

export async function mount(root, /** @type {Context} */ context) {
  // The list of workflows names no app, and its id may be that of a group.
  const isListed = context.params.length === 1;
  const [app, uuid] = isListed ? ["-", ...context.params] : context.params;
  const { api, href, live, session, signal } = context;
  context.setTitle("Workflow");
  const [state, summary, refusal, body] = [h("span"), h("span"), h("div"), h("div", {}, waiting())];
  const hint = h("div");
  const path = api.path("cluster", "workflows", uuid);
  followWorkers(context, () => {});
  let members = MEMBERS[0];

  const unfold = () => {
    members = MEMBERS.find((each) => each > members);
    return look();
  };
  const look = async () => {
    const workflow = await api.get(path, { query: { members }, signal });
    const seconds = (millis(workflow.ended_at) - millis(workflow.began_at)) / 1000;
    const isPlain = arePlain(live, workflow.rows.find((row) => row.app)?.app);
    const steps = progressText(workflow.progress, isPlain);
    refill(state, workflow.state, () => taskBadge(workflow.state));
    fill(summary, `${steps} · ${duration(seconds)} from ${moment(workflow.began_at)}`);
    refill(hint, isPlain, () => isPlain && attachHint(WHOLE_WORKFLOWS));
    resume.hidden = !workflow.may_continue || isPlain;
    const more = members < MEMBERS.at(-1) && unfold;
    refill(body, [workflow, members], () => drawing(workflow, seconds, { app, href, unfold: more }));
    return workflow;
  };
  const resume = button("Continue", {
    icon: "play",
    kind: "primary",
    ...guarded(session),
    run: async () => {
      fill(refusal);
      try {
        if (await continued(api, api.path("cluster", "workflows", uuid, "continue"))) await look();
      } catch (error) {
        if (error.status !== CONFLICT) throw error;
        fill(refusal, notice({ kind: "error", title: "The workflow does not continue", body: error.message }));
      }
    },
  });
  resume.hidden = true;
  let isOpen = false;
  const refresh = async () => {
    isOpen = false;
    try {
      const { progress } = await look();
      isOpen = progress.succeeded + progress.failed + progress.not_sent < progress.total;
    } catch (error) {
      if (!signal.aborted) refill(body, error.message, () => failed(error));
    }
  };

  await styled("workflow");
  if (signal.aborted) return () => {};
  const back = isListed
    ? { href: href("workflows"), label: "Workflows" }
    : { href: href("tasks", app, uuid), label: "Task" };
  fill(
    root,
    screenHead({ title: "Workflow", lead: summary, badge: state, back, actions: [resume] }),
    h("div", { class: "flow-screen" }, refusal, panel({ title: "Steps", actions: [legend()] }, body), hint),
  );
  poll(signal, () => (isOpen ? LOOK_MS : ENDED_LOOK_MS), refresh);
  return () => {};
}

export async function continued(/** @type {Api} */ api, /** @type {"/cluster/workflows/{}/continue/"} */ path) {
  const forecast = await api.post(path, { query: { dry_run: true } });
  if (isRepeated(forecast.retry)) return true;
  const { tasks, following, chords, left_out: leftOut } = forecast;
  const sentences = [
    tasks > 0 && `${plural(tasks, "failed task runs", "failed tasks run")} again, with the same arguments.`,
    following > 0 && `${plural(following, "task follows", "tasks follow")} after that.`,
    chords > 0 && "The stored results are complete, so each chord's callback runs once.",
    leftOut > 0 && `${plural(leftOut, "failed task")} cannot run again: cancelled, lost, or without a kept message.`,
  ];
  if (!(await confirm({ title: "Continue the workflow?", body: sentences.filter(Boolean).join(" ") }))) return false;
  const { retry } = await api.post(path);
  if (isRepeated(retry)) return true;
  const unsent = retry.ended_at ? Math.max(retry.matched - retry.sent, retry.unsure) : 0;
  if (unsent) toast(`${plural(unsent, "task")} could not be sent`, { kind: "warn", detail: retry.reason });
  else toast("The workflow continues");
  return true;
}

/** Says so if another request has continued the workflow. */
function isRepeated(/** @type {Schema.TaskRetryReply} */ { rerun, sent }) {
  if (!rerun || sent) return false;
  toastEarlier("The failed part", rerun);
  return true;
}

function legend() {
  const key = (kind, tone, words) => h("span", {}, h("i", { class: "flow-span", dataset: { kind, tone } }), words);
  return h(
    "p",
    { class: "flow-legend" },
    key("wait", "idle", "waited"),
    key("run", "ok", "ran"),
    key("try", "warn", "earlier attempt"),
    key("run", "bad", "failed"),
  );
}

function drawing(/** @type {Schema.WorkflowReply} */ workflow, seconds, how) {
  const began = millis(workflow.began_at);
  const whole = Math.max(seconds, TICKS_S[0]);
  const tick = TICKS_S.find((each) => whole / each < TICKS_MAX) ?? whole;
  const part = (s) => `${(100 * s) / whole}%`;
  const ticks = Array.from({ length: Math.floor(whole / tick) + 1 }, (_, index) => index * tick);
  const span = (
    /** @type {Schema.WorkflowRowReply} */ row,
    /** @type {Schema.SpanReply} */ { kind, began_at: from, ended_at: to },
  ) => {
    const length = (millis(to) - millis(from)) / 1000;
    return h("i", {
      class: "flow-span",
      title: `${SPANS[kind]} ${duration(length)}`,
      dataset: { kind, tone: kind === "try" ? "warn" : taskTone(row.state) },
      style: { left: part((millis(from) - began) / 1000), width: part(length) },
    });
  };
  const line = (/** @type {Schema.WorkflowRowReply} */ row) =>
    h(
      "li",
      {
        class: "flow-row",
        dataset: { kind: row.kind, state: row.state },
        aria: { current: row.uuid === workflow.uuid || null, level: row.depth + 1 },
        style: { "--depth": row.depth },
      },
      h(
        "div",
        { class: "flow-name" },
        row.follows && h("span", { class: "flow-then", title: "Follows the step before" }, "then "),
        nameOf(row, how),
        callLine(row),
      ),
      h("div", { class: "flow-state" }, taskBadge(row.state)),
      h(
        "div",
        { class: "flow-track" },
        row.spans.map((each) => span(row, each)),
      ),
      h("div", { class: "flow-took" }, took(row)),
      noteOf(row),
    );
  return [
    !workflow.is_whole &&
      notice({
        kind: "warn",
        body: "Some tasks may be missing: events were dropped, some history is away, or there are over 50,000.",
      }),
    h(
      "div",
      { class: "flow", style: { "--tick": part(tick) } },
      h(
        "div",
        { class: "flow-row flow-axis", aria: { hidden: "true" } },
        h(
          "div",
          { class: "flow-track" },
          ticks
            .filter((each) => each < 0.87 * whole)
            .map((each) => h("span", { style: { left: part(each) } }, duration(each))),
        ),
      ),
      h("ol", { class: "plain-list" }, workflow.rows.map(line)),
    ),
  ];
}

function nameOf(
  /** @type {Schema.WorkflowRowReply} */ row,
  /** @type {{ app: string, href: Context["href"], unfold: Function | false }} */ { app, href, unfold },
) {
  if (row.kind === "more") {
    const words = `${count(row.progress.total)} more`;
    return unfold && row.spans.length ? button(words, { small: true, title: "Show more", run: unfold }) : words;
  }
  if (row.kind === "group") return h("strong", { title: row.uuid }, "group");
  const name = row.name || "unknown task";
  return row.spans.length ? link(name, href("tasks", row.app ?? app, row.uuid), { title: row.uuid }) : name;
}

/** The bars show this too, but not to a screen reader or a finger. */
function took(/** @type {Schema.WorkflowRowReply} */ { spans, state, has_whole_wait: isWhole }) {
  const sum = (isWait) =>
    spans
      .filter((each) => (each.kind === "wait") === isWait)
      .reduce((total, each) => total + (millis(each.ended_at) - millis(each.began_at)) / 1000, 0);
  if (!spans.length) return null;
  const hasRun = isFinal(state) || sum(false) > 0;
  return [
    hasRun && duration(sum(false)),
    sum(true) > 0 &&
      h(
        "span",
        { class: "flow-waited", title: isWhole ? null : NOT_SENT },
        ` waited ${isWhole ? "" : "≥ "}${duration(sum(true))}`,
      ),
  ];
}

function noteOf(/** @type {Schema.WorkflowRowReply} */ { progress, retries, exception }) {
  if (!(progress || retries || exception)) return null;
  return h(
    "p",
    { class: "flow-note" },
    progress && progressText(progress),
    retries > 0 && `${plural(retries, "retry", "retries")}${exception ? ": " : ""}`,
    exception && h("span", { class: "problem-text" }, exception),
  );
}
