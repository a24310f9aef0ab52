/* Names the periods that the task history lacks, so that a gap is not mistaken for a calm time.

   const gaps = missingPeriods(context);   gaps.node   gaps.show({ app, since, until })
   missingCounts(context, seconds)         -> a node for the counts of the last seconds; it keeps itself current */

import { h, refill } from "../dom.js";
import { moment, plural } from "../format.js";
import { foldedList } from "../parts.js";
import { poll } from "../widgets/waiting.js";

const SHOWN_MAX = 3;
const LOOK_MS = 10_000;
/** With these reasons the branch has heard and counted the tasks, and only the history lacks them. */
const COUNTED = ["rows-dropped", "dropped", "size-limit", "expired", "earlier-version", "turned-off", "write-refused"];

export function missingPeriods(/** @type {Context} */ { api, signal }, draw = drawOfHistory) {
  const node = h("div", { class: "trouble missing-periods" });
  let asked = 0;
  const show = async (/** @type {{ app?: string, since?: string, until?: string }} */ query) => {
    const own = ++asked;
    // The screen reports a branch that does not answer.
    const reply = await api.get("/cluster/tasks/missing/", { query, signal }).catch(() => undefined);
    if (reply && own === asked) draw(node, reply.missing_periods);
  };
  return { node, show };
}

export function missingCounts(/** @type {Context} */ context, seconds) {
  const draw = (node, /** @type {Schema.MissingPeriodReply[]} */ periods) => {
    const uncounted = periods.filter((each) => !COUNTED.includes(each.reason));
    drawFolded(node, uncounted, "The counts of tasks may be too low, because of");
  };
  const { node, show } = missingPeriods(context, draw);
  poll(context.signal, LOOK_MS, () => show({ since: String(seconds) }));
  return node;
}

function drawOfHistory(node, /** @type {Schema.MissingPeriodReply[]} */ periods) {
  const hasCounts = periods.every((each) => each.reason === "rows-dropped");
  drawFolded(node, periods, hasCounts ? "The lists lack successful tasks of" : "The history may lack the tasks of");
}

function drawFolded(node, /** @type {Schema.MissingPeriodReply[]} */ periods, lacks) {
  const lines = periods
    .slice(-SHOWN_MAX)
    .map((each) => `${moment(each.since)} to ${moment(each.until)}: ${each.detail}.`);
  const latest = periods.length > SHOWN_MAX ? "; these are the latest" : "";
  const title = `${lacks} ${plural(periods.length, "period")}${latest}`;
  const wasOpen = node.querySelector("details")?.open;
  refill(node, [title, lines], () => foldedList(title, lines));
  if (wasOpen) node.querySelector("details")?.setAttribute("open", "");
}
