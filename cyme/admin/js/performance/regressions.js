/* The sentences about tasks that have become slower or larger. Each leads to the screen of its name.

   regressionPanel(regressions, { shownMax, hours, actions })     null if there are none

   The Overview shows it too, so it uses only the page's own style sheet. */

import { h } from "../dom.js";
import { count, plural } from "../format.js";
import { badge, link, panel } from "../parts.js";
import { performanceOf } from "./address.js";

/** Processor time comes before run time, because a task that computes more also takes longer. */
const KINDS = [
  ["kept_bytes", "keeps memory"],
  ["peak_bytes", "larger"],
  ["cpu_s", "computes more"],
  ["run_s", "slower"],
];

export function regressionBadge(/** @type {Schema.RegressionReply} */ { changes, summary }) {
  const [, word] = KINDS.find(([measure]) => changes.some((each) => each.measure === measure)) ?? ["", "changed"];
  return badge(word, "warn", summary);
}

/** The name stands out. It follows the first comma, and could also be a word before it. */
function sentenceOf(/** @type {Schema.RegressionReply} */ { name, summary }) {
  const at = summary.indexOf(name, summary.indexOf(","));
  return at < 0 ? summary : [summary.slice(0, at), h("strong", {}, name), summary.slice(at + name.length)];
}

export function regressionPanel(
  /** @type {Schema.RegressionReply[]} */ regressions,
  { shownMax, hours = null, actions = [] },
) {
  if (!regressions.length) return null;
  const row = (/** @type {Schema.RegressionReply} */ each) =>
    h(
      "li",
      {},
      link(sentenceOf(each), performanceOf(each, { hours }), { class: "split-text sentence" }),
      h("span", { class: "quiet-note split-actions" }, each.app, regressionBadge(each)),
    );
  const note =
    regressions.length > shownMax
      ? `the largest ${shownMax} of ${count(regressions.length)} changes`
      : plural(regressions.length, "task");
  return panel(
    { title: "Slower or larger", note, flush: true, actions },
    h("ul", { class: "row-list" }, regressions.slice(0, shownMax).map(row)),
  );
}
