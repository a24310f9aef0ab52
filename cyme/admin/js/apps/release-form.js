/* The dialog that deploys new code, as "cyme deploy" does.

   deployButton(context, name, { small: true })    opens it, and then shows the app with its releases */

import { check, confirm, field, openDialog } from "../widgets/dialog.js";
import { h } from "../dom.js";
import { roleRefusal } from "../instances/instance-actions.js";
import { endingText, openRelease } from "./open-release.js";
import { button, code } from "../parts.js";
import { toast } from "../toast.js";

export function deployButton(/** @type {Context} */ context, name, props = {}) {
  const refusal = roleRefusal(context.session);
  const run = async () => (await deploy(context, name)) && context.go(context.href("apps", name));
  return button("Deploy", { icon: "move", disabled: Boolean(refusal), title: refusal, run, ...props });
}

async function deploy(/** @type {Context} */ { api, session }, name) {
  const { data: app, tag } = await api.request("GET", api.path(name));
  const isAdmin = session.may("admin");
  const fields = {
    workdir: field({
      name: "workdir",
      label: "Directory of the code",
      value: app.workdir ?? "",
      hint: isAdmin
        ? "Leave it unchanged if the new code is in the same place, for example after git pull."
        : "The release uses the code that is now in this directory. Only an administrator can choose another.",
      attributes: { readonly: !isAdmin, autocapitalize: "none" },
    }),
    gate: field({
      name: "gate",
      label: "Gate task",
      hint: "A task without arguments that must succeed on the first worker.",
    }),
    at_a_time: field({
      name: "at_a_time",
      label: "Instances at a time",
      placeholder: "1",
      hint: "A number, a percentage such as 25%, or all.",
    }),
    watch: field({
      name: "watch",
      label: "Watch the first workers, in seconds",
      placeholder: "120",
      hint: "The release continues after this long if too few tasks have arrived. A quiet app gets 60.",
    }),
    strict: field({
      name: "strict",
      type: "checkbox",
      label: "Go back if a doubt remains",
      hint: "A doubt is thin evidence, such as a new error that came once.",
    }),
    skip_comparison: field({
      name: "skip_comparison",
      type: "checkbox",
      label: "Do not compare the tasks",
      hint: "For a fix during an outage. The workers must still stay up and pass the gate.",
    }),
    allow_stranded_tasks: field({
      name: "allow_stranded_tasks",
      type: "checkbox",
      label: "Allow stranded tasks",
      hint: "Deploy although tasks then wait where no worker takes them, as in a move to another broker.",
    }),
  };
  const start = async () => {
    const given = Object.values(fields).map((each) => [each.name, String(each.value() || "").trim()]);
    check({ workdir: app.workdir && !fields.workdir.value().trim() && "Enter the directory of the code." });
    const query = Object.fromEntries(given.filter(([parameter, text]) => text !== app[parameter]));
    const other = await openRelease(api, name);
    if (other && !(await mayEnd(other))) return false;
    const release = await api.post(api.path(name, "releases"), {
      query: { ...query, replace: other?.number },
      ifMatch: tag,
    });
    toast(`Release ${release.number} of ${name} has started`);
    return release;
  };
  const words =
    "One worker of each group gets the new code first. If they pass, the others restart one after the other. " +
    "If one fails, Cyme takes the release back.";
  return openDialog({
    title: `Deploy ${name}`,
    body: h(
      "div",
      { class: "form" },
      app.bundle ? shippedNote(name, isAdmin) : [h("p", { class: "lead" }, words), fields.workdir.node],
      h(
        "details",
        {},
        h("summary", {}, "Checks and speed"),
        h(
          "div",
          { class: "form" },
          fields.gate.node,
          fields.at_a_time.node,
          fields.watch.node,
          fields.strict.node,
          fields.skip_comparison.node,
          fields.allow_stranded_tasks.node,
        ),
      ),
    ),
    actions: [
      { label: "Cancel" },
      { label: app.bundle ? "Deploy the same code" : "Deploy", kind: "primary", run: start, fields },
    ],
  }).done;
}

const mayEnd = (/** @type {Schema.ReleaseReply} */ release) =>
  confirm({ title: `End release ${release.number}?`, body: endingText(release), action: "End it", danger: true });

/** A browser cannot ship a project, and a directory of the machines would end the shipping. */
function shippedNote(name, isAdmin) {
  const who = isAdmin ? "To ship new code, run this in its project:" : "Only an administrator can ship new code.";
  return [
    h("p", { class: "lead" }, `${name} runs shipped code. ${who}`),
    isAdmin && code(`cyme deploy ${name} --from .`, { copy: true }),
    h("p", {}, "A deploy from here restarts the workers with the same code, after a trial on one of each group."),
  ];
}
