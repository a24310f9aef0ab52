/* The dialog that creates an instance.

   await createInstance(context, { app })   -> the name of the new instance, undefined if none */

import { appNames } from "../apps/app-names.js";
import { check, field, openDialog } from "../widgets/dialog.js";
import { h, optionNodes } from "../dom.js";
import { toast } from "../toast.js";
import { nameFault } from "./worker-fields.js";
import { WorkerForm } from "./worker-form.js";

export async function createInstance(
  /** @type {Context} */ { api, live, session },
  /** @type {{ app?: string }} */ { app = "" } = {},
) {
  await live.ready;
  // The watched app cannot have instances.
  const apps = appNames(live).filter((each) => each !== session.watches);
  const lead = leadFields(live, session, apps, app);
  const queues = live.queues.ofApp(app || apps[0]).map((row) => row.name);
  const form = new WorkerForm({
    noun: "instance",
    before: {},
    role: session.role,
    queues,
    lead: Object.values(lead).map((each) => each.node),
  });
  const inherit = () => void form.inherit(api, live.apps.get(lead.app.value().trim()));
  lead.app.input.addEventListener("input", inherit);
  inherit();
  // The API creates a missing app, so a slip would start a worker without the code and the broker.
  const appFault = (home) =>
    apps.length && !live.apps.get(home) ? `There is no app ${home}. Choose one, or create it under Apps.` : "";
  const create = async () => {
    const [home, name] = [lead.app.value().trim(), lead.name.value().trim()];
    const { values, faults } = form.read();
    check({ app: nameFault(home) || appFault(home), name: name && nameFault(name), ...faults });
    const body = { ...values, pinned: lead.pinned.value(), branch: lead.branch.value() || undefined };
    const row = name
      ? // If-None-Match keeps this from changing an existing instance.
        await api.put(api.path(home, "instances", name), { body, headers: { "If-None-Match": "*" } })
      : await api.post(api.path(home, "instances"), { body });
    live.instances.put(row);
    toast(`${row.name} was created on ${row.branch}`);
    return row.name;
  };
  return openDialog({
    title: "Create an instance",
    size: "large",
    body: [
      h(
        "p",
        { class: "lead" },
        "One Celery worker that Cyme keeps running. An empty field shows the value that applies.",
      ),
      form.element,
    ],
    actions: [
      { label: "Cancel" },
      {
        label: "Create",
        kind: "primary",
        run: create,
        fields: { ...lead, ...form.fields },
        taken: "An instance with this name already exists.",
      },
    ],
  }).done;
}

function leadFields(/** @type {Live} */ live, /** @type {Context["session"]} */ session, apps, app) {
  const home = field({
    name: "app",
    label: "App",
    value: app || (apps.length === 1 ? apps[0] : ""),
    required: true,
    hint: apps.length ? "One of the existing apps." : "Cyme creates this first app too, with the default settings.",
    attributes: { list: "known-apps" },
  });
  home.node.append(h("datalist", { id: "known-apps" }, optionNodes(apps)));
  const branches = live.branches.all().filter((row) => row.state === "alive" && !row.drained);
  return {
    app: home,
    name: field({ name: "name", label: "Name", hint: "Unique in the cluster. Empty: a random one." }),
    branch: field({
      name: "branch",
      label: "Branch",
      type: "select",
      options: [
        ["", "Wherever it fits best"],
        ...branches.map(({ id }) => [id, id === session.branch ? `${id} (this one)` : id]),
      ],
    }),
    pinned: field({
      name: "pinned",
      label: "Pin to this branch",
      type: "checkbox",
      hint: "A pinned instance stays on its branch, even if the branch is drained or fails.",
    }),
  };
}
