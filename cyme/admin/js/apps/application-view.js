/* The effective settings of an app, each with its source: Cyme, the Celery application or a default.

   applicationView(context, name)   -> a node that loads its data and has a reload button */

import { fill, h } from "../dom.js";
import { moment } from "../format.js";
import { breakable, button, facts, failed, notice } from "../parts.js";
import { waiting } from "../widgets/waiting.js";

const ORIGINS = { told: "set here", application: "application", default: "default" };

export function applicationView({ api, signal }, name) {
  const node = h("div");
  const load = async () => {
    fill(node, waiting());
    try {
      const told = await api.get(api.path(name, "application"), { signal });
      fill(node, view(told, load));
    } catch (error) {
      if (!signal?.aborted) fill(node, failed(error, load));
    }
  };
  void load();
  return node;
}

function view(told, load) {
  const again = button("Read again", { icon: "restart", small: true, run: load });
  const isRepeated = told.load_failures.some(({ error }) => error === told.error);
  return [
    told.error && !isRepeated
      ? notice({ kind: "error", title: "The application cannot be loaded", body: told.error })
      : null,
    told.load_failures.map(({ since, summary }) =>
      notice({ kind: "error", title: `The application has failed to load since ${moment(since)}`, body: summary }),
    ),
    told.doubts.map((doubt) => notice({ kind: "warn", body: doubt })),
    facts([
      ...told.settings
        .filter(({ value }) => value !== null)
        .map(({ name, value, origin }) => [
          breakable(name),
          h(
            "span",
            { class: "setting-value" },
            breakable(value),
            h("span", { class: "row-note" }, ` ${ORIGINS[origin]}`),
          ),
        ]),
      ["Restart order", `${told.restart_order}: ${told.restart_order_reason}`],
      told.celery && ["Celery", told.celery],
      told.consumed.length > 0 && ["Default queues", told.consumed.join(", ")],
      told.worker_options.length > 0 && ["Application's worker options", told.worker_options.join(", ")],
      told.tasks.length > 0 && ["Tasks", h("span", { class: "setting-value" }, told.tasks.join(", "))],
    ]),
    h("p", { class: "row-more" }, again),
  ];
}
