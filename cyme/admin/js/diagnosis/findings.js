/* The findings of a diagnosis: each cause with its evidence and its remedy. */

import { h } from "../dom.js";
import { duration } from "../format.js";
import { badge, code, link } from "../parts.js";
import { remedyButton } from "./remedies.js";

/** Older evidence shows its age. */
const FRESH_S = 5;
const INSTANCES_SHOWN = 6;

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
    linksOf(finding, context.href, remedyButton(finding.remedy, context, done)),
  ];
}

function age({ age_s: seconds }) {
  return seconds > FRESH_S ? h("span", { class: "quiet" }, ` ${duration(seconds)} ago`) : null;
}

function linksOf({ app, queue, instances, tasks }, href, remedy) {
  const links = [
    ...instances.slice(0, INSTANCES_SHOWN).map((name) => [name, href("instances", name)]),
    ...(queue && app ? [[queue, href("queues", app, queue)]] : []),
    ...tasks.slice(0, 1).map((uuid) => ["Open the task", href("tasks", app || "-", uuid)]),
  ];
  return remedy || links.length
    ? h(
        "p",
        { class: "finding-links" },
        remedy,
        links.map(([label, address]) => link(label, address, { class: "button small" })),
      )
    : null;
}
