/* The list of tasks, and below it their failures, their names and their course over time.

   /admin/tasks/?q=mail&state=FAILURE&app=shop&queue=orders&name=shop.pay&hours=24 */

import { anApp } from "../../apps/app-names.js";
import { seriesChart } from "../../widgets/chart.js";
import { fill, h, icon, refill, write } from "../../dom.js";
import { count, plural } from "../../format.js";
import { guarded, roleRefusal } from "../../instances/instance-actions.js";
import { button, empty, failed, notice, panel, screenHead, searchBox, select } from "../../parts.js";
import { periodOf, periodQuery, periodText } from "../../widgets/periods.js";
import { releaseAnnotations } from "../../apps/release-annotations.js";
import { missingPeriods } from "../../tasks/missing-periods.js";
import { sendTask } from "../../tasks/task-actions.js";
import { cancelMany } from "../../tasks/task-cancels.js";
import { perMinute } from "../../tasks/task-rates.js";
import { retryMany } from "../../tasks/task-retries.js";
import { isFinal } from "../../tasks/task-view.js";
import { queueUrl } from "../../tasks/url-form.js";
import { loaded, waiting } from "../../widgets/waiting.js";
import { GROUPED, failureGroups } from "./failures.js";
import { filledQueues, inQueuesNotice, unsearchedQueues } from "./in-queues.js";
import { taskNames } from "./names.js";
import { privateArguments } from "./private-arguments.js";
import { taskTable } from "./table.js";

const PAGE = 100;
/** Without a filter the list begins short, so that the failures and the figures are near. */
const NEWEST = 15;
/** The list grows up to this many rows; a narrower filter reaches older tasks. */
const ROWS_MAX = 5_000;
const LOOK_MS = 3_000;
/** The chart has steps of minutes, so it is reloaded less often. */
const LOOKS_PER_CHART = 5;
const STATES = [
  ["", "All states"],
  ["PENDING", "Waiting"],
  ["RECEIVED", "Received"],
  ["SCHEDULED", "Scheduled"],
  ["STARTED", "Running"],
  ["SUCCESS", "Done"],
  ["FAILURE", "Failed"],
  ["RETRY", "Retrying"],
  ["REVOKED", "Revoked"],
  ["REJECTED", "Rejected"],
  ["LOST", "Lost"],
  ["CURED", "Done at a retry"],
];
const HOURS = [
  ["1", "Last hour"],
  ["6", "Last 6 hours"],
  ["24", "Last 24 hours"],
  ["all", "Whole history"],
];
const FILTERS = ["q", "state", "app", "queue", "name", "instance", "worker", "failure"];
const TASK_ID = /^[0-9a-f]{8}-([0-9a-f]{4}-){3}[0-9a-f]{12}$/i;

const hoursText = (wanted) => HOURS.find(([hours]) => hours === wanted)[1];

export async function mount(root, /** @type {Context} */ context) {
  fill(root, screenHead({ title: "Tasks" }), waiting());
  await loaded(context.live, "apps", "queues");
  if (context.signal.aborted) return () => {};
  const screen = new TaskList(root, context);
  return () => screen.close();
}

