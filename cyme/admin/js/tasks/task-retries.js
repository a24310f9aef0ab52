/* Runs many failed tasks again: counts them, asks for a speed, and shows the progress.

   await retryMany(context, filters, "last hour")    -> true if a retry was started */

import { check, field, openDialog } from "../widgets/dialog.js";
import { h, write } from "../dom.js";
import { count, duration, plural } from "../format.js";
import { button, meter } from "../parts.js";
import { missingPeriods } from "./missing-periods.js";
import { IN_CHORD, NO_CHAIN } from "./task-actions.js";
import { takenTasks } from "./taken-tasks.js";
import { toast } from "../toast.js";

const POLL_MS = 1_000;
/** Grouping failures costs more than reading the progress. */
const POLLS_PER_OUTCOME = 3;
const RATE = 100;
const RATE_MAX = 10_000;

/** @typedef {Partial<Record<keyof Schema.RetryParameters, any>>} Filters */
/** @typedef {ReturnType<typeof sumOf>} Sums */

export async function retryMany(/** @type {Context} */ context, /** @type {Filters} */ filters, period = "") {
  const { api } = context;
  const path = api.path("cluster", "tasks", "retry");
  const trial = await api.post(path, { query: { ...filters, anew: true, dry_run: true } });
  const found = await counted(api, path, trial);
  // Tasks that fail while the dialog is open are not in its number, so they are not sent.
  const until = filters.until ?? trial[0]?.began_at;
  const { kept, recorded } = found;
  const caveats = `${notes(found)} ${found.reason}`.trim();
  const gaps = missingPeriods(context);
  await gaps.show({ app: filters.app, since: filters.since, until: filters.until });
  if (!kept && !recorded) {
    const missing = gaps.node.querySelector("summary")?.textContent;
    const detail = missing ? `${caveats} ${missing}.`.trim() : caveats;
    toast("No failed task can be run again", { kind: "info", detail });
    return false;
  }
  const rate = field({
    name: "rate",
    label: "Tasks a second",
    type: "number",
    value: RATE,
    attributes: { min: "0", step: "any" },
  });
  const lasting = h("p", { class: "quiet-note", role: "status" });
  const estimate = () =>
    write(lasting, rate.value() > 0 ? `Sending takes about ${duration((kept + recorded) / rate.value())}.` : "");
  rate.input.addEventListener("input", estimate);
  estimate();
  const start = (/** @type {boolean} */ anew) => () => {
    check({
      rate: !(rate.value() > 0 && rate.value() <= RATE_MAX) && `Enter a number over 0, up to ${count(RATE_MAX)}.`,
    });
    return api.post(path, { query: { ...filters, until, anew, rate: rate.value() } });
  };
  const part = (words, tasks, total) => total > 0 && [h("p", {}, words), takenTasks(tasks, total)];
  /** @type {Schema.TaskRetryReply[]} */
  const begun = await openDialog({
    title: titleOf(found),
    size: "small",
    body: h(
      "div",
      { class: "form" },
      h("p", {}, `${selection(filters, period)} ${caveats}`),
      gaps.node,
      part("Each task is sent again with its original arguments.", found.keptTasks, kept),
      part(anewWords(recorded), found.recordedTasks, recorded),
      rate.node,
      lasting,
    ),
    actions: [
      { label: "Cancel" },
      recorded > 0 && { label: anewLabel(found), run: start(true), fields: { rate } },
      kept > 0 && { label: `Run ${count(kept)} again`, kind: "primary", run: start(false), fields: { rate } },
    ].filter(Boolean),
  }).done;
  if (!begun) return false;
  await followRetries(api, path, begun, { filters, total: kept + (begun[0].anew ? recorded : 0) });
  return true;
}

function titleOf(/** @type {Sums} */ { matched, kept, recorded }) {
  const all = plural(matched, "task");
  return `Run ${kept + recorded < matched ? `${count(kept + recorded)} of ${all}` : all} again?`;
}

function anewWords(/** @type {number} */ recorded) {
  const tasks = plural(recorded, "task has", "tasks have");
  return `${tasks} no kept message, and can be sent anew with these recorded arguments. ${NO_CHAIN}`;
}

function anewLabel(/** @type {Sums} */ { kept, recorded }) {
  return kept ? `Run all ${count(kept + recorded)}` : `Send ${count(recorded)} anew`;
}

/** Returns a sentence that names the filters which choose the tasks. */
function selection(/** @type {Filters} */ { q, app, queue, name, instance, worker, failure }, period) {
  const parts = [
    name && `named ${name}`,
    app && `of the app ${app}`,
    queue && `from the queue ${queue}`,
    instance && `on the instance ${instance}`,
    worker && `on the worker ${worker}`,
    q && `with “${q}”`,
    failure && "of this group",
    period && `that failed in the ${period}`,
  ].filter(Boolean);
  return parts.length ? `These are the tasks ${parts.join(" ")}.` : "";
}

