/* The points of a chart of tasks a minute.

   perMinute(reply.points, hours)     [[time, failed, succeeded], ...] */

import { millis } from "../format.js";

/** How many minutes a step of the chart has, by its hours. */
const STEPS_MIN = { 1: 1, 6: 5, 24: 15 };

/** The last point includes the unfinished step. Alone, that step is too short for a steady rate. */
export function perMinute(/** @type {Schema.ChartPointReply[]} */ points, hours) {
  const [step, now] = [STEPS_MIN[hours] * 60, Date.now() / 1000];
  const length = (hours * 3600) / step;
  const first = (Math.floor(now / step) - length) * step;
  const rows = Array.from({ length }, (_, index) => [first + index * step, 0, 0]);
  for (const { at, ended, failed } of points) {
    const row = rows[Math.min(length - 1, (millis(at) / 1000 - first) / step)];
    if (!row) continue;
    const minutes = (row === rows.at(-1) ? now - row[0] : step) / 60;
    row[1] += failed / minutes;
    row[2] += (ended - failed) / minutes;
  }
  return rows;
}
