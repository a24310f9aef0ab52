/* The dialogs that change the scaling of an app. Each returns true if it has changed something.

   await editPolicy(context, app, exists)
   await editGroup(context, app, { queues, own, policy })   own: its policy; without queues, the form asks for them
   await switchScaling(context, app, isToPause)
   await turnOff(context, app, groups) */

import { check, confirm, field, openDialog } from "../widgets/dialog.js";
import { h } from "../dom.js";
import { plural, shortly } from "../format.js";
import { toast } from "../toast.js";

const PERIODS = [
  ["", "From now on"],
  ["1h", "For an hour"],
  ["8h", "For 8 hours"],
  ["1d", "For a day"],
];

/** Returns the fields of a policy. An empty one shows the value of `usual` that it stands for. */
function boundsFields(/** @type {Bounds & { until?: string }} */ values, /** @type {Bounds} */ usual = {}) {
  const periods = values.until ? [[values.until, `Until ${shortly(values.until)}`], ...PERIODS] : PERIODS;
  const number = (/** @type {keyof Bounds} */ name, label, hint) =>
    field({ name, label, type: "number", value: values[name] ?? "", placeholder: String(usual[name] ?? ""), hint });
  const seconds = (value) => (value ? `${value}s` : "");
  return {
    wait_under: field({
      name: "wait_under",
      label: "Wait under",
      value: seconds(values.wait_under),
      placeholder: seconds(usual.wait_under),
      hint: "The longest time that a task should wait, such as 30s or 5m.",
    }),
    min: number("min", "Fewest workers", "With 0, the first task starts a worker."),
    max: number("max", "Most workers", "Your own instances count too. Cyme never deletes them."),
    max_concurrency: number(
      "max_concurrency",
      "Most slots of a worker",
      "Pools grow to this size before Cyme adds workers. Leave it empty to keep the app's concurrency.",
    ),
    until: field({ name: "until", label: "Applies", type: "select", options: periods }),
  };
}

const valuesOf = (fields) => Object.fromEntries(Object.entries(fields).map(([name, each]) => [name, each.value()]));
const missingMax = (/** @type {Partial<Schema.ScalingParameters>} */ body) =>
  String(body.max ?? "") ? "" : "Enter the most workers.";

function form(fields) {
  const nodes = Object.values(fields).map((each) => each.node);
  return h("div", { class: "form" }, nodes);
}

/** A form sends all its fields, so it may replace only the policy that it shows. */
const condition = (/** @type {{ tag: string }} */ read) => (read ? { "If-Match": read.tag } : { "If-None-Match": "*" });

export async function editPolicy(/** @type {Context} */ { api }, app, /** @type {boolean} */ exists) {
  const read = exists ? await api.request("GET", api.path(app, "scaling")) : null;
  const fields = boundsFields(read?.data ?? { wait_under: 30, min: 1 });
  const save = async () => {
    const body = valuesOf(fields);
    check({ max: missingMax(body) });
    await api.put(api.path(app, "scaling"), { body, headers: condition(read) });
    toast(`The scaling of ${app} is set`);
    return true;
  };
  return openDialog({
    title: `Scale ${app} by waiting time`,
    body: form(fields),
    actions: [{ label: "Cancel" }, { label: "Save", kind: "primary", run: save, fields }],
  }).done;
}

export async function editGroup(
  /** @type {Context} */ { api },
  app,
  /** @type {{ queues: string[], own: Schema.GroupScalingReply, policy: Schema.ScalingReply }} */ {
    queues,
    own,
    policy,
  },
) {
  const read = own ? await api.request("GET", api.path(app, "scaling", "queues", queues.join(","))) : null;
  const given = Object.fromEntries((read?.data.own ?? []).map((name) => [name, read.data[name]]));
  const bounds = boundsFields(
    { ...given, until: read?.data.until },
    { wait_under: 30, ...policy, min: Math.min(1, policy?.min ?? 1) },
  );
  const hint = "The group is the workers that consume from exactly these queues. Separate them with commas.";
  const named = field({ name: "queues", label: "Queues", required: true, value: queues?.join(",") ?? "", hint });
  const fields = queues ? bounds : { queues: named, ...bounds };
  const path = () => api.path(app, "scaling", "queues", named.value().trim());
  const save = async () => {
    const body = valuesOf(bounds);
    check({ queues: named.value().trim() ? "" : "Enter a queue.", max: policy ? "" : missingMax(body) });
    await api.put(path(), { body, headers: condition(read) });
    toast(`The scaling of ${named.value()} is set`);
    return true;
  };
  const remove = async () => {
    await api.delete(path(), { headers: condition(read) });
    toast(`${named.value()} ${policy ? "follows the app's policy" : "keeps its present workers"}`);
    return true;
  };
  const lead = policy && `Empty fields follow the app's policy. All groups share its ${plural(policy.max, "worker")}.`;
  return openDialog({
    title: `Scale ${queues?.join(", ") ?? `one group of ${app}`} by waiting time`,
    body: [lead && h("p", { class: "lead" }, lead), form(fields)],
    actions: [
      ...(own ? [{ label: "Delete the policy", run: remove }] : []),
      { label: "Cancel" },
      {
        label: "Save",
        kind: "primary",
        run: save,
        fields: queues ? fields : { ...fields, name: named },
        taken: !queues && "This group already has a policy. Change it in the list.",
      },
    ],
  }).done;
}

export async function switchScaling(/** @type {Context} */ { api }, app, isToPause) {
  const body =
    "The workers that Cyme has added finish their tasks and are deleted. Your instances and the policies stay.";
  if (isToPause && !(await confirm({ title: `Pause the scaling of ${app}?`, body, action: "Pause" }))) return false;
  await api.post(api.path(app, "scaling", isToPause ? "pause" : "resume"));
  toast(`The scaling of ${app} ${isToPause ? "is paused" : "continues"}`);
  return true;
}

export async function turnOff(/** @type {Context} */ { api }, app, /** @type {Schema.GroupScalingReply[]} */ groups) {
  const body =
    "The app keeps its present workers. Cyme adds and removes none from now on." +
    (groups.length ? " The policies of its groups are deleted too." : "");
  if (!(await confirm({ title: `Turn off the scaling of ${app}?`, body, action: "Turn off" }))) return false;
  await api.delete(api.path(app, "scaling"));
  toast(`The scaling of ${app} is off`);
  return true;
}

/** After a stop, a deletion or a start of instances, offers to pause or resume the scaling of their apps. */
export async function offerSwitch(/** @type {Context} */ context, /** @type {Schema.InstanceReply[]} */ rows, isStart) {
  const { api, live } = context;
  const paths = /** @type {const} */ (["/cluster/scaling/", "/cluster/scaling/queues/"]);
  const lists = paths.map((path) => api.get(path).catch(() => []));
  const policies = (await Promise.all(lists)).flat();
  const names = new Set(rows.map((row) => row.name));
  for (const app of new Set(rows.map((row) => row.app))) {
    const policy = policies.find((each) => each.app === app);
    const isLeft = (/** @type {Schema.InstanceReply} */ row) =>
      row.is_enabled && !row.scaling?.is_added && !names.has(row.name);
    if (!policy || policy.is_paused !== isStart || (!isStart && live.instances.ofApp(app).some(isLeft))) continue;
    toast(isStart ? `The scaling of ${app} is still paused` : `The scaler may add other workers to ${app}`, {
      kind: "warn",
      action: { label: isStart ? "Resume scaling" : "Pause scaling", run: () => switchScaling(context, app, !isStart) },
    });
  }
}
