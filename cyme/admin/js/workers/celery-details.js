/* A worker's answers to `celery inspect`, and Celery's commands.

   celeryDetails(context, node)     -> a panel */

import { fill, h } from "../dom.js";
import { moment, NOTHING } from "../format.js";
import { button, failed, link, panel, tabs, time } from "../parts.js";
import { staticTable } from "../table/table-static.js";
import { toast } from "../toast.js";
import { field, openDialog } from "../widgets/dialog.js";
import { waiting } from "../widgets/waiting.js";

/** Each command of the API, with its label and its parameters. */
const COMMANDS = {
  pool_grow: ["Grow the pool", "n"],
  pool_shrink: ["Shrink the pool", "n"],
  autoscale: ["Set the autoscaler's limits", "min", "max"],
  pool_restart: ["Restart the pool"],
  add_consumer: ["Consume from a queue", "queue"],
  cancel_consumer: ["Stop consuming from a queue", "queue"],
  rate_limit: ["Set a task's rate limit", "task", "rate"],
  time_limit: ["Set a task's time limits", "task", "soft", "hard"],
  shutdown: ["Shut down; Cyme cannot start it again"],
};

const PARAMETERS = [
  { name: "n", label: "Processes", type: "number", value: 1 },
  { name: "min", label: "At least", type: "number" },
  { name: "max", label: "At most", type: "number" },
  { name: "queue", label: "Queue" },
  { name: "task", label: "Task" },
  { name: "rate", label: "Rate", hint: "Such as 10/m. 0 removes the limit." },
  { name: "soft", label: "Soft limit in seconds", type: "number", hint: "Empty removes the limit." },
  { name: "hard", label: "Hard limit in seconds", type: "number", hint: "Empty removes the limit." },
];

export function celeryDetails(/** @type {Context} */ context, node) {
  const { api, href, session, signal } = context;
  const content = h("div", { class: "stack" }, waiting());
  // Each look sends the worker several commands, so the panel does not poll, and shows its age.
  const note = h("span");
  let details = null;
  let chosen = "Pool";
  const show = () => details && fill(content, views(details, href)[chosen]());
  const look = () =>
    api.get(api.path("cluster", "unmanaged-workers", node), { signal }).then(
      (found) => {
        details = found;
        fill(note, "Asked ", time(new Date()));
        show();
      },
      (error) => signal.aborted || fill(content, failed(error, look)),
    );
  const options = ["Pool", "Broker", "Queues", "Tasks", "Limits", "Settings", "System"].map((each) => [each, each]);
  const bar = tabs({ label: "Details", value: chosen, options, run: (each) => ((chosen = each), show()) });
  const control = async () => {
    const command = await askCommand(api, node);
    if (command === "shutdown") context.go("workers");
    else if (command) await look();
  };
  const actions = [
    button("Refresh", { small: true, run: look }),
    session.may("operator") && button("Send a command", { small: true, run: control }),
  ];
  void look();
  return panel({ title: "Celery's details", note, actions }, h("div", { class: "stack" }, bar, content));
}

function views(
  /** @type {Schema.WorkerDetailsReply} */ { stats, queues, registered, active, reserved, scheduled, revoked, conf },
  href,
) {
  const { pool, autoscaler, broker, rusage, total, ...others } = stats;
  const taskLink = (uuid) => link(uuid, href("tasks", "-", uuid));
  const tasks = (title, /** @type {Schema.TakenTaskReply[]} */ rows) =>
    table(
      title,
      ["Task", "Id", "Time", "Process"],
      rows.map(({ name, uuid, began_at, eta, pid }) => [
        name,
        taskLink(uuid),
        (began_at ?? eta) && moment(began_at ?? eta),
        pid,
      ]),
    );
  return {
    Pool: () => [pairs("Pool", pool), autoscaler && pairs("Autoscaler", autoscaler), pairs("Worker", others)],
    Broker: () => pairs("Broker", broker),
    Queues: () => queues.map(({ name, ...options }) => pairs(name, options)),
    Tasks: () => [
      tasks("Running", active),
      tasks("Reserved", reserved),
      tasks("Scheduled", scheduled),
      table(
        "Cancelled",
        ["Id"],
        revoked.map((uuid) => [taskLink(uuid)]),
      ),
      pairs("Accepted since the worker started", total),
    ],
    Limits: () =>
      table(
        "Registered tasks",
        ["Task", "Rate limit", "Soft time limit", "Time limit"],
        Object.entries(registered).map(([name, each]) => [
          name,
          each.rate_limit,
          each.soft_time_limit,
          each.time_limit,
        ]),
      ),
    Settings: () => [
      h("p", {}, "Only operators with a token see texts. Secrets stay masked."),
      pairs("Settings", conf),
    ],
    System: () => pairs("Use of resources", typeof rusage === "object" ? rusage : {}),
  };
}

function pairs(title, values) {
  const text = (value) => (typeof value === "string" || value === null ? value : JSON.stringify(value));
  const rows = Object.entries(values ?? {}).map(([name, value]) => [name, text(value)]);
  return table(title, ["Name", "Value"], rows);
}

function table(title, titles, rows) {
  const lines = rows.map(([head, ...cells]) => [head, ...cells.map((cell) => h("td", {}, cell ?? NOTHING))]);
  const frame = { class: "scroll-box", tabindex: "0", role: "region", aria: { label: title } };
  return [
    h("h3", {}, title),
    rows.length ? h("div", frame, staticTable("plain-table", titles, lines)) : h("p", {}, "None."),
  ];
}

/** Resolves to the command that the worker has accepted, or to undefined. */
function askCommand(/** @type {Api} */ api, node) {
  const options = Object.entries(COMMANDS).map(([name, [label]]) => [name, label]);
  const hint = "The change lasts until the worker restarts.";
  const choice = field({ name: "command", label: "Command", type: "select", options, value: "pool_grow", hint });
  const fields = Object.fromEntries(PARAMETERS.map((each) => [each.name, field(each)]));
  const container = h("div", { class: "form" });
  /** @type {() => ReturnType<typeof field>[]} */
  const needed = () => COMMANDS[choice.value()].slice(1).map((name) => fields[name]);
  const show = () => fill(container, ...needed().map((each) => each.node));
  choice.input.addEventListener("change", show);
  show();
  const run = async () => {
    const command = choice.value();
    const body = { command, ...Object.fromEntries(needed().map((each) => [each.name, each.value()])) };
    const { answer } = await api.post(api.path("cluster", "unmanaged-workers", node, "control"), { body });
    toast(`${node}: ${answer}`);
    return command;
  };
  return openDialog({
    title: `Send a command to ${node}`,
    body: h("div", { class: "form" }, choice.node, container),
    actions: [{ label: "Cancel" }, { label: "Send", kind: "primary", run, fields }],
  }).done;
}
