/* What a release changes, and the dialogs that undo it or return to it, as "cyme rollback" does.

   changeList(release)    rollbackButton(context, release, then)    null if neither is possible */

import { confirm } from "../widgets/dialog.js";
import { h } from "../dom.js";
import { roleRefusal } from "../instances/instance-actions.js";
import { button, notice } from "../parts.js";
import { toast } from "../toast.js";

const HIDDEN = "********";
export const ADMIN_ONLY = "This changes the code or the variables. Log in with an admin token to do that.";

export function changeList(/** @type {Schema.ReleaseReply} */ { changes, shipment }, { isReversed = false } = {}) {
  // As in the settings of the app, the page hides the value of a variable from every role.
  const shown = (parameter, value) => {
    if (value === null) return "not set";
    return parameter.startsWith("env.") ? HIDDEN : String(value);
  };
  const rows = changes.map(({ parameter, before, after }) =>
    h(
      "div",
      {},
      h("code", {}, parameter),
      " ",
      h("del", {}, shown(parameter, isReversed ? after : before)),
      " → ",
      h("ins", {}, shown(parameter, isReversed ? before : after)),
    ),
  );
  const unchanged = shipment ? "The same code and settings" : "New code in the same place";
  return h("div", { class: "diff release-changes" }, rows.length ? rows : unchanged);
}

export function rollbackButton(/** @type {Context} */ context, /** @type {Schema.ReleaseReply} */ release, then) {
  const role = release.go_back_role ?? release.restore_role;
  if (!role) return null;
  const refusal = context.session.may(role) ? "" : role === "admin" ? ADMIN_ONLY : roleRefusal(context.session);
  const run = async () => {
    await (release.can_go_back ? goBack : restore)(context, release);
    await then();
  };
  const label = release.can_go_back ? "Go back" : "Restore";
  return button(label, { icon: "restart", small: true, run, disabled: Boolean(refusal), title: refusal });
}

export async function goBack(/** @type {Context} */ { api }, /** @type {Schema.ReleaseReply} */ release) {
  const body = bodyOf(changeList(release, { isReversed: true }), h("p", {}, release.way_back));
  if (!(await confirm({ title: `Go back from release ${release.number}?`, body, action: "Go back" }))) return false;
  await api.post(api.path(release.app, "rollback"), { body: { release: release.number } });
  toast(`Going back from release ${release.number}`);
  return true;
}

async function restore(/** @type {Context} */ { api }, /** @type {Schema.ReleaseReply} */ { app, number }) {
  const path = api.path(app, "rollback");
  const plan = await api.post(path, { body: { to: number, dry_run: true } });
  if (plan.number === number) return void toast(`${app} has release ${number} already`, { kind: "info" });
  const body = bodyOf(changeList(plan), ...plan.warnings.map((each) => notice({ kind: "warn", body: each })));
  if (!(await confirm({ title: `Restore release ${number}?`, body, action: "Restore" }))) return;
  await api.post(path, { body: { to: number } });
  toast(`Returning to release ${number}`);
}

function bodyOf(...parts) {
  const restarts = h("p", {}, "The workers restart one after the other, and finish their tasks.");
  return h("div", { class: "release-way-back" }, parts, restarts);
}
