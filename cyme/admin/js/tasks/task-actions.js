/* Actions on tasks.

   await sendTask(context, { app })            -> { app, uuid }, undefined if none was sent
   await retryTask(context, task)              -> true if it was sent again
   await cancelTask(context, task)             -> the branch's reply, false if the user keeps the task
   await showStack(context, task)              -> true if the user ended it; without a uuid, of task.instance */

import { appNames } from "../apps/app-names.js";
import { check, confirm, field, openDialog } from "../widgets/dialog.js";
import { fill, h } from "../dom.js";
import { code, failed } from "../parts.js";
import { argumentFields, readArguments, taskField } from "./task-fields.js";
import { CANCEL_TIMEOUT_MS, reportCancel } from "./task-cancels.js";
import { toast } from "../toast.js";
import { waiting } from "../widgets/waiting.js";

export const IN_CHORD =
  "A chord's callback does not run after a retry. The screen of its workflow shows whether it can continue.";
export const NO_CHAIN = "A task that is sent anew has a new id, and no chain goes on after it.";

const nameOf = (/** @type {TaskRow} */ task) => task.url || task.name || task.uuid || task.instance;

export async function sendTask(
  /** @type {Context} */ { api, live },
  /** @type {{ app?: string }} */ { app: wantedApp = "" } = {},
) {
  await live.ready;
  const apps = appNames(live);
  const fields = {
    app: field({ name: "app", label: "App", type: "select", options: apps, value: wantedApp || apps[0] || "" }),
    name: taskField({ name: "name" }),
    ...argumentFields(),
    queue: field({ name: "queue", label: "Queue", placeholder: "the application's route" }),
    countdown: field({ name: "countdown", label: "Countdown, in seconds", attributes: { inputmode: "decimal" } }),
  };
  const suggest = () => void fields.name.suggest(api, fields.app.value());
  fields.app.input.addEventListener("change", suggest);
  suggest();
  const send = async () => {
    const [app, name, queue, countdown] = ["app", "name", "queue", "countdown"].map((each) =>
      fields[each].value().trim(),
    );
    const { values, faults } = readArguments(fields);
    check({
      name: !name && "Enter the task's name, such as shop.tasks.report.",
      ...faults,
      countdown: !(Number(countdown) >= 0) && "Enter a number of seconds, 0 or more.",
    });
    const body = { name, ...values, queue: queue || undefined, countdown: countdown ? Number(countdown) : undefined };
    const { uuid } = await api.post(api.path(/** @type {string} */ (app), "tasks"), { body });
    return { app, uuid };
  };
  return openDialog({
    title: "Send a task",
    body: [
      h("p", { class: "lead" }, "The application sends the task with its own routes and settings."),
      h(
        "div",
        { class: "form" },
        Object.values(fields).map((each) => each.node),
      ),
    ],
    actions: [{ label: "Cancel" }, { label: "Send", kind: "primary", run: send, fields }],
  }).done;
}

/** Says that another request has run a failure again. */
export function toastEarlier(/** @type {string} */ name, /** @type {Schema.RerunReply} */ { by }) {
  toast(`${name} was run again already`, { kind: "info", detail: `${by} has done that. Nothing was sent now.` });
}

export async function retryTask(/** @type {Context} */ { api }, /** @type {TaskRow} */ task) {
  const { retries = [] } = await api.post(api.path("cluster", "tasks", task.uuid, "retry"));
  const earlier = retries.find((each) => each.rerun && !each.sent);
  if (earlier) {
    toastEarlier(nameOf(task), earlier.rerun);
    return true;
  }
  const isInChord = retries.some((each) => each.in_chord);
  toast(`${nameOf(task)} runs again`, isInChord ? { kind: "warn", detail: IN_CHORD } : {});
  return true;
}

export async function cancelTask(/** @type {Context} */ { api }, /** @type {TaskRow} */ task) {
  const isRunning = task.state === "STARTED";
  const isSure = await confirm({
    title: `Cancel ${nameOf(task)}?`,
    body: isRunning
      ? "The task is running. Cyme ends it at once, even in the middle of its work."
      : "Workers discard the task when they receive it.",
    action: "Cancel the task",
    dismiss: "Keep it",
    danger: true,
  });
  return isSure && cancel(api, task);
}

async function cancel(/** @type {Api} */ api, /** @type {TaskRow} */ task) {
  const path = api.path("cluster", "tasks", task.uuid, "cancel");
  const query = { app: (task.instance && task.app) || "", terminate: task.state === "STARTED" || "" };
  const reply = await api.post(path, { query, timeoutMs: CANCEL_TIMEOUT_MS });
  reportCancel(nameOf(task), reply);
  return reply;
}

export function showStack(/** @type {Context} */ { api }, /** @type {TaskRow} */ task) {
  const container = h("div", {}, waiting());
  const ask = async () => {
    fill(container, waiting());
    try {
      fill(container, stackView(await api.get(api.path("cluster", "tasks", task.uuid ?? task.instance, "stack"))));
    } catch (error) {
      fill(container, failed(error, ask));
    }
  };
  void ask();
  return openDialog({
    title: `Stack of ${nameOf(task)}`,
    size: "large",
    body: container,
    actions: [
      { label: "Refresh", run: async () => (await ask(), false) },
      task.state === "STARTED" && { label: "End the task now", kind: "danger", run: () => cancel(api, task) },
      { label: "Close", kind: "primary" },
    ].filter(Boolean),
  }).done;
}

/** The threads that run tasks come first, and the others are seldom of interest. */
function stackView(/** @type {Schema.StackReply} */ { threads }) {
  const text = (/** @type {Schema.ThreadReply} */ { frames }) =>
    frames.map((frame) => `${frame.function}  ${frame.file}:${frame.line}`).join("\n");
  return threads.map((thread, index) =>
    h("details", { open: index === 0 }, h("summary", {}, thread.name || "Thread"), code(text(thread), { copy: true })),
  );
}
