/* A table that never changes, for dialogs. */

import { h } from "../dom.js";

/** Each row is its title, followed by its cells. */
export function staticTable(className, titles, rows) {
  const heads = titles.map((title) => h("th", { scope: "col" }, title));
  const lines = rows.map(([title, ...cells]) => h("tr", {}, h("th", { scope: "row" }, title), cells));
  return h("table", { class: className }, h("thead", {}, h("tr", {}, heads)), h("tbody", {}, lines));
}
