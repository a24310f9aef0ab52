/* What a panel shows in place of figures that it lacks. */

import { h } from "../../dom.js";

export function noFigure(title, reason) {
  return h("div", { class: "no-figure" }, h("strong", {}, title), h("p", {}, reason));
}
