/* Failed tasks, grouped by their exception and the place in the code.

   /admin/failures/?q=timeout&app=shop&name=shop.pay&hours=6 */

import { MUTES } from "../diagnosis/mutes.js";
import { fill, h, refill } from "../dom.js";
import { count, plural } from "../format.js";
import { guarded } from "../instances/instance-actions.js";
import { button, empty, failed, link, panel, screenHead, searchBox, select } from "../parts.js";
import { failureRow } from "../tasks/failure-row.js";
import { missingPeriods } from "../tasks/missing-periods.js";
import { retryMany } from "../tasks/task-retries.js";
import { appOptions } from "../widgets/filters.js";
import { ListPeriod } from "../widgets/hours.js";
import { styled } from "../widgets/styles.js";
import { loaded, poll, waiting } from "../widgets/waiting.js";
import { followWorkers } from "../workers/follow.js";
import { arePlain, attachHint, mayRunAgain } from "../workers/plain.js";

const LOOK_MS = 5_000;
/** The title of each state's groups. */
const TITLES = { FAILURE: "Failures", LOST: "Lost with their workers", CURED: "Done at a retry" };
const HANDLED_FOR = "30d";

/** @typedef {Schema.FailureGroupReply & { state: string }} Group */

export async function mount(root, /** @type {Context} */ context) {
  const head = screenHead({ title: "Failures", lead: "Failed tasks, by their exception and the place in the code." });
  fill(root, head, waiting());
  await Promise.all([styled("task-lists"), loaded(context.live, "apps")]);
  if (context.signal.aborted) return () => {};
  const screen = new FailureList(context);
  fill(root, head, screen.toolbar, screen.body, screen.gaps.node);
  poll(context.signal, LOOK_MS, () => screen.look());
  return () => screen.looking.abort();
}

class FailureList {
  /** @type {Group[]} */
  groups = null;
  isComplete = true;
  looking = new AbortController();

  constructor(/** @type {Context} */ context) {
    this.context = context;
    this.filters = Object.fromEntries(["q", "app", "name"].map((name) => [name, context.query.get(name) ?? ""]));
    this.period = new ListPeriod(
      context,
      () => "24",
      () => this.#set({}),
    );
    this.gaps = missingPeriods(context);
    this.body = h("div", { class: "stack" }, waiting());
    this.selects = h("div", { class: "filter-selects" });
    const search = searchBox({
      label: "Search failures",
      value: this.filters.q,
      placeholder: "Error, name or argument",
      ms: 250,
      run: (q) => this.#set({ q }),
    });
    this.toolbar = h("div", { class: "toolbar" }, search, this.selects);
    this.#options();
    followWorkers(context, () => this.groups && this.#draw());
  }

  #set(changes) {
    Object.assign(this.filters, changes);
    this.context.setQuery(changes);
    this.#options();
    void this.look();
  }

  #options() {
    const { app, name } = this.filters;
    const apps = appOptions(this.context.live, app);
    const choice = (field, label, options) =>
      select({ label, options, value: this.filters[field], run: (value) => this.#set({ [field]: value }) });
    refill(this.selects, [apps, name, this.period.address], () => [
      this.context.live.apps.size > 1 && choice("app", "App", apps),
      name && choice("name", "Task", [["", "All tasks"], name]),
      this.period.select(),
    ]);
  }

  async look() {
    this.looking.abort();
    const { signal } = (this.looking = new AbortController());
    const query = { ...this.filters, ...this.period.query() };
    void this.gaps.show({ app: this.filters.app, ...this.period.query() });
    const ask = async (state) => {
      const reply = await this.context.api.get("/cluster/failures/", { query: { ...query, state }, signal });
      return { ...reply, groups: reply.groups.map((group) => ({ ...group, state })) };
    };
    try {
      const replies = await Promise.all(Object.keys(TITLES).map(ask));
      this.groups = replies.flatMap((each) => each.groups);
      this.isComplete = replies.every((each) => each.is_complete);
      this.#draw();
    } catch (error) {
      if (!signal.aborted) refill(this.body, error.message, () => failed(error, () => this.look()));
    }
  }

  #draw() {
    const { groups, period } = this;
    const { live } = this.context;
    const open = groups.filter((group) => !group.is_handled);
    const handled = groups.filter((group) => group.is_handled);
    const ofState = (state) => open.filter((group) => group.state === state);
    const plain = ofState("FAILURE").map((group) => arePlain(live, group.apps[0]));
    refill(this.body, [groups, plain, period.words], () => [
      open.every((group) => group.state === "CURED") &&
        empty({ icon: "failures", title: `No open failures in the ${period.words}` }),
      Object.entries(TITLES).map(([state, title]) => this.#panel(title, ofState(state))),
      this.#panel("Handled", handled),
      plain.includes(true) && attachHint("Cyme keeps failed tasks, and their chains go on after a retry."),
    ]);
  }

  #panel(title, /** @type {Group[]} */ groups) {
    if (!groups.length) return null;
    const tasks = groups.reduce((sum, group) => sum + group.count, 0);
    const note = `${this.isComplete ? "" : "At least "}${plural(tasks, "task")} in ${plural(groups.length, "group")}`;
    const rows = groups.map((group) => this.#row(group));
    return panel({ title, note }, h("ul", { class: "split-list" }, rows));
  }

  #row(/** @type {Group} */ group) {
    const { context, period } = this;
    const { state, id: failure } = group;
    const guard = guarded(context.session);
    const tasks = context.href("tasks", { ...this.filters, state, failure, ...period.address });
    const mayRetry = state === "FAILURE" && mayRunAgain(context.live, group.apps[0]);
    const cured = state === "FAILURE" && this.groups.find((each) => each.id === failure && each.state === "CURED");
    return failureRow(context, group, {
      note: cured && `${count(cured.count)} more done at a retry`,
      actions: [
        link("List tasks", tasks, { class: "button small" }),
        mayRetry && button("Run again", { small: true, icon: "restart", run: () => this.#retry(failure), ...guard }),
        state !== "CURED" &&
          button(group.is_handled ? "Reopen" : "Mark as handled", {
            small: true,
            run: () => this.#mark(group),
            ...guard,
          }),
      ],
    });
  }

  async #retry(failure) {
    const filters = { ...this.filters, failure, arguments: true, ...this.period.query() };
    await retryMany(this.context, filters, this.period.words);
    await this.look();
  }

  async #mark(/** @type {Group} */ { id, apps, mark, is_handled: isHandled }) {
    const { api } = this.context;
    const app = apps.length === 1 ? apps[0] : undefined;
    if (isHandled) await api.delete(api.path("cluster", "mutes", mark.id));
    else await api.post(MUTES, { body: { cause: "failure", subject: id, app, until: HANDLED_FOR } });
    await this.look();
  }
}
