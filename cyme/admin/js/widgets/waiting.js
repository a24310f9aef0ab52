/* The placeholder of a screen that is loading, and ways to wait.

   fill(root, head, waiting())
   await loaded(live, "instances", "queues")   these lists are there, or could not be loaded
   await pause(ms)                             the time has passed, and the tab is visible
   poll(signal, ms, look, node)                looks now and after each pause; ms may be a function */

import { h } from "../dom.js";

const ROWS = [1, 2, 3, 4];
/** A look may cost the branch time, so the pause is at least this many times its length. */
const PAUSE_TIMES = 10;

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

/** Keeps a part of a screen current until the signal aborts, or its node has left the page. */
export function poll(/** @type {AbortSignal} */ signal, ms, look, /** @type {Node} */ node = document) {
  const repeat = async () => {
    do {
      const began = performance.now();
      await look();
      await pause(Math.max(typeof ms === "function" ? ms() : ms, PAUSE_TIMES * (performance.now() - began)));
    } while (!signal.aborted && node.isConnected);
  };
  void repeat();
}
