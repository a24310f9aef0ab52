/* The tasks that a worker had started and not finished when it ended. */

import { h, refill } from "../../dom.js";
import { failed, link, panel, time } from "../../parts.js";
import { callLine } from "../../tasks/call-text.js";
import { taskBadge } from "../../tasks/task-view.js";
import { poll, waiting } from "../../widgets/waiting.js";

const LOOK_MS = 5_000;

export function lastTasks(/** @type {Context} */ { api, href, signal }, /** @type {string} */ node) {
  const body = h("div", {}, waiting());
  const row = (/** @type {Schema.SeenTaskReply} */ task) =>
    h(
      "li",
      {},
      taskBadge(task.state),
      link(task.name || task.uuid, href("tasks", task.app || "-", task.uuid)),
      callLine(task),
      task.started_at && h("span", { class: "row-note" }, "started ", time(task.started_at)),
    );
  const look = async () => {
    try {
      const tasks = await api.get("/cluster/tasks/", { query: { worker: node, state: "STARTED,LOST" }, signal });
      const none = "The history has no unfinished task of this worker. One that ran again elsewhere is not listed.";
      refill(body, tasks, () =>
        tasks.length ? h("ul", { class: "row-list" }, tasks.map(row)) : h("p", { class: "quiet-note" }, none),
      );
    } catch (error) {
      if (!signal.aborted) refill(body, error.message, () => failed(error, look));
    }
  };
  poll(signal, LOOK_MS, look, body);
  return panel({ title: "What it was running" }, body);
}
