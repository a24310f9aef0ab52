/* The diagnosis of the whole cluster, kept up to date, as `cyme status` and `cyme why` print.

   const verdict = verdictPanel(context);   verdict.node   verdict.update()   verdict.destroy() */

import { h, refill, write } from "../dom.js";
import { foldedList, notice, panel } from "../parts.js";

/** A diagnosis asks every worker, so it repeats rarely, and sooner only after a change. */
const PERIOD_MS = 20_000;
const SOON_MS = 3_000;
const NOT_KNOWN = "What Cyme does not know";

export function verdictPanel(/** @type {Context} */ context) {
  const { api, live, signal } = context;
  const findings = h("div");
  const attention = panel({ title: "Needs attention", flush: true }, findings);
  attention.hidden = true;
  const summary = h("div", { role: "status" });
  let lines = null;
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
  const show = async (/** @type {Partial<Schema.DiagnosisReply>} */ diagnosis) => {
    const { findings: found, muted = [], is_whole: isWhole, unknown, verdict } = diagnosis;
    const all = [...found, ...muted];
    // A calm Overview does not load the code of findings.
    if (all.length) {
      const { findingLines } = await import("./finding-lines.js");
      lines ??= findingLines(context, (ms = SOON_MS) => askIn(ms));
      if (!findings.firstChild) findings.append(lines.node);
    }
    lines?.show(all);
    attention.hidden = all.length === 0;
    attention.classList.toggle("alerts", found.length > 0);
    write(attention.querySelector("h2"), found.length ? "Needs attention" : "Muted");
    summary.hidden = found.length > 0 && isWhole;
    const wasOpen = summary.querySelector("details")?.open;
    refill(summary, [isWhole, unknown, verdict], () =>
      isWhole
        ? calmNotice(diagnosis)
        : notice({ kind: "warn", title: "Not everything could be checked", body: foldedList(NOT_KNOWN, unknown) }),
    );
    if (wasOpen) summary.querySelector("details")?.setAttribute("open", "");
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
  return { node: h("div", { class: "stack" }, summary, attention), update, destroy };
}

function calmNotice(/** @type {Partial<Schema.DiagnosisReply>} */ diagnosis) {
  const { verdict, answer, reservations = [], basis_text: basis, unknown: gaps = [] } = diagnosis;
  const known = reservations.filter((each) => !each.is_unknown).map((each) => each.text);
  const unknown = reservations.filter((each) => each.is_unknown).map((each) => each.text);
  const body = [
    ...known.map((clause) => h("p", {}, `But ${clause}.`)),
    h("p", {}, basis),
    foldedList(NOT_KNOWN, [...unknown, ...gaps]),
  ];
  // During an upgrade, a load balancer may pass the request to a branch that sends only the verdict.
  return notice({ kind: "ok", title: answer ?? verdict, body });
}

/** Returns a text that changes when the stream reports something that may change the diagnosis. */
function changes(/** @type {Live} */ live) {
  const vitals = live.vitals.get();
  return JSON.stringify([
    (vitals?.alerts ?? []).map((alert) => [alert.kind, alert.subject, alert.holds, alert.is_muted]),
    (vitals?.queues ?? []).filter((row) => row.depth && row.consumers === 0).map((row) => row.name),
    live.instances
      .all()
      .filter((row) => row.state !== "running")
      .map((row) => [row.name, row.state]),
    live.branches
      .all()
      .filter((row) => row.state !== "alive")
      .map((row) => [row.id, row.state]),
  ]);
}
