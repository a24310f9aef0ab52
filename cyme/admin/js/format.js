/* Formats numbers and times. Every function returns "–" for null and undefined.

   count(12345)            "12,345"
   figure(1.234)           "1.23"; about three significant digits
   rate(12.3)              "12.3/s"
   percent(0.12)           "12 %"
   bytes(123456789)        "118 MB" (powers of 1024, as the worker's memory is counted)
   duration(3725)          "1 h 2 min"
   oldestWait({ depth: 3, oldest_s: 7 })     "7 s"; "–" for an empty queue
   ago(iso)                "3 min ago"
   until(iso)              "in 3 min"
   clock(iso)              "14:03:07"; local time
   shortly(iso)            "14:03"; on another day "21 Nov 14:03"
   day(iso)                "21 Nov 2026, 14:03:07"; local time, for a column of them
   moment(iso)             "21 Nov 2026, 14:03:07 GMT+1"; local time, and its zone
   dayIn(iso, zone)        "Tue 24 Nov 14:03"; in a zone, or local time
   plural(2, "instance")   "2 instances"
   formatQueues(instance)  "mails, orders"; what it consumes from
   NOTHING                 "–"

   Moments are ISO 8601 texts, Dates, or seconds since 1970. */

export const NOTHING = "–";

const counts = new Intl.NumberFormat("en");
/** @type {Intl.DateTimeFormatOptions} */
const WHOLE = {
  day: "numeric",
  month: "short",
  year: "numeric",
  hour: "2-digit",
  minute: "2-digit",
  second: "2-digit",
  hour12: false,
};
const dates = new Intl.DateTimeFormat("en-GB", WHOLE);
const zoned = new Intl.DateTimeFormat("en-GB", { ...WHOLE, timeZoneName: "short" });
const daysOfYear = new Intl.DateTimeFormat("en-GB", { day: "numeric", month: "short" });
const clocks = new Intl.DateTimeFormat("en-GB", {
  hour: "2-digit",
  minute: "2-digit",
  second: "2-digit",
  hour12: false,
});

const missing = (value) => value === null || value === undefined || Number.isNaN(value);

export function count(value) {
  return missing(value) ? NOTHING : counts.format(value);
}

export function figure(value) {
  if (missing(value)) return NOTHING;
  const size = Math.abs(value);
  if (size === 0) return "0";
  if (size < 0.01) return "<0.01";
  if (size < 10) return String(Number(value.toFixed(2)));
  if (size < 100) return String(Number(value.toFixed(1)));
  if (size < 10_000) return counts.format(Math.round(value));
  return size < 1e6 ? `${figure(value / 1e3)} k` : `${figure(value / 1e6)} M`;
}

export function rate(value) {
  return missing(value) ? NOTHING : `${figure(value)}/s`;
}

/** A queue's "in" or "out" rate, or else its upper bound. */
export function queueRate(/** @type {QueueUsage} */ usage, way) {
  const most = usage?.rates_max?.[Number(way === "out")];
  return missing(most) ? rate(way === "out" ? usage?.out_rate : usage?.in_rate) : `≤ ${rate(most)}`;
}

export function percent(value) {
  return missing(value) ? NOTHING : `${figure(value * 100)} %`;
}

export function bytes(value) {
  if (missing(value)) return NOTHING;
  let left = value;
  for (const unit of ["B", "KB", "MB", "GB", "TB"]) {
    if (left < 1024 || unit === "TB") {
      return `${left < 10 && unit !== "B" ? left.toFixed(1) : Math.round(left)} ${unit}`;
    }
    left /= 1024;
  }
  return NOTHING;
}

export function duration(seconds) {
  if (missing(seconds)) return NOTHING;
  const s = Math.max(0, seconds);
  if (s < 1) return s === 0 ? "0 s" : `${Math.max(1, Math.round(s * 1000))} ms`;
  if (s < 10) return `${Number(s.toFixed(1))} s`;
  if (s < 60) return `${Math.floor(s)} s`;
  if (s < 3600) return `${Math.floor(s / 60)} min${s < 600 ? rest(s % 60, "s") : ""}`;
  if (s < 86_400) return `${Math.floor(s / 3600)} h${rest((s % 3600) / 60, "min")}`;
  return `${Math.floor(s / 86_400)} d${rest((s % 86_400) / 3600, "h")}`;
}

function rest(value, unit) {
  const whole = Math.floor(value);
  return whole ? ` ${whole} ${unit}` : "";
}

/** Older figures of a queue show their age, in seconds. */
const FRESH_S = 7;

