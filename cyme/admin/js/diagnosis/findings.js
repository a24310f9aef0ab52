/* The findings of a diagnosis: each cause with its evidence and its remedy. */

import { h } from "../dom.js";
import { duration } from "../format.js";
import { likely } from "./finding-lines.js";
import { muteButton, muteNote, unmuteButton } from "./mutes.js";
import { code, link } from "../parts.js";
import { remedyButton } from "./remedies.js";

/** Older evidence shows its age. */
const FRESH_S = 5;
const INSTANCES_SHOWN = 6;
const UUID = "[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}";
const TASK_ID = new RegExp(` \\((${UUID})\\)|(${UUID})`, "gi");

/** `done(delayMs?)` is called when a remedy has been applied, or a mute has changed. */
export function findingList(/** @type {Schema.FindingReply[]} */ findings, /** @type {Context} */ context, done) {
  const reason = (/** @type {Schema.FindingReply} */ finding) =>
    h("p", { class: "finding-reason" }, finding.reason, finding.is_certain ? null : [" ", likely()]);
  return h(
    "ol",
    { class: "findings" },
    findings.map((finding) => h("li", {}, reason(finding), findingBody(finding, context, done))),
  );
}

/** Returns all of a finding but its reason. */
export function findingBody(/** @type {Schema.FindingReply} */ finding, /** @type {Context} */ context, done) {
  const { command, evidence, advice, mutes = [], subjects } = finding;
  const once = withoutRepeatedIds(command);
  const changed = () => done(0);
  const mute = mutes.length ? unmuteButton(context, mutes, changed) : subjects && muteButton(context, finding, changed);
  return [
    mutes.slice(0, 1).map(muteNote),
    evidence.length
      ? h(
          "ul",
          { class: "evidence" },
          evidence.map((each) => h("li", {}, once(each.text), age(each))),
        )
      : null,
    command ? code(command, { copy: true }) : null,
    advice ? h("p", { class: "quiet" }, once(advice)) : null,
    h(
      "p",
      { class: "finding-links" },
      remedyButton(finding.remedy, context, done),
      linksOf(finding, context.href),
      mute,
    ),
  ];
}

/** Returns a function that removes the ids of tasks that the command or an earlier text has. */
export function withoutRepeatedIds(command) {
  let shown = command;
  return (text) =>
    text.replace(TASK_ID, (whole, aside, id = aside) => {
      if (shown.includes(id)) return aside ? "" : "ID";
      shown += id;
      return whole;
    });
}

function age(/** @type {Schema.EvidenceReply} */ { age_s: seconds }) {
  return seconds > FRESH_S ? h("span", { class: "quiet" }, ` ${duration(seconds)} ago`) : null;
}

function linksOf(/** @type {Schema.FindingReply} */ { app, queue, instances, tasks }, href) {
  const links = [
    // A worker without an instance has a node name.
    ...instances
      .slice(0, INSTANCES_SHOWN)
      .map((name) => [name, href(name.includes("@") ? "workers" : "instances", name)]),
    ...(queue && app ? [[queue, href("queues", app, queue)]] : []),
    ...tasks.slice(0, 1).map((uuid) => ["Open the task", href("tasks", app || "-", uuid)]),
  ];
  return links.map(([label, address]) => link(label, address, { class: "button small" }));
}
