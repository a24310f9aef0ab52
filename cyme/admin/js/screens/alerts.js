/* The alerts that are firing, their mutes, and the chats and other URLs that they are sent to. */

import { check, confirm, field, openDialog } from "../widgets/dialog.js";
import { fill, h, refill } from "../dom.js";
import { MUTES, muteButton, muteNote, unmuteButton } from "../diagnosis/mutes.js";
import { plural } from "../format.js";
import { guarded } from "../instances/instance-actions.js";
import { badge, button, empty, failed, link, notice, panel, screenHead, time } from "../parts.js";
import { toast } from "../toast.js";

const PATH = /** @type {const} */ (["cluster", "alert-targets"]);

const FORMATS = [
  ["auto", "Recognize it by the URL"],
  ["json", "Slack, Mattermost, or your own receiver"],
  ["teams", "Microsoft Teams"],
  ["discord", "Discord"],
  ["text", "Google Chat"],
  ["pagerduty", "PagerDuty"],
];

export function mount(root, /** @type {Context} */ context) {
  const screen = new AlertsScreen(root, context);
  return context.live.vitals.subscribe(() => screen.update());
}

class AlertsScreen {
  /** @type {Context} */
  #context;
  #firing = h("div");
  #mutes = h("div");
  #targets = h("div");
  #answers = h("div", { class: "target-answers", role: "status" });

