/* The effective settings of an app, each with its source: Cyme, the Celery application or a default.

   applicationView(context, name)   -> a node that keeps itself current */

import { codeText } from "./release-list.js";
import { h, refill } from "../dom.js";
import { moment } from "../format.js";
import { breakable, button, facts, failed, notice } from "../parts.js";
import { poll, waiting } from "../widgets/waiting.js";

const ORIGINS = { told: "set here", application: "application", default: "default" };
/** Code may change on the disk without an event. */
const LOOK_MS = 30_000;

export function applicationView(/** @type {Context} */ { api, live, signal }, name) {
  const node = h("div", {}, waiting());
  let looks = 0;
  const load = async () => {
    const look = ++looks;
    try {
      const application = await api.get(api.path(name, "application"), { signal });
      if (look === looks) refill(node, application, () => view(application, load));
    } catch (error) {
      if (look === looks && !signal.aborted) refill(node, error.message, () => failed(error, load));
    }
  };
  const isRelease = (/** @type {Schema.EventReply} */ { app, kind }) => app === name && kind.startsWith("release.");
  const ends = [
    live.apps.subscribe(({ changed }) => changed.has(name) && node.isConnected && load()),
    live.events.subscribe((fresh) => fresh.some(isRelease) && node.isConnected && load()),
  ];
  signal.addEventListener("abort", () => ends.forEach((end) => end()));
  poll(signal, LOOK_MS, load, node);
  return node;
}

function view(/** @type {Schema.ApplicationReply} */ application, load) {
  const again = button("Read again", { icon: "restart", small: true, run: load });
  const isRepeated = application.load_failures.some(({ error }) => error === application.error);
  return [
    application.error && !isRepeated
      ? notice({ kind: "error", title: "The application cannot be loaded", body: application.error })
      : null,
    application.load_failures.map(({ since, summary }) =>
      notice({ kind: "error", title: `The application has failed to load since ${moment(since)}`, body: summary }),
    ),
    application.doubts.map((doubt) => notice({ kind: "warn", body: doubt })),
    facts([
      ...application.settings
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
      ...application.deployed.map((each) => ["Deployed code", breakable(codeText(each))]),
      ["Restart order", `${application.restart_order}: ${application.restart_order_reason}`],
      application.celery && ["Celery", application.celery],
      application.consumed.length > 0 && ["Default queues", application.consumed.join(", ")],
      application.worker_options.length > 0 && ["Application's worker options", application.worker_options.join(", ")],
      application.tasks.length > 0 && ["Tasks", h("span", { class: "setting-value" }, application.tasks.join(", "))],
    ]),
    h("p", { class: "row-more" }, again),
  ];
}
