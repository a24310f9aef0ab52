/* The scaling policies of an app and its groups, the load that the scaler sees, and their forms.

   const scaling = scalingPanel(context, name);   scaling.node   scaling.close() */

import { editGroup, editPolicy, switchScaling, turnOff } from "./scaling-forms.js";
import { h, keepFocus, refill } from "../dom.js";
import { count, duration, figure, plural, shortly } from "../format.js";
import { roleRefusal } from "../instances/instance-actions.js";
import { button, facts, failed, notice, panel } from "../parts.js";
import { waiting } from "../widgets/waiting.js";

const LOOK_MS = 5_000;

export function scalingPanel(/** @type {Context} */ context, app) {
  const { api, live, signal } = context;
  const refusal = roleRefusal(context.session);
  const guarded = { small: true, disabled: Boolean(refusal), title: refusal };
  const [figures, adder] = [h("div", {}, waiting()), h("div")];
  const [body, actions] = [
    h("div", { class: "scaling-body" }, figures, adder),
    h("span", { class: "scaling-actions" }),
  ];
  let timer = 0;
  let isClosed = false;

  const act = (change) => async () => {
    if (await change()) await load();
  };
  const control = (label, change) => button(label, { run: act(change), ...guarded });
  const load = async () => {
    /** @type {(Schema.ScalingReply | Schema.GroupScalingReply)[]} */
    let all = [];
    try {
      const [[policy], groups] = await Promise.all([
        api.get("/cluster/scaling/", { query: { app }, signal }),
        api.get("/cluster/scaling/queues/", { query: { app }, signal }),
      ]);
      all = policy ? [policy, ...groups] : groups;
      const isPaused = all[0]?.is_paused;
      refill(actions, [policy, all.length, isPaused], () => [
        control(policy ? "Change scaling" : "Set up scaling", () => editPolicy(context, app, Boolean(policy))),
        all.length > 0 && control(isPaused ? "Resume" : "Pause", () => switchScaling(context, app, !isPaused)),
        all.length > 0 && control("Turn off", () => turnOff(context, app, groups)),
      ]);
      // Asking for the load of an app without a policy would make the branch measure it.
      const wanted = all.length ? await api.get(api.path(app, "wanted"), { signal }) : null;
      const edit = (queues, own) => () => editGroup(context, app, { queues, own, policy });
      const editor = (queues, own) => {
        const node = control(own ? "Change" : "Set a policy", edit(queues, own));
        node.setAttribute("aria-label", `${own ? "Change the" : "Set a"} policy of ${queues.join(", ")}`);
        return node;
      };
      keepFocus(figures, () =>
        refill(figures, [all, wanted?.groups, wanted?.obstacles], () =>
          wanted ? shown(policy, groups, wanted, editor) : none(),
        ),
      );
      refill(adder, [policy], () => control("Scale one group", edit(null, null)));
    } catch (error) {
      if (!signal.aborted) refill(figures, [error.detail], () => failed(error, load));
    }
    clearTimeout(timer);
    if (all.length && !isClosed) timer = setTimeout(load, LOOK_MS);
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

const none = () => h("p", { class: "quiet-note" }, "Cyme can add and remove instances so that tasks do not wait long.");

function boundsText(/** @type {Schema.BoundsReply} */ { min, max, wait_under, max_concurrency }) {
  const slots = max_concurrency ? ` of up to ${plural(max_concurrency, "slot")}` : "";
  const from = min === max ? "" : `${min} to `;
  return `${from}${plural(max, "worker")}${slots}, for a wait under ${duration(wait_under)}`;
}

function shown(
  /** @type {Schema.ScalingReply} */ policy,
  /** @type {Schema.GroupScalingReply[]} */ groups,
  /** @type {Schema.WantedReply} */ wanted,
  editor,
) {
  const [{ is_paused, paused_until }] = policy ? [policy] : groups;
  const loads = new Map(wanted.groups.map((each) => [String(each.queues), each]));
  const policies = new Map(groups.map((each) => [String(each.queues), each]));
  const rows = [
    ...new Map(/** @type {[string, Schema.GroupReply | Schema.GroupScalingReply][]} */ ([...loads, ...policies])),
  ].map(([key, { queues }]) => {
    const [load, own] = [loads.get(key), policies.get(key)];
    const then = own?.standing ? boundsText(own.standing) : policy ? "the app's policy" : "no scaling";
    const bounds = own && boundsText(own) + (own.until ? `, until ${shortly(own.until)}; then ${then}` : "");
    return [
      `${queues.length === 1 ? "Queue" : "Queues"} ${queues.join(", ")}`,
      h(
        "div",
        { class: "scaling-group" },
        h(
          "div",
          {},
          load && h("div", {}, loadText(load)),
          h("div", { class: "quiet-note" }, bounds || (policy ? "The app's policy" : "Not scaled")),
        ),
        editor(queues, own),
      ),
    ];
  });
  return [
    is_paused &&
      notice({
        kind: "warn",
        title: `The scaling is paused${paused_until ? ` until ${shortly(paused_until)}` : ""}`,
        body: "Cyme adds no workers, however many tasks wait.",
      }),
    wanted.obstacles.map((text) =>
      notice({ kind: "warn", title: "The scaler cannot keep the waiting time", body: text }),
    ),
    facts([
      ["Policy", policy ? boundsText(policy) : "Only groups with a policy scale"],
      policy?.until && [`After ${shortly(policy.until)}`, policy.standing ? boundsText(policy.standing) : "No scaling"],
      ...rows,
    ]),
  ];
}

function loadText(
  /** @type {Schema.GroupReply} */ { workers, wanted, waiting: tasks, wait_s, arrival_rate, runtime_s },
) {
  return [
    plural(workers, "worker") + (wanted === workers ? "" : ` (${count(wanted)} wanted)`),
    `${count(tasks)} waiting` + (tasks && wait_s !== null ? ` for about ${duration(wait_s)}` : ""),
    arrival_rate > 0 && `${figure(arrival_rate)} tasks a second`,
    runtime_s > 0 && `${duration(runtime_s)} a task`,
  ]
    .filter(Boolean)
    .join(", ");
}
