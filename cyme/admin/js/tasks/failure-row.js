/* One group of failures in a list: its error, its place, its trend and its times.

   failureRow(context, group, { note, actions }) */

import { h } from "../dom.js";
import { count } from "../format.js";
import { badge, link, outside, time } from "../parts.js";

export function failureRow(
  /** @type {Context} */ { href },
  /** @type {Schema.FailureGroupReply} */ group,
  /** @type {{ note?: unknown, actions: unknown[] }} */ { note, actions },
) {
  const { releases, mark } = group;
  const facts = [
    group.place && h("code", {}, group.place),
    ["first ", time(group.first_at)],
    ["last ", time(group.last_at)],
    releases.length > 0 && `${releases.length === 1 ? "release" : "releases"} ${releases.join(", ")}`,
    note,
    group.is_handled && `handled by ${mark.by}`,
    ...Object.entries(group.links ?? {}).map(([name, url]) => outside(name, url)),
  ];
  const title = h("strong", {}, `${count(group.count)} × ${group.exception}`);
  const hasReturned = mark && !group.is_handled && [" ", badge("happened again", "bad")];
  return h(
    "li",
    { class: "failure-row" },
    h(
      "div",
      { class: "split-text" },
      h("p", {}, title, ` in ${group.names.join(", ")}`, origin(href, group), hasReturned),
      h(
        "p",
        { class: "failure-message" },
        link(group.message || "The latest task", href("tasks", group.apps[0] || "-", group.example)),
      ),
      h(
        "p",
        { class: "attempt-facts" },
        facts.filter(Boolean).map((fact) => h("span", {}, fact)),
      ),
    ),
    trend(group.trend),
    h("div", { class: "split-actions" }, actions),
  );
}

function origin(
  /** @type {Context["href"]} */ href,
  /** @type {Schema.FailureGroupReply} */ { apps, new_in_release: number, new_in_label: name },
) {
  if (!number) return null;
  const label = badge(`new in release ${name ?? number}`, "warn");
  return [" ", apps.length === 1 ? link(label, href("apps", apps[0])) : label];
}

function trend(/** @type {number[]} */ counts) {
  const most = Math.max(1, ...counts);
  const label = `Failures in each step of the period: ${counts.join(", ")}`;
  const bar = (number) => h("i", { dataset: { empty: String(!number) }, style: { "--part": number / most } });
  return h("span", { class: "trend", role: "img", aria: { label } }, counts.map(bar));
}
