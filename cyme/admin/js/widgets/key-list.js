/* The keyboard shortcuts as lists. */

import { h } from "../dom.js";
import { keysInUse, shown } from "../keys.js";

/** Lists all shortcuts by group, followed by `more`. */
export function keyList(...more) {
  return h(
    "div",
    { class: "keys" },
    Object.entries(Object.groupBy(keysInUse(), (each) => each.group)).map(([group, keys]) => [
      h("h3", {}, group),
      keyTable(keys.map((each) => [shown(each.keys), each.label])),
    ]),
    more,
  );
}

export function keyTable(rows) {
  const caps = (keys) =>
    keys.split(" ").map((each) => (each === "then" ? h("span", { class: "quiet" }, " then ") : h("kbd", {}, each)));
  return h(
    "dl",
    {},
    rows.map(([keys, label]) => h("div", {}, h("dt", {}, caps(keys)), h("dd", {}, label))),
  );
}
