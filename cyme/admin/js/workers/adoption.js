/* Replaces a worker that Cyme did not start with an instance.

   await adopt(context, worker)    -> the adoption, undefined if it was not started
   adoptionNotice(adoption)        its state, and the line for the old process manager

   The dialog first shows the twin, from a dry run. */

import { appNames } from "../apps/app-names.js";
import { field, openDialog } from "../widgets/dialog.js";
import { fill, h } from "../dom.js";
import { code, facts, failed, notice } from "../parts.js";
import { waiting } from "../widgets/waiting.js";
import { fieldsOf } from "../instances/worker-fields.js";

/** The branch loads the application before it answers. */
const TIMEOUT_MS = 120_000;
const KINDS = { done: "ok", returned: "warn", failed: "warn" };

export async function adopt(
  /** @type {Context} */ { api, live },
  /** @type {Schema.RunningWorkerReply} */ { node, pid },
) {
  await live.ready;
  const choice = field({
    name: "app",
    label: "App",
    type: "select",
    options: [["", "Choose by its code"], ...appNames(live)],
    value: "",
    hint: "By default, the twin joins the app with the same code, or a new app.",
  });
  const container = h("div", { role: "status" });
  const ask = (more) =>
    api.post(api.path("cluster", "adoptions"), {
      body: { node, pid, app: choice.value() || null, ...more },
      timeoutMs: TIMEOUT_MS,
    });
  const look = async () => {
    const wanted = choice.value();
    fill(container, waiting());
    const found = await ask({ dry_run: true }).then(twinView, (error) => failed(error, look));
    if (wanted === choice.value()) fill(container, found);
  };
  choice.input.addEventListener("change", look);
  void look();
  const lead = "Cyme starts a twin of the worker. When the twin answers, the old worker finishes its tasks and ends.";
  return openDialog({
    title: `Adopt ${node}`,
    size: "large",
    body: h("div", { class: "form" }, h("p", { class: "lead" }, lead), choice.node, container),
    actions: [{ label: "Cancel" }, { label: "Adopt", kind: "primary", run: () => ask({}) }],
  }).done;
}

const labelOf = (name) => fieldsOf("instance").find((each) => each.name === name)?.label ?? name;

function twinView(
  /** @type {Schema.AdoptionReply} */ { instance, app, is_new_app, branch, parameters, variables, notes, manager },
) {
  const afterwards = manager && `${manager} runs this worker. Stop it there when the old worker has ended.`;
  return h(
    "div",
    { class: "stack" },
    [...notes, afterwards].filter(Boolean).map((note) => notice({ body: note })),
    facts([
      ["Instance", instance],
      ["App", is_new_app ? `${app} (new)` : app],
      ["Branch", branch],
      ...Object.entries(parameters).map(([name, value]) => [labelOf(name), value]),
      [labelOf("env"), variables.join(", ") || "none"],
    ]),
  );
}

export function adoptionNotice(
  /** @type {Schema.AdoptionReply} */ { node, instance, state, reason, manager, line, advice },
) {
  const hasEnded = ["stopped", "done", "returned"].includes(state);
  return notice({
    kind: KINDS[state] ?? "info",
    title: `Adoption of ${node} as ${instance}`,
    body: [
      h("p", {}, `State: ${state}; ${reason}.`),
      hasEnded && manager && h("p", {}, `Keep ${manager} from starting the old worker again. ${advice}`),
      hasEnded && line && code(line, { copy: true }),
    ],
  });
}
