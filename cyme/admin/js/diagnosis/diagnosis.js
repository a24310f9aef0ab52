/* Shows why something is stuck: the cause, the evidence and the remedy.

   const view = diagnosisView(context);    view.node    await view.ask("orders")
                                           the subject: a queue, a task's id, an instance or an app
   openDiagnosis(context, "orders")        the same in a dialog */

import { openDialog } from "../widgets/dialog.js";
import { fill, h } from "../dom.js";
import { findingList } from "./findings.js";
import { failed, notice } from "../parts.js";
import { waiting } from "../widgets/waiting.js";

/** A remedy gets this long to take effect before the diagnosis is repeated. */
const EFFECT_MS = 3_000;

export function diagnosisView(/** @type {Context} */ context) {
  const { api, signal } = context;
  const node = h("div", { class: "diagnosis", aria: { live: "polite" } });
  const ask = async (subject) => {
    fill(node, waiting());
    try {
      const diagnosis = await api.get("/cluster/why/", { query: { subject }, signal });
      fill(
        node,
        renderDiagnosis(diagnosis, context, (ms = EFFECT_MS) => askSoon(subject, ms)),
      );
    } catch (error) {
      if (error.name !== "AbortError")
        fill(
          node,
          failed(error, () => ask(subject)),
        );
    }
  };
  const askSoon = (subject, ms) => {
    fill(node, waiting());
    setTimeout(() => node.isConnected && ask(subject), ms);
  };
  return { node, ask };
}

export function openDiagnosis(/** @type {Context} */ context, subject) {
  const view = diagnosisView(context);
  const opened = openDialog({
    title: `Why is ${subject} stuck?`,
    size: "large",
    body: view.node,
    actions: [
      { label: "Ask again", run: async () => (await view.ask(subject), false) },
      { label: "Close", kind: "primary" },
    ],
  });
  void view.ask(subject);
  return opened.done;
}

function renderDiagnosis(/** @type {Schema.DiagnosisReply} */ diagnosis, /** @type {Context} */ context, done) {
  const { findings, muted = [], is_whole: isWhole, summary, ruled_out: ruledOut, unknown } = diagnosis;
  return [
    findings.length ? findingList(findings, context, done) : notice({ kind: isWhole ? "ok" : "warn", title: summary }),
    muted.length > 0 && findingList(muted, context, done),
    textList("Could not be checked", unknown, true),
    textList("Ruled out", ruledOut, false),
  ];
}

function textList(title, texts, isOpen) {
  if (!texts.length) return null;
  return h(
    "details",
    { open: isOpen },
    h("summary", {}, title),
    h(
      "ul",
      { class: "evidence" },
      texts.map((text) => h("li", {}, text)),
    ),
  );
}
