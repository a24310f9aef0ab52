/* The releases of an app: what changed, who started it, how it went, and the way back.

   const releases = releaseList(context, name);   releases.node   releases.close() */

import { confirm } from "../widgets/dialog.js";
import { fill, h, refill } from "../dom.js";
import { plural } from "../format.js";
import { roleRefusal } from "../instances/instance-actions.js";
import { badge, button, code, failed, notice, time } from "../parts.js";
import { toneOf } from "./release-annotations.js";
import { toast } from "../toast.js";
import { waiting } from "../widgets/waiting.js";

/** The list shows this many releases until the reader asks for all. */
const SHOWN_MAX = 5;
/** An open release is read this often, because its record may arrive after its event. */
const LOOK_MS = 2_000;

const HIDDEN = "********";

export function releaseList(/** @type {Context} */ context, app) {
  const { api, live, signal } = context;
  const node = h("div", {}, waiting());
  let showsAll = false;
  let timer = 0;
  let isClosed = false;

  const load = async ({ again = false } = {}) => {
    try {
      const releases = await api.get(api.path(app, "releases"), { signal });
      refill(node, [releases, showsAll], () => listOf(releases));
      clearTimeout(timer);
      if (!isClosed && (again || releases.some((each) => !each.ended_at))) timer = setTimeout(load, LOOK_MS);
    } catch (error) {
      if (!signal.aborted) refill(node, [error.detail], () => failed(error, load));
    }
  };
  const showAll = () => {
    showsAll = true;
    return load();
  };
  const listOf = (/** @type {Schema.ReleaseReply[]} */ releases) => {
    if (!releases.length) return noRelease(app);
    const shown = showsAll ? releases : releases.slice(0, SHOWN_MAX);
    return [
      h(
        "ul",
        { class: "row-list" },
        shown.map((each) => releaseRow(each, goBackButton(context, each, load))),
      ),
      shown.length < releases.length &&
        h("p", { class: "row-more" }, button(`All ${releases.length} releases`, { small: true, run: showAll })),
    ];
  };

  const unsubscribe = live.events.subscribe((fresh) => {
    if (fresh.some((event) => event.app === app && event.kind.startsWith("release."))) void load({ again: true });
  });
  void load();
  return {
    node,
    close: () => {
      isClosed = true;
      clearTimeout(timer);
      unsubscribe();
      fill(node);
    },
  };
}

function noRelease(app) {
  return h(
    "div",
    { class: "release-none" },
    h(
      "p",
      { class: "quiet-note" },
      "There is no release yet. Every change that restarts workers creates one, for example:",
    ),
    code(`cyme deploy ${app} workdir=/srv/${app}-2`, { copy: true }),
  );
}

function releaseRow(/** @type {Schema.ReleaseReply} */ release, goBack) {
  const progress = release.state === "running" && `${release.updated} of ${plural(release.instances, "instance")}. `;
  return h(
    "li",
    {},
    h("strong", {}, `Release ${release.number}`),
    badge(release.state, toneOf(release)),
    h(
      "span",
      { class: "row-note" },
      release.undoes ? `undoes release ${release.undoes}, by ${release.by}, ` : `by ${release.by}, `,
      time(release.created_at),
    ),
    goBack,
    changeList(release.changes),
    h("p", { class: "release-reason" }, progress, release.reason),
    release.shipment && shipmentParts(release.shipment, Boolean(release.ended_at)),
    release.code.map((each) => each.digest && h("p", { class: "release-reason" }, codeText(each))),
    release.unseen.length > 0 &&
      h("p", { class: "release-reason" }, `Not seen on the new code: ${release.unseen.join(", ")}`),
    [...release.warnings, ...release.doubts.map((each) => `Doubt: ${each}`), release.waits_for].map(
      (body) => body && h("div", { class: "release-changes" }, notice({ kind: "warn", body })),
    ),
  );
}

/** The commit of shipped code, each machine's build, and the command before the release. */
function shipmentParts(
  /** @type {Schema.ShipmentReply} */ { commit, has_changes: hasChanges, builds, before },
  hasEnded,
) {
  // A release that has ended follows its builds and its command no further.
  const isKnown = (/** @type {Schema.BuildReply | Schema.CommandReply} */ step) =>
    !hasEnded || step.state === "done" || step.state === "failed";
  const stateOf = (/** @type {Schema.BuildReply | Schema.CommandReply} */ step) =>
    isKnown(step) && badge(step.state, toneOf(step));
  const line = (...parts) => h("p", { class: "release-reason" }, parts);
  const output = (text) => text && h("div", { class: "release-changes" }, code(text));
  const built = builds.filter((each) => each.state === "done");
  const notable = builds.filter((each) => isKnown(each) && (each.state !== "done" || each.detail));
  return [
    line(
      commit && `Commit ${commit.slice(0, 10)}${hasChanges ? " with uncommitted changes" : ""}. `,
      builds.length > 0 && `Built on ${built.length} of ${plural(builds.length, "machine")}.`,
    ),
    ...notable.flatMap((each) => [
      line(h("strong", {}, each.branch), " ", stateOf(each), " ", each.detail),
      output(each.log),
    ]),
    before && line(h("code", {}, before.command), ` on ${before.branch} `, stateOf(before)),
    before && output(before.output),
  ];
}

/** Deployed code in words: where it is, and its digest. */
export function codeText(/** @type {Schema.CodeReply} */ { branches, workdir, digest }) {
  const where = branches.length > SHOWN_MAX ? `${branches.length} branches` : branches.join(", ");
  return `${workdir ?? "The code"} on ${where}${digest ? `, digest ${digest}` : ""}`;
}

function changeList(/** @type {Schema.ChangeReply[]} */ changes, { isReversed = false } = {}) {
  // As in the settings of the app, the page hides the value of a variable from every role.
  const shown = (parameter, value) => {
    if (value === null) return "not set";
    return parameter.startsWith("env.") ? HIDDEN : String(value);
  };
  const rows = changes.map(({ parameter, before, after }) =>
    h(
      "span",
      {},
      h("code", {}, parameter),
      " ",
      h("del", {}, shown(parameter, isReversed ? after : before)),
      " → ",
      h("ins", {}, shown(parameter, isReversed ? before : after)),
    ),
  );
  return h("div", { class: "diff release-changes" }, rows.length ? rows : "New code in the same place");
}

function goBackButton(/** @type {Context} */ context, /** @type {Schema.ReleaseReply} */ release, then) {
  if (!release.can_go_back) return null;
  const refusal = roleRefusal(context.session);
  const run = async () => {
    const isMeant = await confirm({
      title: `Go back from release ${release.number}?`,
      body: h(
        "div",
        { class: "release-way-back" },
        changeList(release.changes, { isReversed: true }),
        h("p", {}, release.way_back),
        h("p", {}, "The workers restart one after the other, and finish their tasks."),
      ),
      action: "Go back",
    });
    if (!isMeant) return;
    await context.api.post(context.api.path(release.app, "rollback"), { body: { release: release.number } });
    toast(`Going back from release ${release.number}`);
    await then();
  };
  return button("Go back", { icon: "restart", small: true, run, disabled: Boolean(refusal), title: refusal });
}
