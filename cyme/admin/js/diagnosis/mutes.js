/* Mutes a finding or an alert for a time, on all branches.

   muteButton(context, { cause, subjects, app }, done)    unmuteButton(context, mutes, done)
   muteNote(mute)                                         who muted it, for how long and why */

import { h } from "../dom.js";
import { shortly } from "../format.js";
import { guarded } from "../instances/instance-actions.js";
import { button } from "../parts.js";
import { toast } from "../toast.js";

export const MUTES = "/cluster/mutes/";

const TIMES = [
  ["1h", "1 hour"],
  ["4h", "4 hours"],
  ["1d", "1 day"],
  ["3d", "3 days"],
  ["7d", "1 week"],
  ["30d", "30 days"],
];
const NOTE_CHARS_MAX = 200;

export function muteButton(
  /** @type {Context} */ context,
  /** @type {Fields<Schema.FindingReply, "cause" | "subjects" | "app">} */ problem,
  done,
) {
  const run = async () => (await ask(context, problem)) && done();
  return button("Mute", { small: true, run, ...guarded(context.session) });
}

export function unmuteButton(/** @type {Context} */ { api, session }, /** @type {Schema.MuteReply[]} */ mutes, done) {
  const run = async () => {
    for (const { id } of mutes) await api.delete(api.path("cluster", "mutes", id));
    toast("The mute has ended");
    done();
  };
  return button("Unmute", { small: true, run, ...guarded(session) });
}

export function muteNote(/** @type {Schema.MuteReply} */ { by, until, note }) {
  return h("p", { class: "quiet" }, `Muted by ${by} until ${shortly(until)}`, note ? `: ${note}` : ".");
}

async function ask(
  /** @type {Context} */ { api },
  /** @type {Fields<Schema.FindingReply, "cause" | "subjects" | "app">} */ { cause, subjects, app },
) {
  const { field, openDialog } = await import("../widgets/dialog.js");
  const fields = {
    until: field({ name: "until", label: "Mute for", type: "select", options: TIMES }),
    note: field({
      name: "note",
      label: "Note",
      hint: "Why it is muted. Other operators see it.",
      attributes: { maxlength: NOTE_CHARS_MAX },
    }),
  };
  const save = async () => {
    // The API refuses empty parameters.
    const given = {
      cause,
      app: app || undefined,
      until: fields.until.value(),
      note: fields.note.value().trim() || undefined,
    };
    /** @type {Schema.NewMuteReply} */
    let made;
    for (const subject of subjects) made = await api.post(MUTES, { body: { ...given, subject: subject || undefined } });
    toast(`Muted until ${shortly(made.until)}`);
    return true;
  };
  const about = `${cause} of ${subjects.join(", ")} stays listed. It sends no alert, and fails no command.`;
  return openDialog({
    title: "Mute",
    size: "small",
    body: h("div", { class: "form" }, h("p", { class: "wrap-anywhere" }, about), fields.until.node, fields.note.node),
    actions: [{ label: "Cancel" }, { label: "Mute", kind: "primary", run: save, fields }],
  }).done;
}
