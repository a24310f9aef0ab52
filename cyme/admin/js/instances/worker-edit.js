/* Edits an app or an instance: a form, a review of the effects, then the write.

   await editWorker({ noun: "app", path, name, api, live, session })   -> the new representation,
   or undefined if nothing was changed. With `only`, the form has only those parameters.

   The write uses If-Match. If another user wrote first, both changes
   are shown side by side. */

import { Problem } from "../api.js";
import { check, openDialog } from "../widgets/dialog.js";
import { conflictTable, consequenceList, diffTable } from "../widgets/diff-view.js";
import { h } from "../dom.js";
import { endingText, openRelease } from "../apps/open-release.js";
import { notice } from "../parts.js";
import { changesBetween, consequences, differences } from "./worker-diff.js";
import { WorkerForm } from "./worker-form.js";

const CONFLICT = 412;

/**
 * @typedef {object} Edit
 * @property {"app" | "instance"} noun
 * @property {WorkerPath} path
 * @property {string} name
 * @property {Schema.AppReply} app the app of an instance
 * @property {Api} api
 * @property {Live} live
 * @property {WorkerForm} form
 * @property {HTMLElement} note
 * @property {string} tag
 * @property {WorkerRow} before
 */

export async function editWorker(
  /** @type {Context & { path: WorkerPath }} */ { noun, path, name, only, api, live, session },
) {
  const read = await api.request("GET", path);
  const before = withoutInheritedBroker(read.data);
  // The review compares the values of both, and the row of the app has masks.
  const app = noun === "instance" ? await api.get(api.path(before.app)) : null;
  const home = noun === "instance" ? before.app : name;
  const queues = live.queues.ofApp(home).map((queue) => queue.name);
  const form = new WorkerForm({ noun, before, role: session.role, queues, only });
  if (app) void form.inherit(api, app);
  const note = h("p", { class: "worker-form-note", role: "status" });
  const edit = { noun, path, name, app, api, live, form, note, tag: read.tag, before };
  return openDialog({
    title: `Edit ${name}`,
    size: "large",
    body: [form.element, note],
    busy: false,
    actions: [
      { label: "Cancel" },
      { label: "Review changes", kind: "primary", fields: form.fields, run: () => review(edit) },
    ],
  }).done;
}

/** Removes a broker that was not set in Cyme, so that saving the form does not set it. */
function withoutInheritedBroker(/** @type {WorkerRow} */ row) {
  return row.told && !row.told.includes("broker") ? { ...row, broker: null } : row;
}

/** Reviews the changes. Returns the new representation, or false to keep the form open. */
async function review(/** @type {Edit} */ edit) {
  const { values, faults } = edit.form.read();
  check(faults);
  const diffs = differences(edit.noun, edit.before, values, edit.app);
  edit.note.textContent = diffs.length ? "" : "You have not changed anything.";
  if (!diffs.length) return false;
  const other = edit.noun === "app" && (await openRelease(edit.api, edit.name));
  const warning =
    other &&
    other.kind !== "change" &&
    notice({ kind: "warn", title: "A change that restarts workers is a new release", body: endingText(other) });
  const answer = await openDialog({
    title: `Change ${edit.name}?`,
    size: "large",
    body: [diffTable(diffs), consequenceList(fate(edit, diffs)), warning],
    actions: [{ label: "Back" }, { label: "Apply", kind: "primary", run: () => apply(edit, values, diffs) }],
  }).done;
  // The form shows the branch's validation errors at its fields.
  if (answer instanceof Problem) throw answer;
  return answer ?? false;
}

function fate(/** @type {Edit} */ edit, diffs) {
  if (edit.noun === "instance")
    return consequences(diffs, [/** @type {Schema.InstanceReply} */ (edit.before)], { ofApp: false });
  return consequences(diffs, edit.live.instances.ofApp(edit.name), { ofApp: true });
}

async function apply(/** @type {Edit} */ edit, changes, diffs) {
  try {
    return await edit.api.put(edit.path, { body: changes, ifMatch: edit.tag });
  } catch (error) {
    if (error.status === CONFLICT) return settle(edit, changes, diffs);
    if (error.errors?.length) return error;
    throw error;
  }
}

/** Another user wrote first: shows both changes, and asks which to keep. */
async function settle(/** @type {Edit} */ edit, changes, mine) {
  const now = await edit.api.request("GET", edit.path);
  const theirs = differences(
    edit.noun,
    edit.before,
    changesBetween(edit.noun, edit.before, withoutInheritedBroker(now.data)),
    edit.app,
  );
  Object.assign(edit, { before: withoutInheritedBroker(now.data), tag: now.tag });
  return openDialog({
    title: "Conflicting changes",
    size: "large",
    body: [
      h("p", {}, `Another user changed ${edit.name} while you edited it. Your changes are not saved yet.`),
      theirs.length
        ? conflictTable(mine, theirs)
        : h("p", {}, "The other change affects none of these settings, so yours can be applied."),
    ],
    actions: [
      { label: "Back to the form" },
      { label: "Keep theirs", run: () => now.data },
      {
        label: "Apply mine",
        kind: "primary",
        run: () => edit.api.put(edit.path, { body: changes, ifMatch: now.tag }),
      },
    ],
  }).done;
}
