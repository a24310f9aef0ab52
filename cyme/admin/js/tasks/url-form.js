/* The dialog that queues a URL.

   await queueUrl(context, { app, queue })     -> { app, uuid }, undefined if none was queued */

import { appNames } from "../apps/app-names.js";
import { check, field, openDialog } from "../widgets/dialog.js";
import { fill, h, optionNodes } from "../dom.js";
import { link, notice } from "../parts.js";

/** The methods that a browser can send. The command can also send CONNECT and TRACE. */
const VERBS = ["GET", "POST", "PUT", "PATCH", "DELETE", "HEAD", "OPTIONS"];
const WITHOUT_BODY = new Set(["GET", "HEAD"]);

const OPTIONS = [
  ["X-Cyme-Countdown", "Countdown, in seconds", "The worker waits this long before it sends the request."],
  ["X-Cyme-Expires", "Expires after, in seconds", "The task is dropped if no worker has taken it by then."],
  ["X-Cyme-Priority", "Priority, 0 to 9", "Applies only to queues with priorities."],
  ["X-Cyme-Retries", "Retries", "0 to 100."],
  ["X-Cyme-Timeout", "Timeout, in seconds", "Up to 3600."],
];

export async function queueUrl(
  /** @type {Context} */ { api, live, href, session },
  /** @type {{ app?: string, queue?: string }} */ { app: wantedApp = "", queue: wantedQueue = "" } = {},
) {
  await live.ready;
  // The workers of the watched app lack the task that requests a URL.
  const apps = appNames(live).filter((each) => each !== session.watches);
  const first =
    live.queues
      .all()
      .map((row) => row.app)
      .filter((each) => apps.includes(each))
      .sort()[0] ??
    apps[0] ??
    "";
  const app = field({ name: "app", label: "App", type: "select", options: apps, value: wantedApp || first });
  const queue = field({ name: "queue", label: "Queue", type: "select" });
  const method = field({ name: "method", label: "Method", type: "select", options: VERBS });
  const url = field({
    name: "url",
    label: "URL",
    type: "url",
    required: true,
    placeholder: "https://example.com/hook?id=1",
    hint: "A worker of the queue requests this URL. The query string is sent unchanged.",
  });
  const body = field({ name: "body", label: "Body", type: "textarea", rows: 3, placeholder: '{"order": 7}' });
  const type = field({ name: "type", label: "Content type", value: "application/json" });
  const options = OPTIONS.map(([name, label, hint]) =>
    field({ name, label, hint, attributes: { inputmode: "decimal" } }),
  );
  const lack = h("div", { class: "trouble" });
  const bodyPart = h("div", { class: "task-body" }, body.node, type.node);

  const showQueues = () => {
    const names = live.queues.ofApp(app.value()).map((row) => row.name);
    const before = queue.value() || wantedQueue;
    fill(queue.input, optionNodes(names));
    if (names.includes(before)) queue.input.value = before;
    fill(lack, !names.length && lackOf(app.value(), href));
    submit.disabled = !names.length;
  };
  const showBody = () => {
    bodyPart.hidden = WITHOUT_BODY.has(method.value());
  };
  const send = async () => {
    check({ url: urlFault(url.value()) });
    const given = options.filter((each) => each.value() !== "").map((each) => [each.name, each.value().trim()]);
    const content = bodyPart.hidden || body.value() === "" ? undefined : body.value();
    if (content) given.push(["Content-Type", type.value().trim() || "text/plain"]);
    const path = `${api.path(app.value(), "queue", queue.value())}${url.value().trim()}`;
    const reply = await api.request(method.value(), /** @type {"/{}/queue/{}/{}"} */ (path), {
      headers: Object.fromEntries(given),
      body: content,
    });
    return { app: app.value(), uuid: reply.headers.get("X-Cyme-Task") };
  };
  const opened = openDialog({
    title: "Queue a URL",
    body: h(
      "div",
      { class: "form task-form" },
      h("div", { class: "task-where" }, app.node, queue.node, method.node),
      lack,
      url.node,
      bodyPart,
      h(
        "details",
        {},
        h("summary", {}, "Timing and retries"),
        h(
          "div",
          { class: "task-options" },
          options.map((each) => each.node),
        ),
      ),
    ),
    actions: [
      { label: "Cancel" },
      {
        label: "Queue it",
        kind: "primary",
        run: send,
        fields: { url, ...Object.fromEntries(options.map((each) => [each.name, each])) },
      },
    ],
    onClose: () => stop(),
  });
  const submit = opened.node.querySelector(".dialog-foot .primary");
  const stop = live.queues.subscribe(showQueues);
  app.input.addEventListener("change", showQueues);
  method.input.addEventListener("change", showBody);
  showQueues();
  showBody();
  return opened.done;
}

/** Returns a notice about the missing app or queue, with a link that creates it. */
function lackOf(app, href) {
  const [title, label, address] = app
    ? [`${app} has no queue yet`, "Declare a queue", href("queues", { app, create: 1 })]
    : ["There is no app yet", "Create an app", href("apps", { create: 1 })];
  return notice({
    title,
    body: "A URL waits in a queue of an app.",
    actions: [link(label, address, { class: "button small" })],
  });
}

function urlFault(text) {
  if (!/^https?:\/\/[^/\s]+/i.test(text.trim())) return "Enter a URL that begins with http:// or https://.";
  return text.includes("#") ? "The part after # is never sent to a server. Remove it." : "";
}
