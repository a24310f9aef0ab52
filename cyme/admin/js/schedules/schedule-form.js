/* The form that creates and changes schedules.

   await editSchedule(context, { app, before, tag })      -> the schedule, undefined if nothing was done
       before: the schedule to change, with its tag */

import { appNames } from "../apps/app-names.js";
import { check, field, openDialog } from "../widgets/dialog.js";
import { fill, h, optionNodes, uniqueId, write } from "../dom.js";
import { argumentFields, readArguments, taskField } from "../tasks/task-fields.js";
import { notice, tabs } from "../parts.js";
import { describeCron, unitOf, UNITS } from "./schedule-words.js";
import { toast } from "../toast.js";
import { nameFault } from "../instances/worker-fields.js";

/** @type {[keyof Schema.ScheduleReply, string][]} */
const KINDS = [
  ["cron", "Cron"],
  ["every", "Interval"],
  ["solar", "Solar"],
  ["at", "Once"],
];
const CRON_HINT = "Minute, hour, day of the month, month and day of the week.";
const SUN = [
  ["sunrise", "Sunrise"],
  ["solar_noon", "Solar noon"],
  ["sunset", "Sunset"],
  ["dawn_civil", "Civil dawn"],
  ["dawn_nautical", "Nautical dawn"],
  ["dawn_astronomical", "Astronomical dawn"],
  ["dusk_civil", "Civil dusk"],
  ["dusk_nautical", "Nautical dusk"],
  ["dusk_astronomical", "Astronomical dusk"],
];
const MISSED = [
  ["once", "Run the latest one"],
  ["skip", "Skip them"],
];
const OVERLAP = [
  ["allow", "Run anyway"],
  ["skip", "Skip the new run"],
];

export async function editSchedule(
  /** @type {Context} */ context,
  /** @type {{ app?: string, before?: Schema.ScheduleReply, tag?: string }} */ {
    app = "",
    before = null,
    tag = null,
  } = {},
) {
  const { api, live } = context;
  await live.ready;
  /** @type {{ node: any, fields: Record<string, any>, read: Function }} */
  const form = before?.source ? followerForm(before) : scheduleForm(context, app, before);
  const save = async () => {
    const { values, faults } = form.read();
    check(faults);
    const [home, name] = before
      ? [before.app, before.name]
      : [form.fields.app.value(), form.fields.name.value().trim()];
    const headers = before ? { "If-Match": tag } : { "If-None-Match": "*" };
    const row = await api.put(api.path(home, "schedules", name), { body: changed(values, before), headers });
    live.schedules.put(row);
    toast(`The schedule ${row.name} was ${before ? "changed" : "created"}`);
    return row;
  };
  return openDialog({
    title: before ? `Change ${before.name}` : "Create a schedule",
    body: form.node,
    actions: [
      { label: "Cancel" },
      {
        label: before ? "Save" : "Create",
        kind: "primary",
        run: save,
        fields: form.fields,
        taken: !before && "The app already has a schedule with this name.",
      },
    ],
  }).done;
}

