/* The dialog that creates an app.

   await createApp(context)   -> the name of the new app, undefined if none was made */

import { check, field, openDialog } from "../widgets/dialog.js";
import { h } from "../dom.js";
import { toast } from "../toast.js";
import { nameFault } from "../instances/worker-fields.js";
import { WorkerForm } from "../instances/worker-form.js";

export function createApp(/** @type {Context} */ { api, live, session }) {
  const name = field({
    name: "name",
    label: "Name",
    required: true,
    placeholder: "shop",
    hint: "Letters, digits, '.', '_' and '-'.",
  });
  const form = new WorkerForm({ noun: "app", before: {}, role: session.role, lead: [name.node] });
  const create = async () => {
    const wanted = name.value().trim();
    const { values, faults } = form.read();
    check({ name: nameFault(wanted), ...faults });
    const headers = { "If-None-Match": "*", Prefer: "handling=strict" };
    const row = await api.put(api.path(wanted), { body: values, headers });
    live.apps.put(row);
    toast(`The app ${row.name} was created`);
    return row.name;
  };
  return openDialog({
    title: "Create an app",
    size: "large",
    body: [
      h("p", { class: "lead" }, "These values are the defaults of the app's instances. Only the name is required."),
      form.element,
    ],
    actions: [
      { label: "Cancel" },
      {
        label: "Create",
        kind: "primary",
        run: create,
        fields: { name, ...form.fields },
        taken: "An app with this name already exists.",
      },
    ],
  }).done;
}
