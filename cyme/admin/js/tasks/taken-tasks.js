/* Lists the tasks that a cancel or a retry takes, or that a search has found in queues. */

import { h } from "../dom.js";
import { count } from "../format.js";
import { argumentsText } from "./task-values.js";

const ID_CHARS = 8;

export function takenTasks(/** @type {Schema.ChosenTaskReply[]} */ tasks, /** @type {number} */ total) {
  if (!tasks.length) return null;
  const row = (/** @type {Schema.ChosenTaskReply} */ task) =>
    h(
      "li",
      { class: "wrap-anywhere" },
      h("span", { class: "mono quiet", title: task.uuid }, task.uuid.slice(0, ID_CHARS)),
      ` ${task.name} `,
      h("span", { class: "mono" }, argumentsText(task)),
    );
  return h(
    "ul",
    { class: "plain-list taken-tasks", "aria-label": "The tasks", tabindex: "0" },
    tasks.map(row),
    total > tasks.length && h("li", { class: "quiet" }, `and ${count(total - tasks.length)} more`),
  );
}