/** Returns how many tasks wait, in a queue and at its workers. */
export function waitingText(/** @type {QueueUsage} */ usage) {
  const age = usage?.age_s > FRESH_S ? ` (${duration(usage.age_s)} ago)` : "";
  const atLeast = usage?.depth_doubt ? "≥ " : "";
  return atLeast + count(usage?.waiting) + age + heldBackText(usage);
}

/** Returns the tasks that wait beside a queue, as " + 5 for a limit + 2 paused". */
export function heldBackText(/** @type {QueueUsage} */ usage) {
  const { limited = 0, paused = 0 } = usage ?? {};
  const more = (number, why) => (number ? ` + ${count(number)} ${why}` : "");
  if (paused === null) return more(limited, "for a limit or a pause");
  return more(limited - paused, "for a limit") + more(paused, "paused");
}

/** Returns a clause about a queue without known consumers. A relayed broker hides workers that Cyme did not start. */
export function noConsumer(/** @type {QueueUsage} */ usage) {
  return usage.is_relayed ? "no instance of the app consumes from the queue" : "the queue has no consumer";
}

/** Returns the number of waiting tasks of a queue with those that wait for a limit; null if it is unknown. */
export function allWaiting(/** @type {QueueUsage} */ usage) {
  return usage?.limited ? usage.waiting + usage.limited : (usage?.waiting ?? null);
}

export function oldestWait(/** @type {QueueUsage} */ usage) {
  if (!usage?.depth) return NOTHING;
  return usage.oldest_s === null ? "not known" : duration(usage.oldest_s);
}

/** Returns a moment as milliseconds since 1970, NaN where there is none. */
export function millis(at) {
  if (missing(at)) return NaN;
  if (at instanceof Date) return at.getTime();
  return typeof at === "number" ? at * 1000 : Date.parse(at);
}

export function ago(at, now = Date.now()) {
  const ms = millis(at);
  if (Number.isNaN(ms)) return NOTHING;
  const s = Math.round((now - ms) / 1000);
  if (s < 2) return "just now";
  if (s < 60) return `${s} s ago`;
  if (s < 3600) return `${Math.floor(s / 60)} min ago`;
  if (s < 86_400) return `${Math.floor(s / 3600)} h ago`;
  return `${Math.floor(s / 86_400)} d ago`;
}

export function until(at, now = Date.now()) {
  const ms = millis(at);
  if (Number.isNaN(ms)) return NOTHING;
  const s = Math.round((ms - now) / 1000);
  return s < 1 ? "now" : `in ${duration(s)}`;
}

export function shortly(at, now = new Date()) {
  const date = new Date(millis(at));
  const minute = clocks.format(date).slice(0, 5);
  return date.toDateString() === now.toDateString() ? minute : `${daysOfYear.format(date)} ${minute}`;
}

export function clock(at) {
  const ms = millis(at);
  return Number.isNaN(ms) ? NOTHING : clocks.format(ms);
}

export function day(at) {
  const ms = millis(at);
  return Number.isNaN(ms) ? NOTHING : dates.format(ms);
}

export function moment(at) {
  const ms = millis(at);
  return Number.isNaN(ms) ? NOTHING : zoned.format(ms);
}

const days = new Map();
const HALF_A_YEAR_MS = 183 * 86_400_000;

/** Seconds and the year are shown only where they matter. */
export function dayIn(at, zone) {
  const ms = millis(at);
  if (Number.isNaN(ms)) return NOTHING;
  const second = ms % 60_000 >= 1000 ? "2-digit" : undefined;
  const year = Math.abs(ms - Date.now()) > HALF_A_YEAR_MS ? "numeric" : undefined;
  const key = [zone, second, year].join();
  if (!days.has(key)) days.set(key, dayFormat(zone, { second, year }));
  return days.get(key).format(ms).replaceAll(",", "");
}

/** Falls back to the local zone if the browser does not know the zone. */
function dayFormat(timeZone, more) {
  const shown = {
    weekday: "short",
    day: "numeric",
    month: "short",
    hour: "2-digit",
    minute: "2-digit",
    hour12: false,
    ...more,
  };
  try {
    return new Intl.DateTimeFormat("en-GB", { ...shown, timeZone });
  } catch {
    return new Intl.DateTimeFormat("en-GB", shown);
  }
}

export function plural(value, noun, many = `${noun}s`) {
  return `${count(value)} ${value === 1 ? noun : many}`;
}

/** Return what names the application of an app or an instance; null for Cyme's own. */
export function applicationOf(/** @type {WorkerRow} */ row) {
  return row?.celery_app ?? row?.worker_command ?? null;
}

export function formatQueues(/** @type {Schema.InstanceReply} */ row) {
  // An instance without queues consumes from those of its application.
  return row.queues.join(", ") || (applicationOf(row) ? "the application's queues" : "own queue only");
}