class TaskList {
  constructor(root, /** @type {Context} */ context) {
    this.root = root;
    this.context = context;
    this.filters = Object.fromEntries(FILTERS.map((name) => [name, context.query.get(name) ?? ""]));
    this.chosenHours = context.query.get("hours") ?? "";
    this.past = periodOf(context.query);
    /** @type {Schema.SeenTaskReply[]} */
    this.rows = [];
    this.opensMatch = Boolean(context.takeQuery("open"));
    this.isPaused = false;
    this.looks = 0;
    this.looksUnderWay = 0;
    this.names = taskNames(context, {
      chosen: (/** @type {Schema.NameFiguresReply} */ row) => this.#set({ name: row.name, app: row.app ?? "" }),
    });
    this.failures = failureGroups(context, {
      chosen: (failure) => this.#set({ failure, state: this.filters.state || "FAILURE" }),
      retry: (failure) => this.#retry(failure),
    });
    this.table = taskTable(context, () => this.#nothing());
    this.gaps = missingPeriods(context);
    this.#build();
    void this.#look();
    this.timer = setInterval(() => this.#tick(), LOOK_MS);
    this.unsubscribe = context.live.apps.subscribe(() => this.#options());
    const create = context.takeQuery("create");
    if (create && !roleRefusal(context.session)) void this.#send(create === "url" ? queueUrl : sendTask);
  }

  /** A search looks through the whole history unless a time is chosen. */
  get hours() {
    return HOURS.some(([hours]) => hours === this.chosenHours) ? this.chosenHours : this.filters.q ? "all" : "1";
  }

  get isFiltered() {
    return Boolean(this.past) || Object.values(this.filters).some(Boolean);
  }

  close() {
    clearInterval(this.timer);
    this.unsubscribe();
    this.looking?.abort();
    this.failures.hide();
    this.names.close();
    this.table.destroy();
  }

  #build() {
    const guard = guarded(this.context.session);
    this.trouble = h("div", { class: "trouble" });
    this.selects = h("div", { class: "filter-selects" });
    this.states = select({ label: "State", options: STATES, run: (state) => this.#set({ state, failure: "" }) });
    this.pause = button("Pause", {
      icon: "pause",
      small: true,
      title: "Stop updating the list",
      run: () => this.#toggle(),
    });
    this.retry = button("Run failed tasks again", {
      icon: "restart",
      small: true,
      run: () => this.#retry(),
      ...guard,
    });
    this.cancel = button("Cancel waiting tasks", { icon: "stop", small: true, run: () => this.#cancel(), ...guard });
    this.chart = seriesChart({
      label: "Tasks a minute",
      unit: "/min",
      height: 130,
      series: [
        { name: "Failed", tone: "bad" },
        { name: "Done", tone: "accent" },
      ],
    });
    this.privacy = h("div", { class: "trouble" });
    this.reach = h("div", { class: "trouble" });
    this.queueNote = h("div", { class: "trouble" });
    this.total = h("span", { role: "status" });
    this.older = button("Show older tasks", { small: true, run: () => this.#showOlder() });
    this.older.hidden = true;
    this.urlButton = button("Queue a URL", { small: true, run: () => this.#send(queueUrl), ...guard });
    this.list = panel(
      { title: "Task list", note: this.total, flush: true, actions: [this.retry, this.cancel, this.pause] },
      this.trouble,
      this.reach,
      this.queueNote,
      this.gaps.node,
      this.table.node,
      h("div", { class: "list-foot" }, this.older, " ", this.urlButton),
    );
    this.namesPeriod = h("span");
    this.chartPeriod = h("span");
    this.figures = [
      panel({ title: "By name", note: this.namesPeriod, flush: true }, this.names.node),
      panel({ title: "Over time", note: this.chartPeriod }, this.chart.node),
    ];
    this.search = searchBox({
      label: "Search tasks",
      value: this.filters.q,
      placeholder: "Argument, result, error, name or id",
      ms: 250,
      run: (q) => this.#set({ q }),
    });
    this.search.addEventListener("keydown", (event) => event.key === "Enter" && (this.opensMatch = true));
    this.search.addEventListener("input", () => (this.opensMatch = false));
    fill(
      this.root,
      screenHead({
        title: "Tasks",
        lead: "The tasks of the workers, and their outcomes.",
        actions: [button("Send a task", { kind: "primary", icon: "plus", run: () => this.#send(sendTask), ...guard })],
      }),
      h("div", { class: "toolbar" }, this.search, this.selects),
      this.privacy,
      this.list,
      this.failures.node,
      this.figures,
    );
    this.#options();
  }

  /** Moves a part to one side of the list. The list itself stays, so that it keeps the focus. */
  #place(node, isAbove) {
    const wasAbove = Boolean(node.compareDocumentPosition(this.list) & Node.DOCUMENT_POSITION_FOLLOWING);
    if (isAbove && !wasAbove) this.list.before(node);
    if (!isAbove && wasAbove) this.list.after(node);
  }

  #options() {
    const { live } = this.context;
    const apps = live.apps
      .all()
      .map((row) => row.name)
      .sort();
    const queues = live.queues
      .all()
      .filter((row) => !this.filters.app || row.app === this.filters.app)
      .map((row) => row.name)
      .sort();
    const choice = (name, label, all, values) =>
      select({
        label,
        value: this.filters[name],
        run: (value) => this.#set({ [name]: value }),
        options: [["", all], ...new Set([this.filters[name], ...values].filter(Boolean))],
      });
    void this.#explainSearch();
    this.#place(this.failures.node, this.filters.state in GROUPED); // the causes answer that question
    this.cancel.hidden = !this.filters.q || isFinal(this.filters.state);
    this.states.input.value = this.filters.state;
    this.urlButton.hidden = !live.supervises(this.filters.app);
    refill(this.selects, [apps, queues, this.filters, this.hours, this.past], () => [
      this.states,
      choice("app", "App", "All apps", apps),
      choice("queue", "Queue", "All queues", queues),
      this.filters.name ? choice("name", "Task", "All tasks", []) : null,
      this.filters.instance ? choice("instance", "Instance", "All instances", []) : null,
      this.filters.worker ? choice("worker", "Worker", "All workers", []) : null,
      select({
        label: "Time",
        value: this.past ? "past" : this.hours,
        options: this.past ? [["past", periodText(this.past)], ...HOURS] : HOURS,
        run: (hours) => this.#setHours(hours),
      }),
    ]);
  }

  /** An order's number may look like the id of a task, so only a match by id needs no explanation. */
  async #explainSearch() {
    const { api, signal } = this.context;
    const { q, app, queue, name } = this.filters;
    const asks = q && !this.rows.some((row) => row.uuid === q);
    const query = { app, queue, name, ...this.#times() };
    // The task list reports an error.
    const search = asks && (await api.get("/cluster/tasks/arguments/", { query, signal }).catch(() => null));
    if (q !== this.filters.q || app !== this.filters.app) return;
    refill(this.privacy, search, () => [search && privateArguments(this.context, search)]);
    const waiting = !isFinal(this.filters.state) && search?.waiting_note;
    refill(this.reach, [search?.cut_note, waiting, this.filters], () => [
      waiting && unsearchedQueues(this.context, waiting, this.filters),
      search?.cut_note && notice({ kind: "info", body: search.cut_note }),
    ]);
  }

  #nothing() {
    if (this.isFiltered) {
      return empty({
        icon: "filter",
        title: `No task matches in the ${this.#period()}`,
        body: this.filters.q
          ? "An argument is found only if its app recorded arguments when the task ran. Other filters apply too."
          : "Remove a filter, or choose a longer period.",
      });
    }
    return empty({
      icon: "tasks",
      title: `There are no tasks in the ${this.#period()}`,
      body: "Send one above, or from a terminal:",
      command: `cyme send ${anApp(this.context.live)} TASK`,
    });
  }

  #set(changes) {
    Object.assign(this.filters, changes);
    this.context.setQuery(changes);
    this.#lookAnew();
  }

  #setHours(hours) {
    this.chosenHours = hours;
    this.past = null;
    this.context.setQuery({ hours, since: "", until: "", time: "" });
    this.#lookAnew();
  }

  #lookAnew() {
    this.#options();
    this.looks = 0;
    if (this.isPaused && this.rows.length > NEWEST) this.#toggle();
    else void this.#look();
  }

  /** A search costs more than a list, so it is repeated seldom. */
  #tick() {
    // Do not abort a slow request for the next poll, or it would never finish.
    if (document.hidden || this.isPaused || this.looksUnderWay) return;
    if ((this.filters.q || this.filters.failure) && this.looks % LOOKS_PER_CHART) this.looks += 1;
    else void this.#look();
  }

  #times() {
    if (this.past) return periodQuery(this.past);
    // An id names one task, however old that is.
    if (this.hours === "all" || TASK_ID.test(this.filters.q)) return {};
    return { since: new Date(Date.now() - Number(this.hours) * 3_600_000).toISOString() };
  }

  #period() {
    return this.past ? `time from ${periodText(this.past)}` : hoursText(this.hours).toLowerCase();
  }

  #toggle() {
    this.isPaused = !this.isPaused;
    write(this.pause.querySelector(".button-label"), this.isPaused ? "Resume" : "Pause");
    this.pause.querySelector("svg").replaceWith(icon(this.isPaused ? "play" : "pause"));
    if (!this.isPaused) void this.#look();
  }

  async #look() {
    this.looking?.abort();
    this.looking = new AbortController();
    const { signal } = this.looking;
    const isThorough = this.looks++ % LOOKS_PER_CHART === 0;
    if (isThorough) void this.#lookAtHours();
    this.looksUnderWay += 1;
    try {
      const { api, go, href } = this.context;
      /** @type {Record<string, string>} */
      const query = { ...this.filters, ...this.#times() };
      const { failure, ...others } = query;
      if (this.isFiltered && !(query.state in GROUPED)) this.failures.hide();
      else if (isThorough) void this.failures.show(others, failure);
      const limit = this.isFiltered ? PAGE : NEWEST;
      const page = await api.request("GET", "/cluster/tasks/", { query: { ...query, limit }, signal });
      const [first, second] = page.data;
      if (this.opensMatch && this.filters.q && first && !second) return go(href("tasks", first.app || "-", first.uuid));
      this.opensMatch = false;
      fill(this.trouble);
      this.#show([], page);
      if (first?.uuid === this.filters.q || (isThorough && this.looks > 1)) void this.#explainSearch();
      if (!this.next) write(this.total, `${plural(this.rows.length, "task")}, newest first`);
      else if (failure) write(this.total, "The tasks of this group, newest first");
      else if (isThorough) {
        const total = await api.get("/cluster/tasks/count/", { query, signal });
        const number = count(Math.max(total.count, this.rows.length));
        write(this.total, `${total.is_exact ? "" : "At least "}${number} tasks, newest first`);
      }
      if (isThorough) await this.#explainQueue(query, signal);
      if (isThorough) await this.#countStates({ ...others, state: "" }, signal);
    } catch (error) {
      if (signal.aborted) return;
      fill(
        this.trouble,
        failed(error, () => this.#look()),
      );
    } finally {
      this.looksUnderWay -= 1;
    }
  }

  async #explainQueue(/** @type {Record<string, string>} */ query, signal) {
    const total = query.queue ? await this.context.api.get("/cluster/tasks/count/", { query, signal }) : null;
    const filled = query.state === "PENDING" ? filledQueues(this.context.live, query) : [];
    refill(this.queueNote, [total?.note, filled.map((row) => [row.name, row.depth])], () => [
      filled.length > 0 && inQueuesNotice(this.context, filled),
      total?.note && notice({ kind: "info", body: total.note }),
    ]);
  }

  /** Writes into the options, so that an open menu stays open. A search is too slow to repeat for each state. */
  async #countStates(query, signal) {
    const counts = query.q ? [] : await this.context.api.get("/cluster/tasks/states/", { query, signal });
    STATES.forEach(([state, label], index) => {
      const known = counts.find((each) => each.state === state && (each.is_exact || each.count));
      // The count has only the tasks that events have reported.
      const isShort = state === "PENDING" && filledQueues(this.context.live, query).length > 0;
      const number = known && !isShort ? ` (${count(known.count)}${known.is_exact ? "" : "+"})` : "";
      write(this.states.querySelectorAll("option")[index], label + number);
    });
  }

  #show(before, /** @type {{ data: Schema.SeenTaskReply[], headers: Headers }} */ { data, headers }) {
    this.rows = [...before, ...data];
    // The link may begin with the prefix that every request gets anyway.
    const next = /(\/cluster\/tasks\/\?[^>]+)>; rel="?next/.exec(headers.get("Link") ?? "");
    this.next = next?.[1].replace(/\blimit=\d+/, `limit=${PAGE}`);
    this.older.hidden = !this.next || this.rows.length >= ROWS_MAX;
    this.#place(this.privacy, !this.rows.length);
    this.table.setRows(this.rows);
    this.table.retell();
  }

  /** Pauses the list, so that the older rows stay. */
  async #showOlder() {
    if (!this.isPaused) this.#toggle();
    this.looking?.abort();
    this.looking = new AbortController();
    this.#show(
      this.rows,
      await this.context.api.request("GET", /** @type {"/cluster/tasks/"} */ (this.next), {
        signal: this.looking.signal,
      }),
    );
  }

  async #lookAtHours() {
    const { app, queue, name } = this.filters;
    const hours = this.hours === "all" ? "24" : this.hours;
    const query = { app, queue, name, hours };
    write(this.chartPeriod, hoursText(hours));
    write(this.namesPeriod, hoursText(hours));
    void this.names.show(query);
    void this.gaps.show({ app, ...this.#times() });
    try {
      const { points } = await this.context.api.get("/cluster/tasks/series/", { query, signal: this.context.signal });
      this.chart.update(perMinute(points, Number(hours)));
      this.chart.annotate(await releaseAnnotations(this.context, { app, since: Number(hours) * 3600 }));
    } catch {
      // The task list reports the error.
    }
  }

  async #retry(failure = this.filters.failure) {
    await retryMany(
      this.context,
      { ...this.filters, failure, arguments: true, deep: true, ...this.#times() },
      this.#period(),
    );
    this.#lookAnew();
  }

  async #cancel() {
    const { failure: _, ...filters } = this.filters;
    if (await cancelMany(this.context, { ...filters, arguments: true, deep: true, ...this.#times() })) this.#lookAnew();
  }

  async #send(how) {
    /** @type {Fields<Schema.SeenTaskReply, "app" | "uuid">} */
    const task = await how(this.context, { app: this.filters.app, queue: this.filters.queue });
    if (task) this.context.go(this.context.href("tasks", task.app, task.uuid));
  }
}
