/* The list and the search of tasks, and below it their names and their course over time.

   /admin/tasks/?q=mail&state=FAILURE&app=shop&queue=orders&name=shop.pay&hide=shop.ping&hours=24&sort=-runtime_s */

import { anApp } from "../../apps/app-names.js";
import { seriesChart } from "../../widgets/chart.js";
import { fill, h, icon, refill, write } from "../../dom.js";
import { count, plural } from "../../format.js";
import { guarded, roleRefusal } from "../../instances/instance-actions.js";
import { button, empty, failed, notice, panel, screenHead, searchBox, select } from "../../parts.js";
import { hoursText, ListPeriod } from "../../widgets/hours.js";
import { releaseAnnotations } from "../../apps/release-annotations.js";
import { missingPeriods } from "../../tasks/missing-periods.js";
import { sendTask } from "../../tasks/task-actions.js";
import { cancelMany } from "../../tasks/task-cancels.js";
import { exportTasks } from "../../tasks/task-export.js";
import { perMinute } from "../../tasks/task-rates.js";
import { retryMany } from "../../tasks/task-retries.js";
import { isFinal } from "../../tasks/task-view.js";
import { queueUrl } from "../../tasks/url-form.js";
import { styled } from "../../widgets/styles.js";
import { loaded, waiting } from "../../widgets/waiting.js";
import { followWorkers } from "../../workers/follow.js";
import { mayRunAgain } from "../../workers/plain.js";
import { chosenFailure } from "./chosen-failure.js";
import { filledQueues, inQueuesNotice, unsearchedQueues } from "./in-queues.js";
import { taskNames } from "./names.js";
import { privateArguments } from "./private-arguments.js";
import { stateTabs } from "./states.js";
import { showTasks, taskTable } from "./table.js";

const PAGE = 100;
/** Without a filter the list begins short, so that the figures are near. */
const NEWEST = 15;
/** The list grows up to this many rows; a narrower filter reaches older tasks. */
const ROWS_MAX = 5_000;
const LOOK_MS = 3_000;
/** The chart has steps of minutes, so it is reloaded less often. */
const LOOKS_PER_CHART = 5;
const NEWEST_FIRST = "-at";
const ORDERS = {
  [NEWEST_FIRST]: "newest first",
  at: "oldest first",
  "-runtime_s": "slowest first",
  runtime_s: "fastest first",
};
const FILTERS = ["q", "state", "app", "queue", "name", "hide", "instance", "worker", "failure"];
const TASK_ID = /^[0-9a-f]{8}-([0-9a-f]{4}-){3}[0-9a-f]{12}$/i;

export async function mount(root, /** @type {Context} */ context) {
  fill(root, screenHead({ title: "Tasks" }), waiting());
  await Promise.all([styled("task-lists"), loaded(context.live, "apps", "queues")]);
  if (context.signal.aborted) return () => {};
  const screen = new TaskList(root, context);
  return () => screen.close();
}

