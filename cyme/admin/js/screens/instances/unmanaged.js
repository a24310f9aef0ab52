/* The workers on the cluster's brokers that no branch has started; hidden while there are none.

   const { node, close } = unmanagedWorkers(context) */

import { fill, h } from "../../dom.js";
import { plural } from "../../format.js";
import { notice, panel } from "../../parts.js";

const POLL_MS = 15_000;

export function unmanagedWorkers({ api }) {
  const node = h("div", { class: "unmanaged-workers", hidden: true });
  let timer = 0;
  let isClosed = false;
  const look = async () => {
    // If the branch is away the screen says so already, and the last list stays.
    const workers = document.hidden ? null : await api.get(api.path("cluster", "unmanaged-workers")).catch(() => null);
    if (isClosed) return;
    if (workers) {
      node.hidden = !workers.length;
      const note = "They use a broker of this cluster, and no branch started them.";
      fill(
        node,
        workers.length
          ? panel({ title: "Workers that Cyme does not manage", note }, h("div", { class: "stack" }, workers.map(row)))
          : [],
      );
    }
    timer = setTimeout(look, POLL_MS);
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

function row(worker) {
  return notice({
    kind: worker.problems.length ? "warn" : "info",
    title: worker.node,
    body: [summary(worker), ...worker.problems].join(" "),
  });
}

function summary({ state, queues, apps, taken }) {
  if (state === "gone") return "It has ended.";
  if (state === "silent") return "";
  const sharing = apps.length ? `, like the app ${apps.join(" and ")}` : "";
  const begun = taken === null ? "" : ` It has begun ${plural(taken, "task")}.`;
  return `It consumes from ${queues.join(", ") || "no queue"}${sharing}.${begun}`;
}
