/* Failed tasks, grouped by their exception and source location.

   const failures = failureGroups(context, { chosen(id) {}, retry(id) {} });
   failures.node    await failures.show(query, id)    failures.hide()    with an id, that group alone,
   and the traceback of its latest task */

import { fill, h, refill, write } from "../../dom.js";
import { count, plural } from "../../format.js";
import { guarded } from "../../instances/instance-actions.js";
import { badge, button, code, failed, link, panel, time } from "../../parts.js";

const SHOWN_FIRST = 5;

/** The states whose tasks have an error, and what the note calls such a task. */
export const GROUPED = { FAILURE: "task", LOST: "lost task", CURED: "cured task" };

export function failureGroups(
  /** @type {Context} */ { api, href, session },
  /** @type {{ chosen: (id: string) => unknown, retry: (id: string) => unknown }} */ { chosen, retry },
) {
  const container = h("div");
  const note = h("span");
  const frames = h("div", { class: "failure-frames" });
  const node = panel({ title: "Failures", note }, container, frames);
  /** The group whose traceback is shown. All its tasks have failed at one place. */
  let traced = "";
  node.hidden = true;
  let asking = new AbortController();
  let showsAll = false;
  let state = "FAILURE";

  const origin = (/** @type {Schema.FailureGroupReply} */ { apps, new_in_release: number, new_in_label: name }) => {
    if (!number) return null;
    const label = badge(`new in release ${name ?? number}`, "warn");
    return [" ", apps.length === 1 ? link(label, href("apps", apps[0])) : label];
  };
  const row = (/** @type {Schema.FailureGroupReply} */ group, isChosen) =>
    h(
      "li",
      {},
      h(
        "div",
        { class: "split-text" },
        h(
          "p",
          {},
          h("strong", {}, `${count(group.count)} × ${group.exception}`),
          ` in ${group.names.join(", ")}`,
          origin(group),
        ),
        h("p", { class: "failure-message" }, link(group.message, href("tasks", group.apps[0] || "-", group.example))),
        h("p", { class: "quiet" }, group.place && [h("code", {}, group.place), " · "], "last ", time(group.last_at)),
      ),
      h(
        "div",
        { class: "split-actions" },
        button(isChosen ? "All failures" : "List tasks", { small: true, run: () => chosen(isChosen ? "" : group.id) }),
        state === "FAILURE" &&
          button(group.count === 1 ? "Run it again" : `Run these ${count(group.count)} again`, {
            small: true,
            icon: "restart",
            ...guarded(session),
            run: () => retry(group.id),
          }),
      ),
    );
  const draw = (/** @type {Schema.FailureGroupReply[]} */ groups, id) => {
    const shown = groups.filter((group) => !id || group.id === id).slice(0, showsAll ? undefined : SHOWN_FIRST);
    const more = () => ((showsAll = true), draw(groups, id));
    refill(container, [shown, id, groups.length, state], () => [
      h(
        "ul",
        { class: "split-list" },
        shown.map((group) => row(group, Boolean(id))),
      ),
      id &&
        !shown.length &&
        h(
          "p",
          { class: "quiet" },
          "This group has no failed tasks now. A task that ran again shows its failure among its attempts. ",
          button("All failures", { small: true, run: () => chosen("") }),
        ),
      !id &&
        groups.length > shown.length &&
        h("p", { class: "inline-form" }, button(`Show all ${groups.length} groups`, { small: true, run: more })),
    ]);
  };
  const showTraceback = async (/** @type {Schema.FailureGroupReply} */ group, signal) => {
    if (traced === (group?.id ?? "")) return;
    traced = "";
    fill(frames);
    if (!group) return;
    // The group is useful without it, and the next look tries again.
    const task = await api.get(api.path("cluster", "tasks", group.example), { signal }).catch(() => null);
    if (!task?.exception) return;
    traced = group.id;
    fill(frames, task.traceback && code(`${task.traceback}\n${task.exception}`, { copy: true }));
  };
  const hide = () => {
    asking.abort();
    node.hidden = true;
  };
  const show = async (/** @type {Record<string, string>} */ query, id) => {
    asking.abort();
    asking = new AbortController();
    const { signal } = asking;
    try {
      const { groups, is_complete: isComplete } = await api.get("/cluster/failures/", { query, signal });
      state = query.state || "FAILURE";
      const total = groups.reduce((sum, group) => sum + group.count, 0);
      write(note, `${isComplete ? "" : "At least "}${plural(total, GROUPED[state])}, by exception and source location`);
      node.hidden = !groups.length && !id;
      draw(groups, id);
      await showTraceback(
        groups.find((group) => group.id === id),
        signal,
      );
    } catch (error) {
      if (signal.aborted) return;
      node.hidden = false;
      refill(container, error.message, () => failed(error, () => show(query, id)));
    }
  };
  return { node, show, hide };
}
