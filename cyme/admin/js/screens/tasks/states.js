/* The states of tasks with their counts, as the tabs of the list.

   const states = stateTabs(context, chosen);
   states.node   states.select(state)   await states.count(query, signal) */

import { h, write } from "../../dom.js";
import { count } from "../../format.js";
import { tabs } from "../../parts.js";
import { filledQueues } from "./in-queues.js";

const STATES = [
  ["", "All"],
  ["PENDING", "Waiting"],
  ["RECEIVED", "Received"],
  ["SCHEDULED", "Scheduled"],
  ["STARTED", "Running"],
  ["SUCCESS", "Done"],
  ["FAILURE", "Failed"],
  ["RETRY", "Retrying"],
  ["REVOKED", "Cancelled"],
  ["REJECTED", "Rejected"],
  ["LOST", "Lost"],
  ["UNKNOWN", "Outcome unknown"],
  ["CURED", "Done at a retry"],
];
/** These have a tab only while they may have tasks, so that the tabs fit on one line. */
const RARE = ["REJECTED", "LOST", "UNKNOWN", "CURED"];

export function stateTabs(/** @type {Context} */ { api, live }, /** @type {(state: string) => unknown} */ chosen) {
  const node = tabs({ label: "State", value: "", options: STATES, run: chosen });
  const numbers = [...node.children].map((tab) => tab.appendChild(h("span", { class: "tab-count" })));
  node.classList.add("state-tabs");
  return {
    node,
    select: (state) => node.select(state.toUpperCase()),
    /** A search is too slow to repeat for each state. */
    count: async (/** @type {Record<string, string>} */ query, signal) => {
      const counts = query.q ? [] : await api.get("/cluster/tasks/states/", { query, signal });
      STATES.forEach(([state], index) => {
        const known = counts.find((each) => each.state === state && (each.is_exact || each.count));
        // The count has only the tasks that events have reported.
        const isShort = state === "PENDING" && filledQueues(live, query).length > 0;
        write(numbers[index], known && !isShort ? ` ${count(known.count)}${known.is_exact ? "" : "+"}` : "");
        numbers[index].dataset.empty = String(!known?.count);
        node.children[index].classList.toggle("unused", RARE.includes(state) && known?.count === 0);
      });
    },
  };
}
