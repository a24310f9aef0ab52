/* Actions on queues: declare, change, purge and delete.

   await declareQueue(context, { app, before, tag })   -> the declaration, undefined if none
   await purgeQueue(context, row)                      -> how many messages are gone, or undefined
   await removeQueue(context, row)                     -> true if it is deleted */

import { appNames } from "../apps/app-names.js";
import { check, confirm, field, openDialog } from "../widgets/dialog.js";
import { formatNames } from "../widgets/diff-view.js";
import { fallbackText } from "../instances/last-queue.js";
import { h } from "../dom.js";
import { count, duration, plural } from "../format.js";
import { isMap, readJson } from "./task-fields.js";
import { toast } from "../toast.js";
import { nameFault } from "../instances/worker-fields.js";

const CONFLICT = 409;
const TYPES = ["direct", "topic", "fanout", "headers"];

export async function declareQueue(
  /** @type {Context} */ { api, live },
  /** @type {{ app?: string, before?: QueueRow, tag?: string }} */ { app = "", before = null, tag = null } = {},
) {
  await live.ready;
  const fields = declarationFields(live, app, before);
  const declare = async () => {
    const [home, name] = before ? [before.app, before.name] : [fields.app.value(), fields.name.value().trim()];
    // A queue of the application has no record yet, so the whole declaration is sent.
    const known = before?.is_own ? null : before;
    const { body, faults } = readDeclaration(fields, known);
    check({ name: before ? "" : nameFault(name), ...faults });
    const headers = known ? { "If-Match": tag } : { "If-None-Match": "*" };
    const row = { app: home, ...(await api.put(api.path(home, "queues", name), { body, headers })) };
    live.queues.put(row);
    toast(`The queue ${name} was ${before ? "changed" : "declared"}`);
    return row;
  };
  return openDialog({
    title: before ? `Change ${before.name}` : "Declare a queue",
    body: [
      h(
        "p",
        { class: "lead" },
        before
          ? "Workers that consume from this queue restart to apply the change, " +
              "because a worker keeps the first declaration that it received."
          : "Most queues need only a name. The exchange and the routing key default to it.",
      ),
      h(
        "div",
        { class: "form" },
        !before && [fields.app.node, fields.name.node],
        h(
          "details",
          { open: Boolean(before) },
          h("summary", {}, "Exchange, routing and options"),
          h(
            "div",
            { class: "form" },
            fields.exchange.node,
            fields.exchange_type.node,
            fields.routing_key.node,
            fields.options.node,
          ),
        ),
      ),
    ],
    actions: [
      { label: "Cancel" },
      {
        label: before ? "Change" : "Declare",
        kind: "primary",
        run: declare,
        fields,
        taken: !before && "The app already has a queue with this name.",
      },
    ],
  }).done;
}

function declarationFields(/** @type {Live} */ live, app, /** @type {QueueRow} */ before) {
  const apps = appNames(live);
  return {
    app: field({ name: "app", label: "App", type: "select", options: apps, value: app || apps[0] || "" }),
    name: field({ name: "name", label: "Name", required: true, placeholder: "orders", hint: "Unique in its app." }),
    exchange: field({
      name: "exchange",
      label: "Exchange",
      value: before?.exchange ?? "",
      placeholder: "the queue's name",
    }),
    exchange_type: field({
      name: "exchange_type",
      label: "Exchange type",
      type: "select",
      value: before?.exchange_type ?? "",
      // RabbitMQ plugins add other types.
      options: [["", "Default: direct"], ...new Set([...TYPES, before?.exchange_type].filter(Boolean))],
    }),
    routing_key: field({
      name: "routing_key",
      label: "Routing key",
      value: before?.routing_key ?? "",
      placeholder: "the queue's name",
    }),
    options: field({
      name: "options",
      label: "Options, as JSON",
      type: "textarea",
      rows: 3,
      value: before?.options ? JSON.stringify(before.options, null, 2) : "",
      placeholder: '{"durable": true, "max_priority": 9}',
      hint: "Such as durable, auto_delete, expires, message_ttl, max_length, max_priority.",
    }),
  };
}

function readDeclaration(/** @type {ReturnType<typeof declarationFields>} */ fields, /** @type {QueueRow} */ before) {
  const body = {};
  for (const member of /** @type {(keyof QueueRow)[]} */ (["exchange", "exchange_type", "routing_key"])) {
    const text = fields[member].value().trim();
    if (text !== (before?.[member] ?? "")) body[member] = text || null;
  }
  const { value: options = null, fault } = readJson(
    fields.options,
    isMap,
    'Enter a JSON object, such as {"durable": true}.',
  );
  if (JSON.stringify(options) !== JSON.stringify(before?.options ?? null)) body.options = options;
  return { body, faults: { options: fault } };
}

