/* The diagnosis of the whole cluster, kept up to date, as `cyme status` and `cyme why` print.

   const verdict = verdictPanel(context);   verdict.node   verdict.update()   verdict.destroy() */

import { h, refill } from "../dom.js";
import { notice, panel } from "../parts.js";

/** A diagnosis asks every worker, so it repeats rarely, and sooner only after a change. */
const PERIOD_MS = 20_000;
const SOON_MS = 3_000;

export function verdictPanel(context) {
  const { api, live, signal } = context;
  const findings = h("div", { class: "diagnosis" });
  const attention = panel({ title: "Needs attention" }, findings);
  attention.classList.add("alerts");
  attention.hidden = true;
  const summary = h("div", { role: "status" });
  let timer = 0;
  let dueAt = Infinity;
  let isOver = false;
  let signature = "";

  const askIn = (ms) => {
    if (isOver || Date.now() + ms >= dueAt) return;
    clearTimeout(timer);
    dueAt = Date.now() + ms;
    timer = window.setTimeout(ask, ms);
  };
  const ask = async () => {
    dueAt = Infinity;
    try {
      if (!document.hidden) await show(await api.get("/cluster/why/", { signal }));
    } catch (error) {
      if (error.name !== "AbortError") await show({ findings: [], is_whole: false, unknown: [error.message] });
    }
    askIn(document.hidden ? SOON_MS : PERIOD_MS);
  };
  const show = async ({ findings: found, is_whole: isWhole, unknown }) => {
    // A calm Overview does not load the code of findings and remedies.
    const { findingList = () => null } = found.length ? await import("./findings.js") : {};
    attention.hidden = found.length === 0;
    summary.hidden = found.length > 0 && isWhole;
    refill(findings, found, () => findingList(found, context, () => askIn(SOON_MS)));
    refill(summary, [isWhole, isWhole || unknown], () =>
      isWhole
        ? notice({ kind: "ok", title: "All is well." })
        : notice({ kind: "warn", title: "Not everything could be checked", body: unknown.join("; ") }),
    );
  };
  const update = () => {
    const before = signature;
    signature = changes(live);
    if (signature !== before) askIn(before ? SOON_MS : 0);
  };
  const destroy = () => {
    isOver = true;
    clearTimeout(timer);
  };
  return { node: h("div", { class: "stack" }, attention, summary), update, destroy };
}

/** Returns a text that changes when the stream reports something that may change the diagnosis. */
function changes(live) {
  const notWell = (rows, well) =>
    rows.filter((row) => row.state !== well).map((row) => [row.name ?? row.id, row.state]);
  const vitals = live.vitals.get();
  return JSON.stringify([
    (vitals?.alerts ?? []).map((alert) => [alert.kind, alert.subject, alert.holds]),
    (vitals?.queues ?? []).filter((row) => row.depth && row.consumers === 0).map((row) => row.name),
    notWell(live.instances.all(), "running"),
    notWell(live.branches.all(), "alive"),
  ]);
}