class TaskList {
  constructor(root, /** @type {Context} */ context) {
    this.root = root;
    this.context = context;
    this.filters = Object.fromEntries(FILTERS.map((name) => [name, context.query.get(name) ?? ""]));
    // A search looks through the whole history unless a time is chosen.
    this.period = new ListPeriod(
      context,
      () => (this.filters.q ? "all" : "1"),
      () => this.#lookAnew(),
    );
    this.sort = Object.hasOwn(ORDERS, context.query.get("sort")) ? context.query.get("sort") : NEWEST_FIRST;
    /** @type {Schema.SeenTaskReply[]} */
    this.rows = [];
    this.opensMatch = Boolean(context.takeQuery("open"));
    this.isPaused = false;
    this.looks = 0;
    this.looksUnderWay = 0;
    this.names = taskNames(context, {
      chosen: (/** @type {Schema.NameFiguresReply} */ row) => this.#set({ name: row.name, app: row.app ?? "" }),
    });
    this.failure = chosenFailure(context);
    this.table = taskTable(context, {
      sort: this.sort,
      sorted: (sort) => this.#setSort(sort),
      hide: (name) => this.#set({ hide: [...new Set([...this.hidden, name])].join() }),
      search: () => this.filters.q,
      empty: () => this.#nothing(),
    });
    this.gaps = missingPeriods(context);
    this.#build();
    void this.#look();
    this.timer = setInterval(() => this.#tick(), LOOK_MS);
    this.unsubscribe = context.live.apps.subscribe(() => this.#options());
    followWorkers(context, () => this.#offerActions());
    const create = context.takeQuery("create");
    if (create && !roleRefusal(context.session)) void this.#send(create === "url" ? queueUrl : sendTask);
  }

  get hidden() {
    return this.filters.hide.split(",").filter(Boolean);
  }

  get isSorted() {
    return this.sort !== NEWEST_FIRST;
  }

  get isFiltered() {
    return Boolean(this.period.past) || Object.values(this.filters).some(Boolean);
  }

  close() {
    clearInterval(this.timer);
    this.unsubscribe();
    this.looking?.abort();
    this.failure.hide();
    this.names.close();
    this.table.destroy();
  }

  #build() {
    const guard = guarded(this.context.session);
    this.trouble = h("div", { class: "trouble" });
    this.selects = h("div", { class: "filter-selects" });
    this.states = stateTabs(this.context, (state) => this.#set({ state, failure: "" }));
    this.pause = button("Stop updates", { icon: "pause", small: true, run: () => this.#toggle() });
    const save = button("Export", {
      icon: "download",
      small: true,
      run: () => void exportTasks(this.context, { ...this.filters, ...this.#times() }),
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
      { title: "Task list", note: this.total, flush: true, actions: [this.retry, this.cancel, save, this.pause] },
      this.trouble,
      this.reach,
      this.queueNote,
      this.table.node,
      this.gaps.node,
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
        actions: [button("Send a task", { kind: "primary", icon: "plus", run: () => this.#send(sendTask), ...guard })],
      }),
      h("div", { class: "toolbar" }, this.search, this.selects),
      this.states.node,
      this.privacy,
      this.failure.node,
      this.list,
      this.figures,
    );
    this.list.classList.add("task-list");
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
    this.#offerActions();
    this.states.select(this.filters.state);
    const show = (name) => this.#set({ hide: this.hidden.filter((each) => each !== name).join() });
    refill(this.selects, [apps, queues, this.filters, this.period.address, this.sort], () => [
      apps.length > 1 && choice("app", "App", "All apps", apps),
      choice("queue", "Queue", "All queues", queues),
      this.filters.name ? choice("name", "Task", "All tasks", []) : null,
      this.filters.instance ? choice("instance", "Instance", "All instances", []) : null,
      this.filters.worker ? choice("worker", "Worker", "All workers", []) : null,
      this.period.select(),
      this.#orderSelect(),
      this.hidden.map((name) => button(`Show ${name}`, { icon: "hide", small: true, run: () => show(name) })),
    ]);
  }

  /** The branch would refuse an action that is hidden here, or find nothing for it. */
  #offerActions() {
    const { live } = this.context;
    const { q, state, app, hide } = this.filters;
    const mayHaveFailed = ["", "FAILURE"].includes(state.toUpperCase());
    this.retry.hidden = !mayHaveFailed || Boolean(hide) || !mayRunAgain(live, app);
    this.cancel.hidden = !q || Boolean(hide) || isFinal(state) || state === "SCHEDULED";
    this.urlButton.hidden = !live.supervises(app);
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
        title: this.listsAllOpen ? "No task matches" : `No task matches in the ${this.period.words}`,
        body: this.filters.q
          ? "An argument is found only if its app recorded arguments when the task ran. Other filters apply too."
          : `Remove a filter${this.listsAllOpen ? "" : ", or choose a longer period"}.`,
      });
    }
    return empty({
      icon: "tasks",
      title: `There are no tasks in the ${this.period.words}`,
      body: "Send one above, or from a terminal:",
      command: `cyme send ${anApp(this.context.live)} TASK`,
    });
  }

  #set(changes) {
    Object.assign(this.filters, changes);
    this.context.setQuery(changes);
    this.#lookAnew();
  }

  /** A phone shows no headers of the table. */
  #orderSelect() {
    const run = (/** @type {string} */ sort) => {
      this.table.sortBy(sort.replace("-", ""), sort.startsWith("-"));
      this.#setSort(sort);
    };
    const options = Object.entries(ORDERS).map(([sort, words]) => [sort, words[0].toUpperCase() + words.slice(1)]);
    const node = select({ label: "Order", value: this.sort, options, run });
    node.classList.add("task-order");
    return node;
  }

  #setSort(sort) {
    this.sort = sort;
    this.context.setQuery({ sort: this.isSorted ? sort : "" });
    this.#lookAnew();
  }

  #lookAnew() {
    this.#options();
    this.looks = 0;
    if (this.isPaused && this.rows.length > NEWEST) this.#toggle();
    else void this.#look();
  }

  /** A search or a sort costs more than a list, so it is repeated seldom. */
  #tick() {
    // Do not abort a slow request for the next poll, or it would never finish.
    if (document.hidden || this.isPaused || this.looksUnderWay) return;
    const isCostly = this.filters.q || this.filters.failure || this.isSorted;
    if (isCostly && this.looks % LOOKS_PER_CHART) this.looks += 1;
    else void this.#look();
  }

