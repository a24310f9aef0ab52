/* Why something is stuck: the cause, what speaks for it, and what mends it.

   const view = diagnosisView(context);    view.node    await view.ask("orders")
                                           the subject: a queue, a task's id, an instance or an app
   openDiagnosis(context, "orders")        the same in a dialog */

import { openDialog } from "./dialog.js";
import { fill, h } from "./dom.js";
import { duration } from "./format.js";
import { badge, code, failed, link, notice } from "./parts.js";
import { remedyButton } from "./remedies.js";
import { waiting } from "./waiting.js";

/** What was seen within so many seconds is as good as now. */
const FRESH_S = 5;
const INSTANCES_SHOWN = 6;
/** After a remedy the question is asked again, when it has had this long to take effect. */
const EFFECT_MS = 3_000;

export function diagnosisView(context) {
  const { api, signal } = context;
  const node = h("div", { class: "diagnosis", aria: { live: "polite" } });
  const ask = async (subject) => {
    fill(node, waiting());
    try {
      const diagnosis = await api.get("/cluster/why/", { query: { subject }, signal });
      fill(
        node,
        told(diagnosis, context, () => askSoon(subject)),
      );
    } catch (error) {
      if (error.name !== "AbortError")
        fill(
          node,
          failed(error, () => ask(subject)),
        );
    }
  };
  const askSoon = (subject) => {
    fill(node, waiting());
    setTimeout(() => node.isConnected && ask(subject), EFFECT_MS);
  };
  return { node, ask };
}

export function openDiagnosis(context, subject) {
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

function told({ findings, is_whole: isWhole, summary, ruled_out: ruledOut, unknown }, context, done) {
  return [
    findings.length ? findingList(findings, context, done) : notice({ kind: isWhole ? "ok" : "warn", title: summary }),
    textList("What cannot be known", unknown, true),
    textList("What it is not", ruledOut, false),
  ];
}

/** `done` is called when a remedy has been applied. */
export function findingList(findings, context, done) {
  return h(
    "ol",
    { class: "findings" },
    findings.map((finding) => h("li", {}, findingView(finding, context, done))),
  );
}

function findingView(finding, context, done) {
  return [
    h(
      "p",
      { class: "finding-reason" },
      finding.reason,
      finding.is_certain ? null : [" ", badge("likely", "warn", "Inferred from the evidence, not observed directly")],
    ),
    finding.evidence.length
      ? h(
          "ul",
          { class: "evidence" },
          finding.evidence.map((each) => h("li", {}, each.text, age(each))),
        )
      : null,
    finding.command ? code(finding.command, { copy: true }) : null,
    finding.advice ? h("p", { class: "quiet" }, finding.advice) : null,
    placesOf(finding, context.href, remedyButton(finding.remedy, context, done)),
  ];
}

function age({ age_s: seconds }) {
  return seconds > FRESH_S ? h("span", { class: "quiet" }, ` ${duration(seconds)} ago`) : null;
}

function placesOf({ app, queue, instances, tasks }, href, remedy) {
  const places = [
    ...instances.slice(0, INSTANCES_SHOWN).map((name) => [name, href("instances", name)]),
    ...(queue && app ? [[queue, href("queues", app, queue)]] : []),
    ...tasks.slice(0, 1).map((uuid) => ["The task", href("tasks", app || "-", uuid)]),
  ];
  return remedy || places.length
    ? h(
        "p",
        { class: "finding-places" },
        remedy,
        places.map(([label, address]) => link(label, address, { class: "button small" })),
      )
    : null;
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
