/* The limits of an app over all its workers, with their running and waiting tasks.

   const limits = limitList(context, name);   limits.node   limits.create()   limits.close() */

import { check, confirm, field, openDialog } from "../widgets/dialog.js";
import { h, refill } from "../dom.js";
import { count } from "../format.js";
import { roleRefusal } from "../instances/instance-actions.js";
import { badge, breakable, failed, iconButton, link } from "../parts.js";
import { performanceOf } from "../performance/address.js";
import { mayLimit, pauseText, resumeTask } from "../tasks/task-pauses.js";
import { toast } from "../toast.js";
import { waiting } from "../widgets/waiting.js";

/** The figures have no events, so they are read this often while the app has limits. */
const LOOK_MS = 2_000;

export function limitList(/** @type {Context} */ context, app) {
  const { api, live, signal } = context;
  const node = h("div", {}, waiting());
  let timer = 0;
  let isClosed = false;

  const lookAgain = () => {
    clearTimeout(timer);
    if (!isClosed) timer = setTimeout(() => (document.hidden ? lookAgain() : load()), LOOK_MS);
  };
  const load = async ({ again = false } = {}) => {
    try {
      const limits = await api.get(api.path(app, "limits"), { query: { details: 1 }, signal });
      draw(limits);
      if (again || limits.length) lookAgain();
    } catch (error) {
      if (!signal.aborted) refill(node, [error.detail], () => failed(error, load));
    }
  };
  // The figures are changed in place, so that a button keeps its focus.
  const draw = (/** @type {Schema.LimitReply[]} */ limits) => {
    const shape = limits.map((each) => [each.name, limitText(each), pauseText(each), each.warning]);
    refill(node, [shape, mayLimit(live, app)], () =>
      limits.length
        ? h("ul", { class: "row-list" }, limits.map(row))
        : h("p", { class: "quiet-note" }, "A limit bounds a task over all workers. The app has none."),
    );
    for (const [at, cell] of [...node.querySelectorAll("[data-usage]")].entries()) {
      cell.textContent = usageText(limits[at]);
    }
  };
  const row = (/** @type {Schema.LimitReply} */ limit) =>
    h(
      "li",
      {},
      h(
        "div",
        { class: "limit-text" },
        h(
          "span",
          {},
          link(breakable(limit.name), performanceOf({ app, name: limit.name })),
          " ",
          pauseText(limit) ? badge(pauseText(limit), "warn") : limit.is_deleted && badge("deleted"),
        ),
        h("span", { class: "row-note" }, [limitText(limit), limit.warning].filter(Boolean).join(". ")),
      ),
      h(
        "span",
        { class: "row-end limit-usage" },
        h("span", { "data-usage": "" }),
        pauseText(limit) && !roleRefusal(context.session)
          ? iconButton(`Resume ${limit.name}`, "play", () => resumeTask(context, limit).then(() => load()))
          : null,
        !limit.is_deleted &&
          !roleRefusal(context.session) && [
            mayLimit(live, app) && iconButton(`Edit the limit of ${limit.name}`, "edit", () => edit(limit.name)),
            iconButton(`Delete the limit of ${limit.name}`, "trash", () => remove(limit)),
          ],
      ),
    );
  const edit = async (/** @type {string} */ name) => {
    const read = name ? await api.request("GET", api.path(app, "limits", name)) : null;
    if (await limitDialog(context, app, read?.data, read?.tag)) await load();
  };
  const remove = async (/** @type {Schema.LimitReply} */ limit) => {
    const isSure = await confirm({
      title: `Delete the limit of ${limit.name}?`,
      body: pauseText(limit)
        ? `The task stays ${pauseText(limit)}. Its other calls, and all after a resume, then run without a limit.`
        : "All tasks that wait for it then run as fast as workers become free.",
      action: "Delete",
      danger: true,
    });
    if (!isSure) return;
    await api.delete(api.path(app, "limits", limit.name));
    toast(`The limit of ${limit.name} was deleted`);
    await load();
  };

  const unsubscribe = live.events.subscribe((fresh) => {
    if (fresh.some((event) => event.app === app && event.kind.startsWith("limit."))) void load({ again: true });
  });
  void load();
  return {
    node,
    create: () => edit(""),
    close: () => {
      isClosed = true;
      clearTimeout(timer);
      unsubscribe();
    },
  };
}

function limitText(/** @type {Schema.LimitReply} */ { at_once: atOnce, rate, per, total }) {
  const each = [atOnce && `${count(atOnce)} at once`, rate].filter(Boolean).join(" and ");
  return `${each}${per ? ` per ${per}` : ""}${total ? `, ${count(total)} at once in total` : ""}`;
}

function usageText(/** @type {Schema.LimitReply} */ limit) {
  if (limit.in_use === null) return "";
  return `${count(limit.in_use)} in use, ${count(limit.waiting)} waiting`;
}

/** Asks for a new limit, or for changes of one. Returns whether it was saved. */
function limitDialog(/** @type {Context} */ { api }, app, /** @type {Schema.LimitReply} */ limit, tag) {
  const number = (/** @type {keyof Schema.LimitReply} */ name, label, hint) =>
    field({ name, label, hint, type: "number", value: limit?.[name] ?? "", attributes: { min: 1 } });
  const text = (/** @type {keyof Schema.LimitReply} */ name, label, hint, placeholder) =>
    field({ name, label, hint, placeholder, value: limit?.[name] ?? "" });
  const task = field({ name: "name", label: "Task", required: true, placeholder: "shop.call_api" });
  const fields = {
    at_once: number("at_once", "At once", "At most this many tasks run at a time."),
    rate: text("rate", "Rate", "At most this many tasks start in a period.", "100/m"),
    per: text("per", "Per", "An argument of the task. Each of its values gets the limit above.", "tenant"),
    total: number("total", "Total", "With Per: at most this many tasks run at a time over all values."),
  };
  const save = async () => {
    const name = limit?.name ?? task.value().trim();
    check({ name: name ? "" : "Enter the name of a task." });
    const entries = Object.entries(fields).map(([key, each]) => [key, String(each.value() ?? "").trim() || null]);
    const saved = await api.put(api.path(app, "limits", name), {
      body: Object.fromEntries(entries),
      headers: limit ? { "If-Match": tag } : { "If-None-Match": "*" },
    });
    toast(saved.warning || `The limit of ${name} was saved`);
    return true;
  };
  return openDialog({
    title: limit ? `Edit the limit of ${limit.name}` : "Create a limit",
    body: [!limit && task.node, ...Object.values(fields).map((each) => each.node)].filter(Boolean),
    actions: [
      { label: "Cancel" },
      {
        label: limit ? "Save" : "Create",
        kind: "primary",
        run: save,
        fields: { name: task, ...fields },
        taken: !limit && "This task already has a limit.",
      },
    ],
  }).done;
}
