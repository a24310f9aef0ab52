/* The workers on the cluster's brokers that no branch has started, and their adoptions; hidden while there are none.

   const { node, close } = unmanagedWorkers(context) */

import { adopt, adoptionNotice } from "../../workers/adoption.js";
import { fill, h } from "../../dom.js";
import { plural } from "../../format.js";
import { button, notice, panel } from "../../parts.js";
import { session } from "../../session.js";

const POLL_MS = 15_000;
const ADOPTING_POLL_MS = 2000;
/** An adoption that has ended is shown for an hour. */
const SHOWN_MS = 3_600_000;
const UNDER_WAY = ["starting", "stopping", "stopped"];

export function unmanagedWorkers(/** @type {Context} */ context) {
  const { api } = context;
  const node = h("div", { class: "unmanaged-workers", hidden: true });
  let timer = 0;
  let isClosed = false;
  let shown = "";
  const look = async () => {
    // On an error, keep the last list. The shell reports an unreachable branch.
    const [workers, adoptions] = await Promise.all([
      document.hidden ? null : api.get("/cluster/unmanaged-workers/").catch(() => null),
      document.hidden ? null : api.get("/cluster/adoptions/").catch(() => null),
    ]);
    if (isClosed) return;
    if (workers && adoptions) show(workers, adoptions.filter(isCurrent));
    clearTimeout(timer);
    timer = setTimeout(look, adoptions?.some(isUnderWay) ? ADOPTING_POLL_MS : POLL_MS);
  };
  const show = (
    /** @type {Schema.UnmanagedWorkerReply[]} */ workers,
    /** @type {Schema.AdoptionReply[]} */ adoptions,
  ) => {
    const onAdopt = async (/** @type {Schema.UnmanagedWorkerReply} */ worker) =>
      (await adopt(context, worker)) && look();
    const isAdopted = (/** @type {Schema.UnmanagedWorkerReply} */ worker) =>
      adoptions.some((each) => isUnderWay(each) && each.pid === worker.pid);
    const rows = [
      ...adoptions.map(adoptionNotice),
      ...workers.filter((worker) => !worker.is_watched && !isAdopted(worker)).map((worker) => row(worker, onAdopt)),
    ];
    // New rows would take the focus from a button, so they replace only rows that differ.
    const text = JSON.stringify([rows.map((each) => each.textContent), workers.map((worker) => worker.pid)]);
    if (text === shown) return;
    shown = text;
    node.hidden = !rows.length;
    const note = "They use a broker of this cluster, and no branch started them.";
    const title = "Workers that Cyme does not manage";
    fill(node, rows.length ? panel({ title, note }, h("div", { class: "stack" }, rows)) : []);
  };
  void look();
  return {
    node,
    close() {
      isClosed = true;
      clearTimeout(timer);
    },
  };
}

function isUnderWay(/** @type {Schema.AdoptionReply} */ { state }) {
  return UNDER_WAY.includes(state);
}

function isCurrent(/** @type {Schema.AdoptionReply} */ adoption) {
  return isUnderWay(adoption) || adoption.state === "returned" || Date.now() - Date.parse(adoption.since) < SHOWN_MS;
}

function row(/** @type {Schema.UnmanagedWorkerReply} */ worker, onAdopt) {
  const mayAdopt = session.may("admin") && worker.state !== "gone";
  return notice({
    kind: worker.problems.length ? "warn" : "info",
    title: worker.node,
    body: [summary(worker), ...worker.problems].join(" "),
    actions: mayAdopt ? [button("Adopt…", { small: true, run: () => onAdopt(worker) })] : [],
  });
}

function summary(/** @type {Schema.UnmanagedWorkerReply} */ { state, queues, apps, taken }) {
  if (state === "gone") return "It has ended.";
  if (state === "silent") return "";
  const sharing = apps.length ? `, like the app ${apps.join(" and ")}` : "";
  const begun = taken === null ? "" : ` It has begun ${plural(taken, "task")}.`;
  return `It consumes from ${queues.join(", ") || "no queue"}${sharing}.${begun}`;
}