  /** A task that still waits or runs belongs to the present, however old its last event is. */
  get listsAllOpen() {
    const { state } = this.filters;
    return Boolean(state) && !isFinal(state) && !this.period.past;
  }

  /** An id names one task, however old that is. */
  #times() {
    const isOneTask = TASK_ID.test(this.filters.q) && !this.period.past;
    return isOneTask || this.listsAllOpen ? {} : this.period.query();
  }

  #toggle() {
    this.isPaused = !this.isPaused;
    write(this.pause.querySelector(".button-label"), this.isPaused ? "Resume updates" : "Stop updates");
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
      if (!failure) this.failure.hide();
      else if (isThorough) void this.failure.show(others, failure);
      const limit = this.isFiltered || this.isSorted ? PAGE : NEWEST;
      const sort = this.isSorted ? this.sort : "";
      const page = await api.request("GET", "/cluster/tasks/", { query: { ...query, sort, limit }, signal });
      const [first, second] = page.data;
      if (this.opensMatch && this.filters.q && first && !second) return go(href("tasks", first.app || "-", first.uuid));
      this.opensMatch = false;
      fill(this.trouble);
      this.#show([], page);
      if (first?.uuid === this.filters.q || (isThorough && this.looks > 1)) void this.#explainSearch();
      await this.#showTotal(query, isThorough, signal);
      if (isThorough) await this.#explainQueue(query, signal);
      const counted = { ...others, ...this.period.query(), state: "", all_open: this.period.past ? "" : "true" };
      if (isThorough) await this.states.count(counted, signal);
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

  async #showTotal(/** @type {Record<string, string>} */ query, isThorough, signal) {
    const isCut = this.isSorted && this.rows.length >= PAGE;
    const order =
      (this.listsAllOpen ? "of any age, " : "") + ORDERS[this.sort] + (isCut ? `; the first ${PAGE} are shown` : "");
    if (!this.next && !isCut) write(this.total, `${plural(this.rows.length, "task")}, ${order}`);
    else if (query.failure) write(this.total, `The tasks of this group, ${order}`);
    else if (isThorough) {
      const total = await this.context.api.get("/cluster/tasks/count/", { query, signal });
      const number = count(Math.max(total.count, this.rows.length));
      write(this.total, `${total.is_exact ? "" : "At least "}${number} tasks, ${order}`);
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

  #show(before, /** @type {{ data: Schema.SeenTaskReply[], headers: Headers }} */ { data, headers }) {
    this.rows = [...before, ...data];
    // The link may begin with the prefix that every request gets anyway.
    const next = /(\/cluster\/tasks\/\?[^>]+)>; rel="?next/.exec(headers.get("Link") ?? "");
    this.next = next?.[1].replace(/\blimit=\d+/, `limit=${PAGE}`);
    this.older.hidden = !this.next || this.rows.length >= ROWS_MAX;
    this.#place(this.privacy, !this.rows.length);
    showTasks(this.table, this.rows, this.context.live);
  }

  /** Pauses the list, so that the older rows stay. */
  async #showOlder() {
    if (!this.isPaused) this.#toggle();
    this.looking?.abort();
    this.looking = new AbortController();
    const { signal } = this.looking;
    const page = await this.context.api.request("GET", /** @type {"/cluster/tasks/"} */ (this.next), { signal });
    // A page that a slow branch has left empty is no end of the list, so the button stays.
    if (page.data.length || !page.headers.has("Cyme-Missing-Branches")) this.#show(this.rows, page);
  }

  async #lookAtHours() {
    const { app, queue, name } = this.filters;
    const hours = this.period.hours === "all" ? "24" : this.period.hours;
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

  async #retry() {
    await retryMany(this.context, { ...this.filters, arguments: true, ...this.#times() }, this.period.words);
    this.#lookAnew();
  }

  async #cancel() {
    const { failure: _, ...filters } = this.filters;
    if (await cancelMany(this.context, { ...filters, arguments: true, ...this.#times() })) this.#lookAnew();
  }

  async #send(how) {
    /** @type {Fields<Schema.SeenTaskReply, "app" | "uuid">} */
    const task = await how(this.context, { app: this.filters.app, queue: this.filters.queue });
    if (task) this.context.go(this.context.href("tasks", task.app, task.uuid));
  }
}
