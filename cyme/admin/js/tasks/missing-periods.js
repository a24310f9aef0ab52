/* Names the periods that the task history lacks, so that a gap is not mistaken for a calm time. */

import { h, refill } from "../dom.js";
import { moment, plural } from "../format.js";
import { notice } from "../parts.js";

const SHOWN_MAX = 3;

export function missingPeriods(/** @type {Context} */ { api, signal }) {
  const node = h("div", { class: "trouble missing-periods" });
  let asked = 0;
  const show = async (/** @type {{ app?: string, since?: string, until?: string }} */ query) => {
    const own = ++asked;
    // The screen reports a branch that does not answer.
    const reply = await api.get("/cluster/tasks/missing/", { query, signal }).catch(() => undefined);
    if (reply && own === asked) draw(node, reply);
  };
  return { node, show };
}

function draw(node, /** @type {Schema.MissingPeriodsReply} */ { missing_periods: periods }) {
  const lines = periods
    .slice(-SHOWN_MAX)
    .map((each) => `${moment(each.since)} to ${moment(each.until)}: ${each.detail}.`);
  const latest = periods.length > SHOWN_MAX ? "; these are the latest" : "";
  const hasCounts = periods.every((each) => each.reason === "rows-dropped");
  const lacks = hasCounts ? "The lists lack successful tasks of" : "The history may lack the tasks of";
  const title = `${lacks} ${plural(periods.length, "period")}${latest}`;
  refill(node, [title, lines], () => [
    lines.length > 0 && notice({ kind: "warn", title, body: lines.map((line) => h("p", {}, line)) }),
  ]);
}