/** Waits until each broker has been searched, and returns the sums. */
async function counted(
  /** @type {Api} */ api,
  /** @type {"/cluster/tasks/retry/"} */ path,
  /** @type {Schema.TaskRetryReply[]} */ begun,
) {
  let retries = begun;
  while (retries.some((each) => each.state === "running")) {
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
    retries = await latest(api, path, begun);
  }
  return sumOf(retries);
}

/** Returns the progress of this page's retries. Other users may have started more. */
async function latest(
  /** @type {Api} */ api,
  /** @type {"/cluster/tasks/retry/"} */ path,
  /** @type {Schema.TaskRetryReply[]} */ begun,
) {
  const now = new Map((await api.get(path)).map((each) => [each.id, each]));
  return begun.map((each) => now.get(each.id) ?? { ...each, state: "stopped" });
}

function sumOf(/** @type {Schema.TaskRetryReply[]} */ retries) {
  const sum = (/** @type {NumberField<Schema.TaskRetryReply>} */ member) =>
    retries.reduce((all, each) => all + (each[member] ?? 0), 0);
  return {
    // A reply lists the tasks without a kept message first.
    recordedTasks: retries.flatMap((each) => each.tasks.slice(0, each.recorded)),
    keptTasks: retries.flatMap((each) => each.tasks.slice(each.recorded)),
    matched: sum("matched"),
    recorded: sum("recorded"),
    refused: sum("refused"),
    unsure: sum("unsure"),
    expected: sum("expected"),
    kept: sum("kept"),
    sent: sum("sent"),
    succeeded: sum("succeeded"),
    cancelled: sum("cancelled"),
    notKept: Math.max(0, sum("not_kept") - sum("recorded")),
    inChord: sum("in_chord"),
    reason: retries
      .map((each) => each.reason)
      .filter(Boolean)
      .join(" "),
  };
}

function notes(/** @type {Sums} */ { succeeded, cancelled, notKept, inChord, expected, refused, unsure }) {
  return [
    expected && `${plural(expected, "task")} failed with an expected error, and will not run again.`,
    refused && `${plural(refused, "task was", "tasks were")} refused.`,
    unsure && `${plural(unsure, "task")} may have been sent before a request was cut off, and will not be sent.`,
    succeeded && `${plural(succeeded, "task")} succeeded since, and will not run again.`,
    cancelled && `${plural(cancelled, "task was", "tasks were")} cancelled, and will not run again.`,
    notKept && `${plural(notKept, "task")} cannot run again: no message was kept, and the record is not enough.`,
    inChord && `${plural(inChord, "task is", "tasks are")} in a chord. ${IN_CHORD}`,
  ]
    .filter(Boolean)
    .join(" ");
}

function followRetries(
  /** @type {Api} */ api,
  /** @type {"/cluster/tasks/retry/"} */ path,
  /** @type {Schema.TaskRetryReply[]} */ begun,
  /** @type {{ filters: Filters, total: number }} */ { filters, total },
) {
  const bar = meter(0, 1, "Progress");
  const words = h("p", { role: "status" });
  const outcome = h("p", { role: "status" });
  const stop = button("Stop", {
    icon: "stop",
    small: true,
    title: "Stop all retries that are under way",
    run: () => api.delete(path),
  });
  let retries = begun;
  let polls = 0;
  let timer = 0;
  const show = () => {
    const now = sumOf(retries);
    const isOver = retries.every((each) => each.state !== "running");
    bar.update(now.sent, Math.max(total, now.sent));
    bar.node.dataset.tone = "ok"; // a full meter is a warning elsewhere
    stop.hidden = isOver;
    const sent = isOver ? `${plural(now.sent, "task")} sent again.` : `${count(now.sent)} of ${count(total)} sent.`;
    write(words, `${sent} ${notes(now)} ${now.reason}`.trim());
  };
  const look = async () => {
    try {
      if (!stop.hidden) retries = await latest(api, path, begun);
      show();
      if (++polls % POLLS_PER_OUTCOME === 0) write(outcome, await failuresSince(api, filters, begun[0].began_at));
    } catch (error) {
      write(outcome, error.message);
    }
    if (words.isConnected) timer = setTimeout(look, POLL_MS);
  };
  show();
  timer = setTimeout(look, POLL_MS);
  return openDialog({
    title: "Running tasks again",
    size: "small",
    body: h(
      "div",
      { class: "form" },
      words,
      bar.node,
      outcome,
      h("p", { class: "quiet-note" }, "The retry continues if you close this dialog."),
      h("div", {}, stop),
    ),
    actions: [{ label: "Close", kind: "primary" }],
    onClose: () => clearTimeout(timer),
  }).done;
}

async function failuresSince(/** @type {Api} */ api, /** @type {Filters} */ { failure, until: _, ...filters }, since) {
  const { groups } = await api.get("/cluster/failures/", { query: { ...filters, since } });
  const number = groups.filter(({ id }) => !failure || id === failure).reduce((sum, each) => sum + each.count, 0);
  const how = failure ? "failed in this way" : "failed";
  return `${number ? plural(number, "task has", "tasks have") : "No task has"} ${how} since the retry began.`;
}
