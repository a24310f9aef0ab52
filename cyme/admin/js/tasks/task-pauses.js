/* The pause of one task: its dialog, its words, and a notice for each paused task.

   mayLimit(live, app)                          whether the branch accepts a limit or a pause of a task
   await pauseTask(context, { app, name })      -> true if a task was paused
   await resumeTask(context, limit)
   pauseText(limit)                             "paused for tenant=acme", or ""
   pauseNotice(context, limit, changed)
   pauseOfTask(context, node)(task)             fills the node with that notice while a paused task waits */

import { check, field, openDialog } from "../widgets/dialog.js";
import { limitedTasks } from "../apps/limited-tasks.js";
import { h, refill } from "../dom.js";
import { guarded } from "../instances/instance-actions.js";
import { button, notice } from "../parts.js";
import { taskField } from "./task-fields.js";
import { toast } from "../toast.js";

export function mayLimit(/** @type {Live} */ live, /** @type {string} */ app) {
  if (live.queues.ofApp(app).some(({ name }) => live.queueUsage(app, name)?.is_relayed)) return false;
  const workers = live.runningWorkers(app);
  return live.supervises(app) || !workers.length || workers.some((worker) => worker.abilities.includes("limits"));
}

export function pauseText(/** @type {Schema.LimitReply} */ { is_paused: isPaused, paused_for: values }) {
  if (isPaused) return "paused";
  return values?.length ? `paused for ${values.join(", ")}` : "";
}

export function pauseTask(
  /** @type {Context} */ { api },
  /** @type {{ app: string, name?: string }} */ { app, name = "" },
) {
  const fields = {
    name: taskField({ name: "name", value: name }),
    only: field({
      name: "only",
      label: "Only for",
      placeholder: "tenant=acme",
      hint: "An argument and its value. Leave it empty to pause all calls of the task.",
    }),
  };
  void fields.name.suggest(api, app);
  const pause = async () => {
    const task = fields.name.value().trim();
    check({ name: !task && "Enter the name of a task." });
    const body = { only: fields.only.value().trim() || undefined };
    const limit = await api.post(api.path(app, "limits", task, "pause"), { body });
    toast(`${task} is ${pauseText(limit)}`, limit.warning ? { kind: "warn", detail: limit.warning } : {});
    return true;
  };
  return openDialog({
    title: "Pause a task",
    body: [
      h("p", { class: "lead" }, "Its calls wait at the broker, in all queues of the app. Other tasks go on."),
      h("div", { class: "form" }, fields.name.node, fields.only.node),
    ],
    actions: [{ label: "Cancel" }, { label: "Pause the task", kind: "primary", run: pause, fields }],
  }).done;
}

export async function resumeTask(/** @type {Context} */ { api }, /** @type {Schema.LimitReply} */ { app, name }) {
  await api.post(api.path(app, "limits", name, "resume"));
  toast(`${name} runs again`);
}

export function pauseNotice(/** @type {Context} */ context, /** @type {Schema.LimitReply} */ limit, changed) {
  const resume = async () => {
    await resumeTask(context, limit);
    changed();
  };
  return notice({
    kind: limit.warning ? "warn" : "info",
    title: `The task ${limit.name} is ${pauseText(limit)}`,
    body: limit.warning || "Its calls wait until you resume it. Other tasks go on.",
    actions: [button("Resume the task", { small: true, run: resume, ...guarded(context.session) })],
  });
}

export function pauseOfTask(/** @type {Context} */ context, node) {
  /** @type {ReturnType<typeof limitedTasks>} */
  let limited = null;
  /** @type {Schema.TaskDetailsReply} */
  let waiting = null;
  const draw = () => {
    const limit = limited?.limits.find((each) => each.app === waiting?.app && each.name === waiting.name);
    const words = limit ? pauseText(limit) : "";
    node.hidden = !words;
    refill(node, [words, limit?.warning], () => words && pauseNotice(context, limit, limited.refresh));
  };
  return (/** @type {Schema.TaskDetailsReply} */ task) => {
    waiting = task?.state === "PENDING" ? task : null;
    if (waiting) limited ??= limitedTasks(context, draw);
    draw();
  };
}
