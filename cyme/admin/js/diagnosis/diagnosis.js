/* Shows why something is stuck: the cause, the evidence and the remedy.

   const view = diagnosisView(context, "orders");    the subject: a queue, a task's id, an instance or an app
   view.node                               it keeps itself current while it is on the page
   await view.ask()                        asks again at once
   openDiagnosis(context, "orders")        the same in a dialog */

import { openDialog } from "../widgets/dialog.js";
import { h, refill } from "../dom.js";
import { findingList } from "./findings.js";
import { failed, foldedList, notice } from "../parts.js";
import { poll, waiting } from "../widgets/waiting.js";

/** A remedy gets this long to take effect before the diagnosis is repeated. */
const EFFECT_MS = 3_000;
/** A diagnosis asks every worker, so it repeats rarely. */
const LOOK_MS = 10_000;

export function diagnosisView(/** @type {Context} */ context, subject) {
  const { api, signal } = context;
  const node = h("div", { class: "diagnosis", aria: { live: "polite" } });
  let looks = 0;
  const look = async () => {
    const own = ++looks;
    try {
      const diagnosis = await api.get("/cluster/why/", { query: { subject }, signal });
      if (own === looks) show(diagnosis);
    } catch (error) {
      if (own === looks && !signal.aborted) refill(node, error.message, () => failed(error, ask));
    }
  };
  const show = (/** @type {Schema.DiagnosisReply} */ diagnosis) => {
    const folds = () => [...node.querySelectorAll("details")];
    const wasOpen = new Map(folds().map((each) => [each.firstChild.textContent, each.open]));
    // A screen reader announces an answer that was asked for, and not each new figure.
    node.ariaLive = node.querySelector(".skeleton") ? "polite" : "off";
    refill(node, diagnosis, () => renderDiagnosis(diagnosis, context, askSoon));
    for (const each of folds()) each.open = wasOpen.get(each.firstChild.textContent) ?? each.open;
  };
  const clear = () => refill(node, null, waiting);
  const ask = () => {
    clear();
    return look();
  };
  const askSoon = (ms = EFFECT_MS) => {
    clear();
    setTimeout(() => node.isConnected && look(), ms);
  };
  clear();
  poll(signal, LOOK_MS, look, node);
  return { node, ask };
}

export function openDiagnosis(/** @type {Context} */ context, subject) {
  const view = diagnosisView(context, subject);
  const opened = openDialog({
    title: `Why is ${subject} stuck?`,
    size: "large",
    body: view.node,
    actions: [
      { label: "Ask again", run: async () => (await view.ask(), false) },
      { label: "Close", kind: "primary" },
    ],
  });
  return opened.done;
}

function renderDiagnosis(/** @type {Schema.DiagnosisReply} */ diagnosis, /** @type {Context} */ context, done) {
  const { findings, muted = [], is_whole: isWhole, summary, ruled_out: ruledOut, unknown } = diagnosis;
  const { task_state: taskState } = diagnosis;
  return [
    taskState && taskState !== summary ? h("p", {}, taskState) : null,
    findings.length ? findingList(findings, context, done) : notice({ kind: isWhole ? "ok" : "warn", title: summary }),
    muted.length > 0 && findingList(muted, context, done),
    foldedList("Could not be checked", unknown),
    foldedList("Ruled out", ruledOut),
  ];
}
