/* The scaling policy of an app, the load that the scaler sees, and the form that changes the policy.

   const scaling = scalingPanel(context, name);   scaling.node   scaling.close() */

import { check, confirm, field, openDialog } from "../widgets/dialog.js";
import { h, refill } from "../dom.js";
import { count, duration, figure, plural, shortly } from "../format.js";
import { roleRefusal } from "../instances/instance-actions.js";
import { button, facts, failed, notice, panel } from "../parts.js";
import { toast } from "../toast.js";
import { waiting } from "../widgets/waiting.js";

const LOOK_MS = 5_000;

const PERIODS = [
  ["", "From now on"],
  ["1h", "For an hour"],
  ["8h", "For 8 hours"],
  ["1d", "For a day"],
];

export function scalingPanel(context, app) {
  const { api, live, signal } = context;
  const refusal = roleRefusal(context.session);
  const guarded = { small: true, disabled: Boolean(refusal), title: refusal };
  const [body, actions] = [h("div", {}, waiting()), h("span", { class: "scaling-actions" })];
  let timer = 0;
  let isClosed = false;

  const load = async () => {
    let policy = null;
    try {
      [policy] = await api.get("/cluster/scaling/", { query: { app }, signal });
      refill(actions, [policy], () => [
        button(policy ? "Change scaling" : "Set up scaling", { run: () => edit(policy), ...guarded }),
        policy && button("Turn off", { run: turnOff, ...guarded }),
      ]);
      // Asking for the load of an app without a policy would make the branch measure it.
      const wanted = policy && (await api.get(api.path(app, "wanted"), { signal }));
      refill(body, [policy, wanted?.groups, wanted?.obstacles], () => (policy ? shown(policy, wanted) : none()));
    } catch (error) {
      if (!signal.aborted) refill(body, [error.detail], () => [policy && boundsOf(policy), failed(error, load)]);
    }
    clearTimeout(timer);
    if (policy && !isClosed) timer = setTimeout(load, LOOK_MS);
  };
  const edit = async (policy) => {
    if (await editPolicy(context, app, policy)) await load();
  };
  const turnOff = async () => {
    const text = "The app keeps its present workers. Cyme adds and removes none from now on.";
    if (!(await confirm({ title: `Turn off the scaling of ${app}?`, body: text, action: "Turn off" }))) return;
    await api.delete(api.path(app, "scaling"));
    toast(`The scaling of ${app} is off`);
    await load();
  };

  const unsubscribe = live.events.subscribe((fresh) => {
    if (!fresh.some((event) => event.app === app && event.kind.startsWith("scaling."))) return;
    // The policy may arrive at this branch after its event.
    clearTimeout(timer);
    timer = setTimeout(load, 500);
  });
  void load();
  return {
    node: panel({ title: "Scaling", actions: [actions] }, body),
    close: () => {
      isClosed = true;
      clearTimeout(timer);
      unsubscribe();
    },
  };
}

const none = () => h("p", { class: "quiet-note" }, "Cyme can add and remove workers so that tasks do not wait long.");

function boundsText({ min, max, wait_under, max_concurrency }) {
  const slots = max_concurrency ? ` of up to ${plural(max_concurrency, "slot")}` : "";
  const from = min === max ? "" : `${min} to `;
  return `${from}${plural(max, "worker")}${slots}, for a wait under ${duration(wait_under)}`;
}

function boundsOf(policy, more = []) {
  const then = policy.standing ? boundsText(policy.standing) : "No scaling";
  return facts([
    ["Policy", boundsText(policy)],
    ...(policy.until ? [[`After ${shortly(policy.until)}`, then]] : []),
    ...more,
  ]);
}

function shown(policy, wanted) {
  return [
    wanted.obstacles.map((text) =>
      notice({ kind: "warn", title: "The scaler cannot keep the waiting time", body: text }),
    ),
    boundsOf(
      policy,
      wanted.groups.map((group) => [
        `${group.queues.length === 1 ? "Queue" : "Queues"} ${group.queues.join(", ")}`,
        loadText(group),
      ]),
    ),
  ];
}

function loadText({ workers, wanted, waiting: tasks, wait_s, arrival_rate, runtime_s }) {
  return [
    plural(workers, "worker") + (wanted === workers ? "" : ` (${count(wanted)} wanted)`),
    `${count(tasks)} waiting` + (tasks && wait_s !== null ? ` for about ${duration(wait_s)}` : ""),
    arrival_rate > 0 && `${figure(arrival_rate)} tasks a second`,
    runtime_s > 0 && `${duration(runtime_s)} a task`,
  ]
    .filter(Boolean)
    .join(", ");
}

function editPolicy({ api }, app, policy) {
  const number = (name, label, value, hint) => field({ name, label, type: "number", value: value ?? "", hint });
  const fields = {
    wait_under: field({
      name: "wait_under",
      label: "Wait under",
      value: `${policy?.wait_under ?? 30}s`,
      hint: "The longest time that a task should wait, such as 30s or 5m.",
    }),
    min: number("min", "Fewest workers", policy?.min ?? 1, "With 0, the first task starts a worker."),
    max: number("max", "Most workers", policy?.max, "Your own instances count too. Cyme never deletes them."),
    max_concurrency: number(
      "max_concurrency",
      "Most slots of a worker",
      policy?.max_concurrency,
      "Pools grow to this size before Cyme adds workers. Leave it empty to keep the app's concurrency.",
    ),
    until: field({ name: "until", label: "Applies", type: "select", options: PERIODS }),
  };
  const save = async () => {
    const body = Object.fromEntries(Object.entries(fields).map(([name, each]) => [name, each.value()]));
    check({ max: String(body.max ?? "") ? "" : "Enter the most workers." });
    await api.put(api.path(app, "scaling"), { body });
    toast(`The scaling of ${app} is set`);
    return true;
  };
  return openDialog({
    title: `Scale ${app} by waiting time`,
    body: h(
      "div",
      { class: "form" },
      Object.values(fields).map((each) => each.node),
    ),
    actions: [{ label: "Cancel" }, { label: "Save", kind: "primary", run: save, fields }],
  }).done;
}
