/* The review: the mistakes that the traffic shows, before they do harm, as `cyme review` prints. */

import { fill, h } from "../dom.js";
import { likely } from "../diagnosis/finding-lines.js";
import { muteButton, muteNote, unmuteButton } from "../diagnosis/mutes.js";
import { plural } from "../format.js";
import { badge, button, code, failed, notice, panel, screenHead, time } from "../parts.js";

export async function mount(root, /** @type {Context} */ context) {
  const { api, signal } = context;
  const body = h("div", { class: "stack" }, h("p", { class: "quiet", role: "status" }, "Asking the workers…"));
  const load = async () => {
    try {
      const review = await api.get("/cluster/review/", { signal });
      // A review asks every worker, so the screen does not poll, and shows its age.
      fill(body, h("p", { class: "quiet" }, "Reviewed ", time(new Date())), partsOf(review, context, load));
    } catch (error) {
      if (!signal.aborted) fill(body, failed(error, load));
    }
  };
  const lead = "The mistakes that the traffic of the last week shows, before they do harm.";
  root.append(screenHead({ title: "Review", lead, actions: [button("Review again", { run: load })] }), body);
  await load();
}

function partsOf(/** @type {Schema.ReviewReply} */ { open, muted, passed, unknown }, context, done) {
  const list = (items) =>
    h(
      "ol",
      { class: "findings review-items" },
      items.map((item) => itemRow(item, context, done)),
    );
  const passes = `${plural(passed.length, "check")} passed.`;
  return [
    open.length
      ? panel({ title: plural(open.length, "item"), note: "The greatest harm is first." }, list(open))
      : notice({ kind: passed.length ? "ok" : "info", title: "No items", body: passes }),
    muted.length > 0 && panel({ title: "Muted" }, list(muted)),
    unknown.length > 0 && panel({ title: "Not known" }, checkList(unknown.map(({ check, why }) => [check, why]))),
    passed.length > 0 && panel({ title: "Passed" }, checkList(passed.map(({ check, text }) => [check, text]))),
  ];
}

function itemRow(/** @type {Schema.ReviewItemReply} */ item, /** @type {Context} */ context, done) {
  const { check, app, subject, mutes } = item;
  const problem = { cause: check, subjects: [subject], app };
  return h(
    "li",
    {},
    h("p", { class: "finding-reason" }, item.reason, !item.is_certain && [" ", likely()]),
    mutes.slice(0, 1).map(muteNote),
    h(
      "ul",
      { class: "evidence" },
      [...item.evidence, item.distance].map((text) => h("li", {}, text)),
    ),
    item.cure && code(item.cure, { copy: true }),
    h("p", { class: "quiet wrap-anywhere" }, item.advice),
    h(
      "p",
      { class: "finding-links" },
      mutes.length ? unmuteButton(context, mutes, done) : muteButton(context, problem, done),
      badge(check),
      context.live.apps.size > 1 && app && badge(app),
    ),
  );
}

function checkList(/** @type {string[][]} */ rows) {
  return h(
    "ul",
    { class: "split-list" },
    rows.map(([check, text]) => h("li", {}, h("p", { class: "split-text" }, text), badge(check || "all checks"))),
  );
}