function scheduleForm(/** @type {Context} */ { api, live }, wantedApp, /** @type {Schema.ScheduleReply} */ before) {
  const apps = appNames(live);
  /** @type {HTMLElement} */
  const queues = h("datalist", { id: uniqueId("queues") });
  const when = whenFields(before);
  const fields = {
    app: field({ name: "app", label: "App", type: "select", options: apps, value: wantedApp || apps[0] || "" }),
    task: taskField({ name: "task", value: before?.task }),
    name: field({
      name: "name",
      label: "Name",
      required: true,
      placeholder: "nightly-report",
      hint: "Unique in its app.",
    }),
    ...when.fields,
    ...argumentFields(before ?? {}),
    queue: field({
      name: "queue",
      label: "Queue",
      value: before?.queue ?? "",
      placeholder: "the application's route",
      attributes: { list: queues.id },
    }),
    priority: field({
      name: "priority",
      label: "Priority",
      value: before?.priority ?? "",
      hint: "Applies only to queues with priorities.",
      attributes: { inputmode: "numeric" },
    }),
    ...runFields(before),
  };
  fields.queue.node.append(queues);
  const suggest = () => {
    const app = before?.app ?? fields.app.value();
    void fields.task.suggest(api, app);
    fill(queues, optionNodes(live.queues.ofApp(app).map((row) => row.name)));
  };
  fields.app.input.addEventListener("change", suggest);
  suggest();
  // The name follows the task until the user edits it.
  let isNamed = false;
  fields.name.input.addEventListener("input", () => (isNamed = true));
  fields.task.input.addEventListener("input", () => {
    if (!isNamed) fields.name.input.value = fields.task.value().trim().split(".").at(-1).replaceAll("_", "-");
  });
  const node = h(
    "div",
    { class: "form schedule-form" },
    !before && fields.app.node,
    h("div", { class: "form-grid" }, fields.task.node, !before && fields.name.node),
    when.node,
    h("div", { class: "form-grid" }, fields.args.node, fields.kwargs.node),
    h(
      "details",
      {},
      h("summary", {}, "Queue, missed and overlapping runs"),
      h(
        "div",
        { class: "form-grid" },
        ["queue", "priority", "missed", "overlap", "expires"].map((name) => fields[name].node),
      ),
    ),
  );
  const read = () => {
    const task = fields.task.value().trim();
    const [time, given, rest] = [when.read(), readArguments(fields), readRunFields(fields)];
    return {
      values: {
        task,
        args: [],
        kwargs: {},
        ...given.values,
        ...time.values,
        queue: fields.queue.value().trim() || null,
        ...rest.values,
      },
      faults: {
        task: !task && "Enter the task's name, such as shop.tasks.report.",
        name: !before && nameFault(fields.name.value().trim()),
        ...time.faults,
        ...given.faults,
        ...rest.faults,
      },
    };
  };
  return { node, fields, read };
}

/** A schedule from an application is edited there, except for the settings that only Cyme has. */
function followerForm(/** @type {Schema.ScheduleReply} */ before) {
  const fields = runFields(before);
  return {
    fields,
    node: h(
      "div",
      { class: "form" },
      notice({
        title: `This schedule comes from ${followed(before)}`,
        body: "Change the task and the times there. You can change only these settings here.",
      }),
      h(
        "div",
        { class: "form-grid" },
        Object.values(fields).map((each) => each.node),
      ),
    ),
    read: () => readRunFields(fields),
  };
}

/** Returns the source of a schedule that was not created in Cyme. */
export function followed(/** @type {Schema.ScheduleReply} */ { source }) {
  return source === "django" ? "the tables of django-celery-beat" : "the beat_schedule of its application";
}

function runFields(/** @type {Schema.ScheduleReply} */ before) {
  return {
    missed: field({
      name: "missed",
      label: "Missed runs",
      type: "select",
      options: MISSED,
      value: before?.missed ?? "once",
      hint: "Runs that Cyme could not send on time.",
    }),
    overlap: field({
      name: "overlap",
      label: "If the previous run has not ended",
      type: "select",
      options: OVERLAP,
      value: before?.overlap ?? "allow",
    }),
    expires: field({
      name: "expires",
      label: "Expires after, in seconds",
      value: before?.expires ?? "",
      hint: "The task is dropped if no worker has taken it by then.",
      attributes: { inputmode: "decimal" },
    }),
  };
}

function readRunFields(/** @type {Record<string, ReturnType<typeof field>>} */ fields) {
  const values = { missed: fields.missed.value(), overlap: fields.overlap.value() };
  const faults = {};
  for (const { name, value } of [fields.priority, fields.expires].filter(Boolean)) {
    const text = value().trim();
    values[name] = text === "" ? null : Number(text);
    if (text !== "" && !(Number(text) >= 0)) faults[name] = "Enter a number, 0 or more.";
  }
  return { values, faults };
}

