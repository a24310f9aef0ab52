/* What the page leaves out beside plain workers.

   arePlain(live, app)     whether all known workers of an app, or of all apps, are plain; needs followWorkers
   mayRunAgain(live, app)  whether their failed tasks have kept messages, or recorded arguments
   attachHint(words)       says what attaching would add */

import { h } from "../dom.js";

export const WHOLE_WORKFLOWS = "Cyme also knows the groups, the chords and the steps that have not been sent.";

export function arePlain(/** @type {Live} */ live, app = "") {
  const workers = (live.workers.get() ?? []).filter((worker) => !app || worker.app === app);
  return !live.supervises(app) && workers.length > 0 && !workers.some((each) => each.instance || each.is_attached);
}

export function mayRunAgain(/** @type {Live} */ live, app = "") {
  const apps = live.apps.all().filter((each) => !app || each.name === app);
  return !arePlain(live, app) || apps.some((each) => each.show_arguments);
}

export function attachHint(/** @type {string} */ words) {
  const line = h("code", {}, "import cyme_worker.attach");
  return h("p", { class: "quiet-note attach-hint" }, "These workers are plain Celery. With ", line, `, ${words}`);
}
