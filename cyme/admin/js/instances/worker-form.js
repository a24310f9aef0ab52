/* The form for the worker settings of an app or an instance.

   const form = new WorkerForm({ noun: "app", before, role, queues, lead });
       before: the edited object, {} for a new one;
       queues: names to suggest; lead: elements that come first; only: the parameters to show, if not all
   form.element
   form.fields      by parameter, as dialogs take them
   form.inherit(api, app)   shows what the empty fields of an instance get from an app; none for a new app
   form.read()      { values, faults }: the changed values and their errors, by parameter */

import { field } from "../widgets/dialog.js";
import { h } from "../dom.js";
import { applicationOf } from "../format.js";
import { GROUPS } from "../parameters.js";
import { editedValue, fieldsOf, readText, shownValue, textOf } from "./worker-fields.js";

const FLAGS = [
  ["true", "Yes"],
  ["false", "No"],
];
const WIDE = new Set(["env", "links", "text", "broker", "url", "names", "choices", "path"]);
const BROKER_PARTS = ["hostname", "port", "userid", "password", "virtual_host", "vhost"];

/** The setting of a Celery application that applies while a parameter is not set. */
const SETTINGS = {
  pool: "worker_pool",
  min_concurrency: "worker_concurrency",
  max_concurrency: "worker_concurrency",
  broker: "broker_url",
  result_backend: "result_backend",
};

const SHIPPED =
  "The code is shipped, and /bundle stands for its directory. A directory outside of it replaces that code.";

const TITLES = {
  Connections: "Broker and results",
  Celery: "Celery options and settings",
  Place: "Placement",
  Code: "Code",
};

export class WorkerForm {
  #noun;
  /** @type {Parameter[]} */
  #shown;
  /** @type {WorkerRow} */
  #before;
  /** @type {Schema.AppReply} */
  #app;
  /** @type {Schema.ApplicationReply["settings"]} */
  #settings = [];

  /**
   * @param {object} options
   * @param {"app" | "instance"} options.noun
   * @param {WorkerRow} options.before
   * @param {string} options.role
   * @param {string[]} [options.queues]
   * @param {HTMLElement[]} [options.lead]
   * @param {string[]} [options.only]
   */
  constructor({ noun, before, role, queues = [], lead = [], only = null }) {
    this.#noun = noun;
    this.#before = before;
    this.#shown = fieldsOf(noun).filter((each) => !only || only.includes(each.name));
    this.fields = Object.fromEntries(fieldsOf(noun).map((each) => [each.name, this.#field(each, queues)]));
    // An operator may hide the arguments of tasks, but not show them.
    const showing = this.fields.show_arguments.input.querySelector("option[value=true]");
    showing.toggleAttribute("disabled", role !== "admin");
    // A new app begins with the user's own Celery application.
    const isNewApp = noun === "app" && !this.#before.name;
    const groups = isNewApp ? ["Code", ...GROUPS.filter((group) => group !== "Code")] : GROUPS;
    this.element = h(
      "div",
      { class: "worker-form" },
      isNewApp && h("div", { class: "form-grid" }, lead),
      groups.map((group) =>
        this.#group(group, group === "Work" && !isNewApp ? lead : [], role, isNewApp && group === "Code"),
      ),
    );
    for (const part of BROKER_PARTS) this.fields[part] = this.fields.broker;
  }

  async inherit(/** @type {Api} */ api, /** @type {Schema.AppReply} */ app) {
    this.#app = app;
    this.#showUsual([]);
    if (!applicationOf(app)) return;
    // The form works without the settings of an application that does not load.
    const application = await api.get(api.path(app.name, "application")).catch(() => null);
    if (application && app === this.#app) this.#showUsual(application.settings);
  }

  #showUsual(/** @type {Schema.ApplicationReply["settings"]} */ settings) {
    this.#settings = settings;
    for (const spec of fieldsOf(this.#noun).filter((each) => each.kind !== "names")) {
      const { input } = this.fields[spec.name];
      if (input.tagName === "SELECT") input.firstChild.textContent = this.#emptyOption(spec);
      else input.placeholder = this.#usual(spec);
    }
  }

  read() {
    const values = {};
    const faults = {};
    for (const each of fieldsOf(this.#noun)) {
      const { input } = this.fields[each.name];
      if (input.value === input.dataset.before) continue;
      const { value, fault } = readText(each, input.value, this.#before[each.name]);
      if (fault) faults[each.name] = fault;
      else values[each.name] = value;
    }
    return { values, faults };
  }

  #group(group, lead, role, isOpen) {
    const fields = this.#shown.filter((each) => each.group === group);
    if (!fields.length) return null;
    const isLocked = fields.every((each) => each.role === "admin") && role !== "admin";
    const body = h(
      "fieldset",
      { class: "form-grid", disabled: isLocked },
      h("legend", { class: "hidden" }, group),
      isLocked && h("p", { class: "worker-form-note" }, "Log in with an admin token to change these settings."),
      group === "Code" && !isLocked && this.#before.bundle && h("p", { class: "worker-form-note" }, SHIPPED),
      lead,
      fields.map((each) => this.fields[each.name].node),
    );
    if (group === "Work") return body;
    return h(
      "details",
      { open: isOpen || fields.some((each) => this.#text(each)) },
      h("summary", {}, TITLES[group]),
      body,
    );
  }

  #field(/** @type {Parameter} */ spec, queues) {
    const { name, label, hint, kind } = spec;
    const usual = this.#usual(spec);
    const text = this.#text(spec);
    const made = field({
      name,
      label,
      hint,
      value: text,
      type: { choice: "select", flag: "select", env: "textarea", links: "textarea" }[kind],
      options: [["", this.#emptyOption(spec)], ...(spec.choices ?? FLAGS)],
      placeholder: { queues: queues.slice(0, 3).join(", "), unset_env: "none" }[name] ?? usual,
      attributes: { autocapitalize: "none", inputmode: kind === "number" && "numeric" },
    });
    made.input.classList.toggle("is-secret", kind === "env" && text !== "");
    made.node.classList.toggle("field-wide", WIDE.has(kind));
    // Store the value as the browser normalized it, so that an untouched field is not sent.
    made.input.dataset.before = made.input.value;
    return made;
  }

  /** The initial text of a field. It is empty if the value comes from the app. */
  #text(/** @type {Parameter} */ spec) {
    const { own } = this.#before;
    if (own !== undefined && spec.kind !== "names" && !own.includes(spec.name)) return "";
    return textOf(spec, editedValue(this.#before, spec.name));
  }

  #emptyOption(/** @type {Parameter} */ spec) {
    const usual = this.#usual(spec);
    return this.#noun === "app" ? `Default: ${usual}` : usual.replace(/^./, (first) => first.toUpperCase());
  }

  /** Returns the value that applies if the field is empty, and where it comes from. */
  #usual(/** @type {Parameter} */ spec) {
    if (this.#noun === "app") return spec.usual ?? "";
    const app = this.#app;
    if (app?.told.includes(spec.name)) return `from the app: ${shownValue(spec, app[spec.name]).split("\n")[0]}`;
    const setting = this.#settings.find((each) => each.name === SETTINGS[spec.name]);
    if (setting?.origin === "application" && setting.value) return `from the application: ${setting.value}`;
    const size = SETTINGS[spec.name] === "worker_concurrency" && app?.default_concurrency;
    if (size) return `from the app: ${size}`;
    return spec.usual ? `default: ${spec.usual}` : "";
  }
}