/** The timing fields. Only the selected one of the four kinds is shown and read. */
function whenFields(/** @type {Schema.ScheduleReply} */ before) {
  const [unit, size] = unitOf(before?.every ?? 300);
  const [event, latitude, longitude] = before?.solar?.split(" ") ?? ["sunset"];
  /** @type {HTMLElement} */
  const zones = h("datalist", { id: uniqueId("zones") }, optionNodes(["UTC", ...Intl.supportedValuesOf("timeZone")]));
  const hasZone = /(Z|[+-]\d\d:?\d\d)$/.test(before?.at ?? "");
  const degrees = (label, value, placeholder) =>
    field({ name: label.toLowerCase(), label, value, placeholder, attributes: { inputmode: "decimal" } });
  const fields = {
    cron: field({
      name: "cron",
      label: "Cron expression",
      value: before?.cron ?? "",
      placeholder: "30 8 * * mon-fri",
      hint: CRON_HINT,
      attributes: { class: "input mono" },
    }),
    timezone: field({
      name: "timezone",
      label: "Time zone",
      value: before?.cron || before?.at ? before.timezone : Intl.DateTimeFormat().resolvedOptions().timeZone,
      hint: "The time zone of the times in this schedule.",
      attributes: { list: zones.id },
    }),
    every: field({
      name: "every",
      label: "Every",
      value: (before?.every ?? 300) / size,
      attributes: { inputmode: "decimal" },
    }),
    unit: field({
      name: "unit",
      label: "Unit",
      type: "select",
      value: unit,
      options: UNITS.map(([name]) => name).toReversed(),
    }),
    solar: field({ name: "solar", label: "Event", type: "select", value: event, options: SUN }),
    latitude: degrees("Latitude", latitude, "48.2"),
    longitude: degrees("Longitude", longitude, "16.4"),
    at: field({
      name: "at",
      label: "Time",
      value: before?.at ?? "",
      attributes: hasZone ? {} : { type: "datetime-local" },
    }),
  };
  fields.timezone.node.append(zones);
  const hint = fields.cron.node.querySelector(".field-hint");
  const explain = () => write(hint, describeCron(fields.cron.value()) || CRON_HINT);
  fields.cron.input.addEventListener("input", explain);
  explain();
  const groups = {
    cron: ["cron", "timezone"],
    every: ["every", "unit"],
    solar: ["solar", "latitude", "longitude"],
    at: ["at", "timezone"],
  };
  let kind = KINDS.map(([name]) => name).find((name) => before?.[name]) ?? "cron";
  const shown = h("div", { class: "form-grid" });
  const choose = (wanted) => {
    kind = wanted;
    fill(
      shown,
      groups[kind].map((name) => fields[name].node),
    );
  };
  choose(kind);
  return {
    fields,
    node: h(
      "fieldset",
      { class: "form when-fields" },
      h("legend", { class: "field-label" }, "When"),
      tabs({ label: "When", value: kind, options: KINDS, run: choose }),
      shown,
    ),
    read: () => READ[kind](Object.fromEntries(groups[kind].map((name) => [name, fields[name].value().trim()]))),
  };
}

const isDegrees = (text) => text !== "" && !Number.isNaN(Number(text));

/** @type {Record<string, (texts: Record<string, any>) => object>} */
const READ = {
  cron: ({ cron, timezone }) => ({
    values: { cron, timezone: timezone || null },
    faults: { cron: !cron && "Enter an expression such as 30 8 * * mon-fri." },
  }),
  every: ({ every, unit }) => ({
    // 1.1 hours are 3960 seconds, and not 3960.0000000000005.
    values: { every: Number((every * UNITS.find(([name]) => name === unit)[1]).toPrecision(12)) },
    faults: { every: !(Number(every) > 0) && "Enter a number over 0." },
  }),
  at: ({ at, timezone }) => ({
    values: { at, timezone: timezone || null },
    faults: { at: !at && "Enter the time of the run." },
  }),
  solar: ({ solar, latitude, longitude }) => ({
    values: { solar: `${solar} ${latitude} ${longitude}` },
    faults: {
      latitude: !isDegrees(latitude) && "Enter degrees, such as 48.2.",
      longitude: !isDegrees(longitude) && "Enter degrees, such as 16.4.",
    },
  }),
};

/** Unchanged fields are not sent, because another user may have changed them. */
function changed(body, before) {
  const isNew = ([name, value]) => JSON.stringify(value) !== JSON.stringify(before ? before[name] : null);
  return Object.fromEntries(Object.entries(body).filter(isNew));
}