/** Returns a sentence about the tasks of a queue that wait for a limit, or "". */
async function limitedText(/** @type {Api} */ api, /** @type {Named} */ { app, name }) {
  const limits = await api.get(api.path(app, "limits"), { query: { details: true } });
  if (limits.some((each) => each.waiting_by_queue === null)) return "Tasks of the queue may wait for a limit.";
  const tasks = limits.reduce((sum, each) => sum + (Number(each.waiting_by_queue[name]) || 0), 0);
  return tasks ? `${plural(tasks, "task of the queue waits", "tasks of the queue wait")} for a limit.` : "";
}

/** The user confirms the current count. The branch refuses the purge if the queue has grown. */
export async function purgeQueue(/** @type {Context} */ { api }, /** @type {Named} */ { app, name }) {
  const path = api.path(app, "queues", name);
  const now = await api.get(`${path}stats/`);
  if (now.error) {
    toast(`The queue ${name} cannot be counted`, { kind: "error", detail: now.error });
    return undefined;
  }
  const limited = now.limited ?? 0;
  const total = now.depth + limited;
  if (!total && now.limited !== null) {
    toast(`No message waits in ${name}`, {
      kind: "info",
      detail: "There is nothing to purge. Workers keep the tasks that they have already taken.",
    });
    return undefined;
  }
  const isSure = await confirm({
    title: `Purge ${plural(total, "message")} from ${name}?`,
    body: h(
      "div",
      {},
      h(
        "p",
        {},
        h("strong", {}, plural(now.depth, "message")),
        ` ${now.depth === 1 ? "waits" : "wait"} in the queue`,
        now.oldest_s === null ? ". " : `, the oldest for ${duration(now.oldest_s)}. `,
        limited ? `${plural(limited, "more task waits", "more tasks wait")} for a limit or a pause. ` : "",
        "A purge cannot be undone. Tasks that workers have already taken still run.",
      ),
    ),
    action: `Purge ${count(total)}`,
    danger: true,
    typed: name,
  });
  if (!isSure) return undefined;
  try {
    const { purged, limited: left } = await api.post(`${path}purge/`, { query: { expect: total } });
    const warning = { kind: "warn", detail: "The tasks that wait for a limit or a pause are left. Purge again." };
    toast(`${plural(purged, "message")} purged from ${name}`, left === undefined ? {} : warning);
    return purged;
  } catch (error) {
    toast.problem(
      error,
      error.status === CONFLICT ? "Nothing was purged: the queue grew meanwhile" : `${name} was not purged`,
    );
    return undefined;
  }
}

export async function removeQueue(/** @type {Context} */ { api, live }, /** @type {Named} */ { app, name }) {
  const consumers = live.instances.ofApp(app).filter((row) => row.queues.includes(name));
  const [fallback, limited, policies] = await Promise.all([
    fallbackText(api, consumers, name),
    limitedText(api, { app, name }),
    api.get("/cluster/scaling/queues/", { query: { app } }),
  ]);
  const groups = policies.filter((each) => each.queues.includes(name)).map((each) => each.queues.join(","));
  const notes = [
    fallback,
    live.isPaused({ app, name }) &&
      "Its pause ends too, unless the application still has the queue. Workers that get it later take its tasks.",
    groups.length > 0 && `The scaling policy of ${formatNames(groups)} is deleted too.`,
    limited,
  ];
  const isSure = await confirm({
    title: `Delete the queue ${name}?`,
    body: h(
      "div",
      {},
      h("p", {}, `Its declaration in the app ${app} is deleted. Messages that wait in the broker stay there.`),
      consumers.length
        ? h(
            "p",
            {},
            `${plural(consumers.length, "instance stops", "instances stop")} consuming from it: ` +
              `${formatNames(consumers.map((row) => row.name))}.`,
          )
        : null,
      notes.map((text) => (text ? h("p", {}, text) : null)),
    ),
    action: "Delete",
    danger: true,
    typed: consumers.length ? name : "",
  });
  if (!isSure) return false;
  const query = consumers.length || groups.length ? { force: true } : {};
  const { note } = await api.delete(api.path(app, "queues", name), { query });
  live.queues.drop(`${app}/${name}`);
  toast(`The queue ${name} was deleted`, { detail: note });
  return true;
}