  constructor(root, /** @type {Context} */ context) {
    this.#context = context;
    const { session, href } = context;
    const add = session.may("admin")
      ? button("Add a target", { kind: "primary", icon: "plus", run: () => this.#edit() })
      : button("Log in to add a target", { icon: "tokens", run: context.logIn });
    const history = link("Earlier alerts", href("events", { kind: "alert.*" }), { class: "button small" });
    root.append(
      screenHead({ title: "Alerts", lead: "The alerts that fire now, and where they are sent.", actions: [add] }),
      panel(
        { title: "Firing", actions: [link("Causes and remedies", href(), { class: "button small" }), history] },
        this.#firing,
      ),
      panel({ title: "Targets", note: "Each of them gets all alerts." }, this.#targets, this.#answers),
      panel({ title: "Mutes", note: "What they cover is not sent." }, this.#mutes),
    );
    this.update();
  }

  update() {
    const alerts = this.#context.live.vitals.get()?.alerts;
    if (alerts) {
      refill(this.#firing, alerts, () =>
        alerts.length
          ? h(
              "ul",
              { class: "split-list" },
              alerts.map((alert) => alertRow(alert, this.#muteButton(alert))),
            )
          : h("p", { class: "quiet" }, "No alert is firing."),
      );
    }
    if (!document.hidden) void Promise.all([this.#load(), this.#loadMutes()]);
  }

  #muteButton(/** @type {Schema.AlertReply} */ { kind, subject, app, is_muted: isMuted }) {
    return !isMuted && muteButton(this.#context, { cause: kind, subjects: [subject], app }, () => this.#loadMutes());
  }

  async #loadMutes() {
    const { api, signal } = this.#context;
    const again = () => this.#loadMutes();
    const row = (/** @type {Schema.MuteReply} */ mute) => muteRow(mute, unmuteButton(this.#context, [mute], again));
    try {
      const mutes = await api.get(MUTES, { signal });
      refill(this.#mutes, mutes, () =>
        mutes.length
          ? h("ul", { class: "split-list" }, mutes.map(row))
          : h("p", { class: "quiet" }, "Nothing is muted."),
      );
    } catch (error) {
      if (!signal.aborted) refill(this.#mutes, error.message, () => failed(error, again));
    }
  }

  async #load() {
    const { api, signal } = this.#context;
    try {
      const targets = await api.get(api.path(...PATH), { signal });
      refill(this.#targets, [targets, targets.map((each) => this.#isFailing(each))], () =>
        targets.length
          ? h(
              "ul",
              { class: "split-list" },
              targets.map((target) => this.#row(target)),
            )
          : empty({
              icon: "alert",
              title: "There are no alert targets",
              body: "Add the webhook URL of a chat: Slack, Mattermost, Teams, Discord or Google Chat.",
            }),
      );
    } catch (error) {
      if (!signal.aborted) refill(this.#targets, error.message, () => failed(error, () => this.#load()));
    }
  }

  /** Another branch may fail to reach a target that this one has not tried. */
  #isFailing(/** @type {Schema.AlertTargetReply} */ { name, error }) {
    const alerts = this.#context.live.vitals.get()?.alerts ?? [];
    return (
      Boolean(error) || alerts.some((each) => each.kind === "alert-undelivered" && each.subject === name && each.holds)
    );
  }

  #row(/** @type {Schema.AlertTargetReply} */ target) {
    const { session } = this.#context;
    const sent = `${plural(target.delivered, "alert")} delivered by ${session.branch} since its start`;
    return h(
      "li",
      {},
      h(
        "div",
        { class: "split-text" },
        h("p", {}, h("strong", {}, target.name), " ", this.#isFailing(target) && badge("failing", "bad")),
        h("p", { class: "quiet" }, `${target.origin} · ${target.is_fixed ? "from --alert-url · " : ""}${sent}`),
        target.error && h("p", { class: "problem-text" }, `The last delivery failed: ${target.error}`),
      ),
      h(
        "div",
        { class: "split-actions", role: "group", aria: { label: target.name } },
        button("Send a test", { small: true, run: () => this.#test(target.name), ...guarded(session) }),
        session.may("admin") &&
          !target.is_fixed && [
            button("Change", { small: true, icon: "edit", run: () => this.#edit(target) }),
            button("Delete", { small: true, icon: "trash", run: () => this.#delete(target) }),
          ],
      ),
    );
  }

  async #test(name) {
    const { api } = this.#context;
    fill(this.#answers, notice({ title: `Sending a test to ${name}` }));
    const answer = await api.post(api.path(...PATH, name, "test")).finally(() => fill(this.#answers));
    const verdict = answer.status === null ? "did not answer" : `${answer.ok ? "accepted" : "refused"} the test`;
    fill(
      this.#answers,
      notice({
        kind: answer.ok ? "ok" : "error",
        title: `${name} ${verdict}`,
        body: answer.status === null ? answer.text : `HTTP ${answer.status} ${answer.text}`,
      }),
    );
    await this.#load();
  }

  async #edit(/** @type {Schema.AlertTargetReply} */ before = null) {
    const { api } = this.#context;
    const format = before?.is_auto === false ? before.format : "auto";
    const fields = {
      url: field({
        name: "url",
        label: "Webhook URL",
        type: "url",
        required: true,
        placeholder: "https://hooks.slack.com/services/…",
        hint: "The URL is a secret. The page never shows it again.",
      }),
      name: field({ name: "name", label: "Name", value: before?.name ?? "", hint: "Empty: the host of the URL." }),
      format: field({ name: "format", label: "Kind of target", type: "select", options: FORMATS, value: format }),
    };
    const save = async () => {
      const url = fields.url.value().trim();
      check({
        url: !(URL.canParse(url) && /^https?:/i.test(url)) && "Enter a URL that begins with https:// or http://.",
      });
      const name = before?.name ?? (await this.#freeName(fields.name.value().trim(), url));
      // A kind that the user has not touched stays as it is, also if another user has changed it.
      const chosen = fields.format.value() === format ? undefined : fields.format.value();
      return api.put(api.path(...PATH, name), { body: { url, format: chosen } });
    };
    /** @type {Schema.AlertTargetReply} */
    const saved = await openDialog({
      title: before ? `Change ${before.name}` : "Add a target",
      body: h("div", { class: "form" }, fields.url.node, !before && fields.name.node, fields.format.node),
      actions: [{ label: "Cancel" }, { label: "Save and send a test", kind: "primary", run: save, fields }],
    }).done;
    if (saved) await this.#test(saved.name);
  }

  /** A new target must not replace another, whose URL could not be recovered. */
  async #freeName(given, url) {
    const { api } = this.#context;
    const taken = new Set((await api.get(api.path(...PATH))).map((each) => each.name));
    check({ name: taken.has(given) && "A target with this name already exists." });
    const host = new URL(url).hostname.replace(/[^\w.-]/g, "");
    let name = given || host;
    for (let number = 2; taken.has(name); number += 1) name = `${host}-${number}`;
    return name;
  }

  async #delete(/** @type {Schema.AlertTargetReply} */ { name }) {
    const { api } = this.#context;
    const body = "Cyme sends no more alerts to this target.";
    if (!(await confirm({ title: `Delete ${name}?`, body, action: "Delete", danger: true }))) return;
    await api.delete(api.path(...PATH, name));
    toast(`${name} is deleted`);
    fill(this.#answers);
    await this.#load();
  }
}

function muteRow(/** @type {Schema.MuteReply} */ mute, unmute) {
  const { cause, subject, app } = mute;
  const name = h("p", {}, badge(cause), " ", h("strong", {}, subject || "every subject"), app && ` of the app ${app}`);
  return h("li", {}, h("div", { class: "split-text" }, name, muteNote(mute)), unmute);
}

function alertRow(
  /** @type {Schema.AlertReply} */ { kind, subject, app, reason, since, holds, is_muted: isMuted },
  mute,
) {
  return h(
    "li",
    {},
    h(
      "div",
      { class: "split-text" },
      h(
        "p",
        {},
        badge(kind, holds && !isMuted ? "bad" : "idle"),
        " ",
        h("strong", {}, subject),
        app && ` of the app ${app}`,
      ),
      h("p", { class: "quiet" }, reason, !holds && " (the cause is gone, and the alert resolves shortly)"),
    ),
    h("span", { class: "quiet" }, time(since)),
    isMuted ? badge("muted") : mute,
  );
}
