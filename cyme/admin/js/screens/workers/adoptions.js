/* The adoptions that are under way, or have ended lately; hidden while there are none.

   adoptionList(context)      -> a node that follows them until the screen is left */

import { h, refill } from "../../dom.js";
import { poll } from "../../widgets/waiting.js";
import { adoptionNotice } from "../../workers/adoption.js";

const POLL_MS = 15_000;
const ADOPTING_POLL_MS = 2000;
/** An adoption that has ended is shown for an hour. */
const SHOWN_MS = 3_600_000;
const UNDER_WAY = ["starting", "stopping", "stopped"];

export function adoptionList(/** @type {Context} */ { api, signal }) {
  const node = h("div", { class: "stack adoptions" });
  /** @type {Schema.AdoptionReply[]} */
  let shown = [];
  const look = async () => {
    // On an error, keep the last list. The shell reports an unreachable branch.
    const adoptions = await api.get("/cluster/adoptions/", { signal }).catch(() => null);
    shown = adoptions?.filter(isCurrent) ?? shown;
    refill(node, shown, () => shown.map(adoptionNotice));
  };
  poll(signal, () => (shown.some(isUnderWay) ? ADOPTING_POLL_MS : POLL_MS), look);
  return node;
}

function isUnderWay(/** @type {Schema.AdoptionReply} */ { state }) {
  return UNDER_WAY.includes(state);
}

function isCurrent(/** @type {Schema.AdoptionReply} */ adoption) {
  return isUnderWay(adoption) || adoption.state === "returned" || Date.now() - Date.parse(adoption.since) < SHOWN_MS;
}
