/* Cancels the tasks of a search: counts them, asks, and cancels those that it has counted.

   await cancelMany(context, filters)    -> true if tasks were cancelled */

import { confirm } from "../widgets/dialog.js";
import { h } from "../dom.js";
import { plural } from "../format.js";
import { takenTasks } from "./taken-tasks.js";
import { toast } from "../toast.js";

export async function cancelMany(
  /** @type {Context} */ { api },
  /** @type {Partial<Record<keyof Schema.CancelAllParameters, any>>} */ filters,
) {
  const path = api.path("cluster", "tasks", "cancel");
  const found = await api.post(path, { query: { ...filters, dry_run: true } });
  const most = found.count + found.unread;
  const running = found.running ? `${plural(found.running, "task has", "tasks have")} started, and will go on.` : "";
  const notes = [running, ...found.warnings].join(" ").trim();
  if (!most) {
    toast("No waiting task matches", { kind: "info", detail: notes });
    return false;
  }
  const isSure = await confirm({
    title: `Cancel ${found.unread ? "up to " : ""}${plural(most, "task")}?`,
    body: h(
      "div",
      { class: "form" },
      h("p", {}, `These are the waiting tasks with “${filters.q}”. Workers discard them. ${notes}`.trim()),
      takenTasks(found.tasks, found.count),
    ),
    action: "Cancel the tasks",
    dismiss: "Keep them",
    danger: true,
  });
  if (!isSure) return false;
  const { count, warnings } = await api.post(path, { query: { ...filters, selection: found.selection } });
  const outcome = `${plural(count, "task was", "tasks were")} cancelled`;
  toast(outcome, warnings.length ? { kind: "warn", detail: warnings.join(" "), timeoutMs: 0 } : {});
  return count > 0;
}
