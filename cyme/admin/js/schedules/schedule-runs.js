/* The outcomes of schedule runs, and when to reload them.

   runBadge(run)            the state of a run's task; "unknown" if it is not in the history
   isSent(run)              false for one that was skipped or refused: it has no task
   delayOf(run)             until a worker took it, or until now; null where that is not known
   troubleOf(row)           "failed", "late", "unknown", or "" for a healthy schedule
   isStale(row)             whether its runs need a reload

   const unsent = new UnsentRuns(context, changed)       changed() is called when there are more of them
   unsent.annotated(row)    the row, with the state SKIPPED or REFUSED and the reason at runs that were
                            not sent
   unsent.close()

   Rows are those of live.schedules; runs_at is when their runs were loaded, in seconds. */

import { millis } from "../format.js";
import { badge } from "../parts.js";
import { isFinal, taskBadge } from "../tasks/task-view.js";

/** A run is late if no worker has taken it after this many seconds. */
const LATE_S = 60;
/** A task without an event after this many seconds counts as unknown. */
const UNHEARD_S = 60;
/** An older unknown run is no problem, because the history may have dropped it. */
const REMEMBERED_S = 86_400;
const FAILED = new Set(["FAILURE", "REJECTED", "LOST", "REFUSED", "UNSENT"]);
const UNSENT = { SKIPPED: "idle", REFUSED: "bad", UNSENT: "bad" };

const seconds = (at) => millis(at) / 1000;
const present = () => Date.now() / 1000;

export const isSent = (/** @type {Schema.PastRunReply} */ run) => !(run.state in UNSENT);

export function runBadge(/** @type {Schema.PastRunReply} */ run) {
  if (!isSent(run)) return badge(run.state.toLowerCase(), UNSENT[run.state], run.exception);
  return run.state
    ? taskBadge(run.state)
    : badge("unknown", "idle", "The task is not in the history: it was not sent, or it is too old.");
}

export function delayOf(/** @type {Schema.PastRunReply} */ run, now = present()) {
  return run.delay_s ?? (run.state === "PENDING" ? now - seconds(run.due) : null);
}

export function troubleOf(/** @type {ScheduleRow} */ row, now = present()) {
  const last = row.last_runs[0];
  if (!last) return "";
  if (FAILED.has(last.state)) return "failed";
  const age = now - seconds(last.due);
  if (!last.state) return age > UNHEARD_S && age < REMEMBERED_S ? "unknown" : "";
  return delayOf(last, now) > LATE_S ? "late" : "";
}

export function isStale(/** @type {ScheduleRow} */ row, now = present()) {
  if (!row.runs_at) return true;
  const [next] = row.next_runs;
  if (next && seconds(next.at) < now) return true;
  const [last] = row.last_runs;
  if (!last || isFinal(last.state)) return false;
  const age = now - seconds(last.due);
  // A long run is polled less often.
  return (last.state !== null || age < UNHEARD_S) && now - row.runs_at > Math.min(UNHEARD_S, age / 10);
}

/** A run that was not sent has no task, so its state comes from the events. */
export class UnsentRuns {
  #reasons = new Map();

  constructor(/** @type {Context} */ { api, live, signal }, changed) {
    const hear = (events) => this.#hear(events) && changed();
    this.close = live.events.subscribe(hear);
    const query = { follow: 0, kind: "schedule.skipped,schedule.refused" };
    // If this request fails, unsent runs show as unknown.
    api.get("/events/", { query, signal }).then(hear, () => {});
  }

  annotated(/** @type {ScheduleRow} */ row) {
    if (!this.#reasons.size) return row;
    const runs = row.last_runs.map((run) => ({
      ...run,
      ...this.#reasons.get(keyOf(row.app, row.name, seconds(run.due))),
    }));
    return { ...row, last_runs: runs };
  }

  #hear(/** @type {Schema.EventReply[]} */ events) {
    const mine = events.filter(({ kind, data }) => /^schedule\.(skipped|refused)$/.test(kind) && data.due);
    for (const { kind, app, data, reason } of mine) {
      const state = kind.replace("schedule.", "").toUpperCase();
      this.#reasons.set(keyOf(app, data.schedule, data.due), {
        state,
        exception: data.why ?? reason,
      });
    }
    return mine.length > 0;
  }
}

const keyOf = (app, name, due) => `${app}/${name}/${Math.round(due)}`;
