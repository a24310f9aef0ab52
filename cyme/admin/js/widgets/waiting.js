/* The placeholder of a screen that is loading, and ways to wait.

   fill(root, head, waiting())
   await loaded(live, "instances", "queues")   these lists are there, or could not be loaded
   await pause(ms)                             the time has passed, and the tab is visible */

import { h } from "../dom.js";

const ROWS = [1, 2, 3, 4];

export function waiting() {
  return h(
    "div",
    { class: "skeleton", role: "status" },
    h("span", { class: "hidden" }, "Loading"),
    ROWS.map(() => h("span", { class: "skeleton-row", aria: { hidden: "true" } })),
  );
}

export async function loaded(/** @type {Live} */ live, ...names) {
  const each = names.map(
    (name) =>
      new Promise((resolve) => {
        if (live[name].loaded) return resolve();
        const stop = live[name].subscribe(() => {
          if (!live[name].loaded) return;
          stop();
          resolve();
        });
        return undefined;
      }),
  );
  await Promise.race([live.ready, Promise.all(each)]);
}

/** For loops that poll: a hidden tab sends no requests. */
export async function pause(ms) {
  await new Promise((resolve) => setTimeout(resolve, ms));
  while (document.hidden)
    await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }));
}
