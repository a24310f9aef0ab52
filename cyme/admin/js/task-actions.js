/* What people do to tasks.

   await sendTask(context, { app })            -> { app, uuid }, undefined if none was sent
   await retryTask(context, task)              -> true if it was sent again
   await cancelTask(context, task)             -> true if it was cancelled
   await retryMany(context, filters, "last hour")
                                               runs failed tasks again, once their number was seen
   await showStack(context, task)              where it hangs; without a uuid, all of task.instance */

import { appNames } from "./app-names.js";
import { check, confirm, field, openDialog } from "./dialog.js";
import { fill, h, write } from "./dom.js";
import { count, plural } from "./format.js";
import { code, failed, meter } from "./parts.js";
import { argumentFields, readArguments, taskField } from "./task-fields.js";
import { toast } from "./toast.js";
import { waiting } from "./waiting.js";

const POLL_MS = 1_000;
const RATE = 100;

const nameOf = (task) => task.url || task.name || task.uuid || task.instance;

export async function sendTask({ api, live }, { app: wantedApp = "" } = {}) {
  await live.ready;
  const apps = appNames(live);
  const fields = {
    app: field({ name: "app", label: "App", type: "select", options: apps, value: wantedApp || apps[0] || "" }),
    name: taskField({ name: "name" }),
    ...argumentFields(),
    queue: field({ name: "queue", label: "Queue", placeholder: "as the application routes it" }),
    countdown: field({ name: "countdown", label: "Not before, in seconds", attributes: { inputmode: "decimal" } }),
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
      name: !name && "The task's name, such as shop.tasks.report.",
      ...faults,
      countdown: !(Number(countdown) >= 0) && "Seconds, 0 or more.",
    });
    const body = { name, ...values, queue: queue || undefined, countdown: countdown ? Number(countdown) : undefined };
    const { uuid } = await api.post(api.path(app, "tasks"), { body });
    return { app, uuid };
  };
  return openDialog({
    title: "Send a task",
    body: [
      h("p", { class: "lead" }, "The application sends it as its own settings say."),
      h(
        "div",
        { class: "form" },
        Object.values(fields).map((each) => each.node),
      ),
    ],
    actions: [{ label: "Cancel" }, { label: "Send", kind: "primary", run: send, fields }],
  }).done;
}

export async function retryTask({ api }, task) {
  await api.post(api.path("cluster", "tasks", task.uuid, "retry"));
  toast(`${nameOf(task)} runs again`);
  return true;
}

export async function cancelTask({ api }, task) {
  const isRunning = task.state === "STARTED";
  const isSure = await confirm({
    title: `Cancel ${nameOf(task)}?`,
    body: isRunning
      ? "It runs at this moment. Its process is ended, whatever it does."
      : "No worker runs it any more, whenever it is delivered.",
    action: "Cancel the task",
    danger: true,
  });
  if (!isSure) return false;
  await api.post(api.path("cluster", "tasks", task.uuid, "cancel"), { query: { terminate: isRunning || "" } });
  toast(`${nameOf(task)} was cancelled`);
  return true;
}

export function showStack({ api }, task) {
  const place = h("div", {}, waiting());
  const ask = async () => {
    fill(place, waiting());
    try {
      fill(place, stackView(await api.get(api.path("cluster", "tasks", task.uuid ?? task.instance, "stack"))));
    } catch (error) {
      fill(place, failed(error, ask));
    }
  };
  void ask();
  return openDialog({
    title: `Where ${nameOf(task)} is at this moment`,
    size: "large",
    body: place,
    actions: [
      { label: "Look again", run: async () => (await ask(), false) },
      { label: "Close", kind: "primary" },
    ],
  }).done;
}

/** The threads that run tasks come first, and the others are seldom of interest. */
function stackView({ threads }) {
  const text = ({ frames }) => frames.map((frame) => `${frame.function}  ${frame.file}:${frame.line}`).join("\n");
  return threads.map((thread, index) =>
    h("details", { open: index === 0 }, h("summary", {}, thread.name || "Thread"), code(text(thread), { copy: true })),
  );
}

/** Counts first: what is confirmed is that number, and what is left out is told. */
export async function retryMany({ api }, filters, period = "") {
  const path = api.path("cluster", "tasks", "retry");
  const found = await counted(api, path, await api.post(path, { query: { ...filters, dry_run: true } }));
  if (!found.kept) {
    toast("No failed task can be run again", { kind: "info", detail: leftOut(found) });
    return false;
  }
  const isSure = await confirm({
    title: `Run ${plural(found.kept, "task")} again?`,
    body: h(
      "div",
      {},
      h(
        "p",
        {},
        `${period && `They failed in the ${period}. `}Each is sent again as it was, at most ${RATE} a second.`,
      ),
      h("p", { class: "quiet-note" }, leftOut(found)),
    ),
    action: `Run ${count(found.kept)} again`,
  });
  if (!isSure) return false;
  return followRetries(api, path, await api.post(path, { query: { ...filters, rate: RATE } }));
}

/** Waits until each broker was looked through, and returns the sums. */
async function counted(api, path, begun) {
  let retries = begun;
  while (retries.some((each) => each.state === "running")) {
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
    retries = await latest(api, path, begun);
  }
  return sumOf(retries);
}

/** How it goes with those that were begun here: others may have begun some too. */
async function latest(api, path, begun) {
  const now = new Map((await api.get(path)).map((each) => [each.id, each]));
  return begun.map((each) => now.get(each.id) ?? { ...each, state: "stopped" });
}

function sumOf(retries) {
  const sum = (member) => retries.reduce((all, each) => all + (each[member] ?? 0), 0);
  return {
    matched: sum("matched"),
    kept: sum("kept"),
    sent: sum("sent"),
    succeeded: sum("succeeded"),
    notKept: sum("not_kept"),
    reason: retries
      .map((each) => each.reason)
      .filter(Boolean)
      .join(" "),
  };
}

function leftOut({ succeeded, notKept }) {
  return [
    succeeded ? `${count(succeeded)} succeeded since and are left out.` : "",
    notKept ? `Of ${count(notKept)} the message was not kept.` : "",
  ]
    .filter(Boolean)
    .join(" ");
}

function followRetries(api, path, begun) {
  const bar = meter(0, 1, "Progress");
  const words = h("p", { role: "status" });
  let timer = 0;
  const tell = (retries) => {
    const now = sumOf(retries);
    const isOver = retries.every((each) => each.state !== "running");
    bar.update(now.sent, isOver ? now.sent || 1 : now.matched);
    bar.node.dataset.tone = "ok"; // a full meter is a warning elsewhere
    write(
      words,
      `${plural(now.sent, "task")} ${isOver ? "run again" : "sent so far"}. ${leftOut(now)} ${now.reason}`.trim(),
    );
    if (!isOver) timer = setTimeout(look, POLL_MS);
  };
  const look = async () => tell(await latest(api, path, begun).catch(() => begun));
  tell(begun);
  return openDialog({
    title: "Running tasks again",
    size: "small",
    body: [words, bar.node, h("p", { class: "quiet-note" }, "It goes on if you close this.")],
    actions: [{ label: "Close", kind: "primary", run: () => true }],
    onClose: () => clearTimeout(timer),
  }).done;
}
