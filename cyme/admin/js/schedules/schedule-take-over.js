/* The dialog that moves the periodic tasks of Celery beat to Cyme.

   await takeOver(context, { app })     -> the number of schedules taken over, undefined if it was not done

   The dialog first shows the result of a dry run. */

import { appNames } from "../apps/app-names.js";
import { field, openDialog } from "../widgets/dialog.js";
import { fill, h } from "../dom.js";
import { dayIn, plural } from "../format.js";
import { badge, failed } from "../parts.js";
import { toast } from "../toast.js";
import { waiting } from "../widgets/waiting.js";

/** An application may take this long to load. */
const TIMEOUT_MS = 70_000;
const DONE = {
  created: ["new", "ok"],
  changed: ["changed", "info"],
  deleted: ["deleted", "warn"],
  kept: ["unchanged", "idle"],
  refused: ["refused", "bad"],
  stops: ["stops", "warn"],
};
const TAKEN = ["created", "changed", "kept"];

export async function takeOver(
  /** @type {Context} */ { api, live },
  /** @type {{ app?: string }} */ { app = "" } = {},
) {
  await live.ready;
  const apps = appNames(live);
  const choice = field({ name: "app", label: "App", type: "select", options: apps, value: app || apps[0] || "" });
  const container = h("div", { role: "status" });
  const ask = (query) => api.post(api.path(choice.value(), "schedules", "take-over"), { query, timeoutMs: TIMEOUT_MS });
  const look = async () => {
    const wanted = choice.value();
    fill(container, waiting());
    const found = await ask({ dry_run: true }).then(entryList, (error) => failed(error, look));
    if (wanted === choice.value()) fill(container, found);
  };
  choice.input.addEventListener("change", look);
  if (apps.length) void look();
  return openDialog({
    title: "Take over from beat",
    size: "large",
    body: h(
      "div",
      { class: "form" },
      h(
        "p",
        { class: "lead" },
        "Cyme sends the application's periodic tasks, from its beat_schedule or from the " +
          "tables of django-celery-beat. Stop Celery beat first, or each task is sent twice.",
      ),
      choice.node,
      container,
    ),
    actions: [
      { label: "Cancel" },
      {
        label: "Take over",
        kind: "primary",
        run: async () => {
          const taken = (await ask()).filter((entry) => TAKEN.includes(entry.done)).length;
          toast(
            `${plural(taken, "schedule")} of ${choice.value()} ${taken === 1 ? "follows" : "follow"} the application`,
          );
          return taken;
        },
      },
    ],
  }).done;
}

function entryList(/** @type {Schema.TakenOverReply[]} */ entries) {
  if (!entries.length) return h("p", { class: "quiet-note" }, "The application has no periodic tasks.");
  return h(
    "ul",
    { class: "row-list" },
    entries
      .toSorted((a, b) => (a.entry < b.entry ? -1 : 1))
      .map((entry) =>
        h(
          "li",
          {},
          h("strong", {}, entry.entry),
          badge(...DONE[entry.done]),
          h("span", { class: "row-note" }, noteOn(entry)),
        ),
      ),
  );
}

function noteOn(/** @type {Schema.TakenOverReply} */ { entry, name, done, why, missed }) {
  if (done === "refused" || done === "stops") return why;
  return [
    name !== entry && `Its name in Cyme is ${name}.`,
    missed && `Cyme has found no run for ${dayIn(missed)}, and sends it.`,
    why && `${why[0].toUpperCase()}${why.slice(1)}.`,
  ]
    .filter(Boolean)
    .join(" ");
}
