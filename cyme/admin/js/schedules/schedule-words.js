/* Describes the timing of schedules in words.

   describeTiming(row)            { text: "30 2 * * *", hint: "every day at 02:30", phrase }; phrase: the hint,
                                  or the text if it has no wording
   describeCron("0 8 * * mon")    "on Monday at 08:00"; "" for a complex expression
   describeInterval(300)          "every 5 minutes"
   describeSolar("dusk_civil 48.2 16.4")    "at civil dusk (48.2, 16.4)"
   isOver(row)                    true for a one-time schedule that has run
   unitOf(300)                    ["minutes", 60]: the largest unit that divides the seconds */

import { dayIn } from "../format.js";

/** @type {[name: string, seconds: number][]} */
export const UNITS = [
  ["days", 86_400],
  ["hours", 3600],
  ["minutes", 60],
  ["seconds", 1],
];

const WEEKDAYS = ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"];
const MONTHS = [
  "January",
  "February",
  "March",
  "April",
  "May",
  "June",
  "July",
  "August",
  "September",
  "October",
  "November",
  "December",
];
const SHORT_FORMS = {
  "@hourly": "0 * * * *",
  "@daily": "0 0 * * *",
  "@midnight": "0 0 * * *",
  "@weekly": "0 0 * * 0",
  "@monthly": "0 0 1 * *",
  "@yearly": "0 0 1 1 *",
  "@annually": "0 0 1 1 *",
};
/** With more times of day, the expression itself is easier to read. */
const TIMES_MAX = 4;

/** Whether a schedule that runs once has done so. */
export function isOver(/** @type {ScheduleRow} */ row) {
  return Boolean(row.at && row.last_runs.length);
}

export function describeTiming(/** @type {ScheduleRow} */ row) {
  if (row.at) {
    const text = `once at ${row.at.replace("T", " ")}`;
    return { text, hint: row.timezone, phrase: `${text}, in ${row.timezone}` };
  }
  if (!row.cron) {
    const text = row.every ? describeInterval(row.every) : describeSolar(row.solar);
    return { text, hint: "", phrase: text };
  }
  const words = describeCron(row.cron);
  const at = row.next_runs[0]?.at ?? Date.now() / 1000;
  // Name the zone if it differs from the user's.
  const isElsewhere = /\d:|^$/.test(words) && dayIn(at) !== dayIn(at, row.timezone);
  const inZone = (text) => [text, isElsewhere && `in ${row.timezone}`].filter(Boolean).join(", ");
  return { text: row.cron, hint: inZone(words), phrase: inZone(words || row.cron) };
}

export function unitOf(seconds) {
  return UNITS.find(([, size]) => seconds % size === 0) ?? UNITS.at(-1);
}

export function describeInterval(seconds) {
  const [unit, size] = unitOf(seconds);
  return frequency(seconds / size, unit.slice(0, -1));
}

export function describeSolar(solar) {
  const [event, ...coordinates] = solar.trim().split(/\s+/);
  const words = event.split("_");
  return `at ${(event === "solar_noon" ? words : words.reverse()).join(" ")} (${coordinates.join(", ")})`;
}

export function describeCron(cron) {
  const text = cron.trim().toLowerCase();
  const [minute, hour, day, month, weekday, ...more] = (SHORT_FORMS[text] ?? text).split(/\s+/);
  if (weekday === undefined || more.length) return "";
  const days = describeDays(day, month, weekday);
  const often = describeFrequency(minute, hour);
  if (days === null) return "";
  if (often) return days ? `${often}, ${days}` : often;
  const times = describeTimes(minute, hour);
  return times && `${days || "every day"} at ${times}`;
}

const frequency = (number, unit) => (number === 1 ? `every ${unit}` : `every ${number} ${unit}s`);

function describeFrequency(minute, hour) {
  const minutes = stepOf(minute, 60);
  if (hour === "*" && minutes) return frequency(minutes, "minute");
  const hours = stepOf(hour, 24);
  return hours && isNumber(minute) ? `${frequency(hours, "hour")} at :${minute.padStart(2, "0")}` : "";
}

/** A step that does not divide the hour or day is irregular, so it has no wording. */
function stepOf(text, whole) {
  const step = text === "*" ? 1 : Number(/^\*\/(\d+)$/.exec(text)?.[1]);
  return whole % step === 0 ? step : 0;
}

function describeTimes(minute, hour) {
  const hours = hour.split(",");
  if (!isNumber(minute) || !hours.every(isNumber) || hours.length > TIMES_MAX) return "";
  return listed(hours.map((each) => `${each.padStart(2, "0")}:${minute.padStart(2, "0")}`));
}

/** Returns "" for every day, and null for a complex expression. */
function describeDays(day, month, weekday) {
  if (day === "*" && month === "*") return weekday === "*" ? "" : describeWeekdays(weekday);
  if (!isNumber(day) || weekday !== "*") return null;
  if (month === "*") return `on day ${Number(day)} of every month`;
  const name = MONTHS.find(
    (each, index) => each.slice(0, 3).toLowerCase() === month.slice(0, 3) || index + 1 === Number(month),
  );
  return name ? `every ${Number(day)} ${name}` : null;
}

function describeWeekdays(text) {
  const names = text.split(",").map((part) => {
    const ends = part
      .split("-")
      .map((word) =>
        WEEKDAYS.find(
          (each, index) =>
            each.slice(0, 3).toLowerCase() === word.slice(0, 3) || (isNumber(word) && index === Number(word) % 7),
        ),
      );
    return ends.length < 3 && ends.every(Boolean) ? ends.join(" to ") : null;
  });
  if (names.includes(null)) return null;
  return `${text.includes("-") ? "" : "on "}${listed(names)}`;
}

const isNumber = (text) => /^\d{1,2}$/.test(text);

const listed = (words) => (words.length < 2 ? words.join("") : `${words.slice(0, -1).join(", ")} and ${words.at(-1)}`);
