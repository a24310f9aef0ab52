/* Releases as annotations on a chart of tasks. */

import { millis } from "../format.js";

const TONES = { done: "ok", reverting: "warn", reverted: "warn", failed: "bad" };

/** @typedef {{ state: string, doubts?: string[] }} Outcome */

const isDoubted = (/** @type {Outcome} */ { state, doubts = [] }) => state === "done" && doubts.length > 0;
export const stateOf = (/** @type {Outcome} */ release) => (isDoubted(release) ? "done with doubts" : release.state);
export const toneOf = (/** @type {Outcome} */ release) =>
  isDoubted(release) ? "warn" : (TONES[release.state] ?? "info");

/** Returns the releases that began in the last `since` seconds, as `chart.annotate` takes them. */
export async function releaseAnnotations(
  /** @type {Context} */ { api, signal },
  /** @type {{ app?: string, since: number | string }} */ { app = "", since },
) {
  const releases = await api.get("/cluster/releases/", { query: { app, since }, signal }).catch(() => []);
  return releases.map((each) => ({
    at: millis(each.created_at) / 1000,
    label: `${app ? "release" : each.app} #${each.number}`,
    text: `Release ${each.number} of ${each.app}: ${stateOf(each)}`,
    tone: toneOf(each),
  }));
}
