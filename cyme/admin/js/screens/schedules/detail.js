/* One schedule: its last success, its last and next runs, its task and its actions. */

import { fill, h, refill } from "../../dom.js";
import { dayIn, duration } from "../../format.js";
import { button, code, detailGrid, empty, facts, failed, link, notice, panel, screenHead, time } from "../../parts.js";
import { performanceOf } from "../../performance/address.js";
import { isPausedHere, removeSchedule, sendRun, setPaused } from "../../schedules/schedule-actions.js";
import { editSchedule, followed } from "../../schedules/schedule-form.js";
import { delayOf, isSent, isStale, runBadge, UnsentRuns } from "../../schedules/schedule-runs.js";
import { isOver, describeTiming } from "../../schedules/schedule-words.js";
import { createTable } from "../../table/table.js";
import { TaskFollow } from "../../tasks/task-follow.js";
import { loaded, waiting } from "../../widgets/waiting.js";
import { figureColumn } from "../../table/columns.js";

const LOOK_MS = 2_000;
const NOT_FOUND = 404;
/** Arguments that are longer than that are shown on several lines. */
const LINE_CHARS_MAX = 40;
const MISSED = { once: "the latest one runs", skip: "skipped" };
const OVERLAP = { allow: "allowed", skip: "skipped" };

export async function mount(root, /** @type {Context} */ context) {
  const [app, name] = context.params;
  context.setTitle(name);
  fill(root, screenHead({ title: name, back: back(context) }), waiting());
  await loaded(context.live, "schedules");
  if (context.signal.aborted) return () => {};
  const screen = new ScheduleScreen(root, context, app, name);
  return () => screen.close();
}

const back = (/** @type {Context} */ { href }) => ({ href: href("schedules"), label: "Schedules" });

class ScheduleScreen {
  constructor(root, /** @type {Context} */ context, app, name) {
    this.root = root;
    this.context = context;
    this.app = app;
    this.name = name;
    const { api, live, session } = context;
    this.path = api.path(app, "schedules", name);
    this.mayChange = session.may("operator");
    /** @type {ScheduleRow & Schema.ScheduleDetailsReply} */
    this.row = null;
    this.unsent = new UnsentRuns(context, () => this.row && this.#draw());
    const key = live.schedules.key(/** @type {ScheduleRow} */ ({ app, name }));
    this.unsubscribe = [
      live.schedules.subscribe(({ changed, gone }) => (changed.has(key) || gone.has(key)) && void this.#ask()),
      () => this.unsent.close(),
    ];
    const isToEdit = context.takeQuery("edit") && this.mayChange;
    void this.#ask().then(() => isToEdit && this.row && this.#edit());
    this.timer = setInterval(() => !document.hidden && this.row && isStale(this.row) && void this.#ask(), LOOK_MS);
  }

  close() {
    clearInterval(this.timer);
    this.follow?.close();
    for (const each of this.unsubscribe) each();
    this.nextRuns?.destroy();
    this.lastRuns?.destroy();
  }

  async #ask() {
    const { api, signal } = this.context;
    try {
      const { data, tag } = await api.request("GET", this.path, { signal });
      this.row = { ...data, runs_at: Date.now() / 1000 };
      this.tag = tag;
      this.#draw();
    } catch (error) {
      if (error.name === "AbortError") return;
      if (error.status === NOT_FOUND) this.#drawGone();
      else if (!this.row)
        fill(
          this.root,
          screenHead({ title: this.name, back: back(this.context) }),
          failed(error, () => this.#ask()),
        );
    }
  }

  // --- drawing -----------------------------------------------------------------------------------

  #drawGone() {
    const { context, app, name } = this;
    this.row = null;
    this.panels = null;
    fill(
      this.root,
      screenHead({ title: name, back: back(context) }),
      empty({
        icon: "schedules",
        title: `The app ${app} has no schedule ${name}`,
        body: "It was deleted, or belongs to another app.",
        actions: [button("All schedules", { run: () => context.go("schedules") })],
      }),
    );
  }

  #draw() {
    const { row } = this;
    if (!this.panels) this.#build();
    const { phrase } = describeTiming(row);
    refill(this.panels.lead, [row.task, phrase], () => ["Sends ", h("code", {}, row.task), ` ${phrase}`]);
    refill(this.panels.notices, [row.is_enabled, row.source, row.hook], () => [
      !row.is_enabled &&
        !isOver(row) &&
        notice({
          title: "The schedule is paused",
          body: "It sends no tasks until you resume it, and does not catch up on missed runs.",
          actions:
            this.mayChange && isPausedHere(row)
              ? [button("Resume", { small: true, run: () => this.#pause(false) })]
              : [],
        }),
      row.hook &&
        notice({
          title: "The application sends each run",
          body: `Its own code runs when a task is sent: ${row.hook}.`,
        }),
      row.source &&
        notice({ title: `This schedule comes from ${followed(row)}`, body: "Change the task and the times there." }),
    ]);
    if (this.pause) this.pause.hidden = !row.is_enabled || !isPausedHere(row);
    const runs = this.unsent.annotated(row).last_runs;
    refill(this.panels.summary, [row.last_success, runs[0], row.next_runs[0]], () => this.#summary(runs[0]));
    this.#drawNext();
    this.lastRuns.setRows(runs);
    refill(this.panels.settings, row, () => this.#settings());
  }

  #summary(/** @type {Schema.PastRunReply} */ last) {
    const { last_success: success, next_runs: next } = this.row;
    const task = (/** @type {Schema.PastRunReply} */ run) =>
      isSent(run) ? link(time(run.due), this.context.href("tasks", this.app, run.uuid)) : time(run.due);
    return facts([
      ["Last success", success ? task(success) : "None found in the task history"],
      ["Last run", last ? [task(last), " ", runBadge(last)] : "No run was due yet"],
      next.length > 0 && ["Next run", time(next[0].at, "until")],
    ]);
  }

  /** Also shows the schedule's time zone if it differs from the user's. */
  #drawNext() {
    const { next_runs: runs, timezone } = this.row;
    const zone = runs.some((run) => dayIn(run.at) !== dayIn(run.at, timezone)) ? timezone : "";
    if (zone !== this.zone) {
      this.zone = zone;
      this.nextRuns?.destroy();
      this.nextRuns = this.#nextTable(zone);
      fill(this.panels.next, this.nextRuns.node);
    }
    this.nextRuns.setRows(runs);
  }

  #build() {
    const { context, mayChange } = this;
    this.pause = button("Pause", { icon: "pause", run: () => this.#pause(true) });
    this.zone = null;
    this.lastRuns = this.#lastTable();
    this.panels = {
      lead: h("span", { class: "wrap-anywhere" }),
      notices: h("div", { class: "trouble" }),
      now: h("div", { class: "trouble" }),
      summary: h("div"),
      next: h("div"),
      settings: h("div"),
    };
    fill(
      this.root,
      screenHead({
        title: this.name,
        back: back(context),
        lead: this.panels.lead,
        actions: mayChange
          ? [
              button("Run now", { icon: "play", kind: "primary", run: () => this.#run() }),
              this.pause,
              button("Edit", { icon: "edit", run: () => this.#edit() }),
              button("Delete", {
                icon: "trash",
                kind: "grave",
                run: async () => (await removeSchedule(context, this.row)) && context.go("schedules"),
              }),
            ]
          : [],
      }),
      this.panels.notices,
      this.panels.now,
      detailGrid(
        [
          panel({ title: "Status" }, this.panels.summary),
          panel({ title: "Last runs", note: "Newest first.", flush: true }, this.lastRuns.node),
          panel({ title: "Next runs", flush: true }, this.panels.next),
        ],
        [panel({ title: "Settings" }, this.panels.settings)],
      ),
    );
  }

  #nextTable(zone) {
    const column = (id, label, /** @type {(run: Schema.NextRunReply) => unknown} */ words, more) => ({
      id,
      label,
      value: (/** @type {Schema.NextRunReply} */ run) => run.at,
      sortable: false,
      render: words,
      ...more,
    });
    return createTable({
      label: "Next runs",
      key: (run) => run.at,
      /** @type {TableColumn<Schema.NextRunReply>[]} */
      columns: [
        column(
          "at",
          zone ? "Your time" : "Time",
          (run) => [dayIn(run.at), run.note && h("span", { class: "reason" }, run.note)],
          { head: true },
        ),
        zone && column("zone", zone, (run) => dayIn(run.at, zone), { card: "wide" }),
        column("in", "From now", (run) => time(run.at, "until"), { card: "wide" }),
      ].filter(Boolean),
      empty: () =>
        h(
          "p",
          { class: "table-none" },
          this.row.is_enabled || isOver(this.row) ? "The schedule has no more runs." : "The schedule is paused.",
        ),
    });
  }

  #lastTable() {
    const { href, go } = this.context;
    const address = (/** @type {Schema.PastRunReply} */ run) => href("tasks", this.app, run.uuid);
    return createTable({
      label: "Last runs",
      key: (run) => run.uuid,
      /** @type {TableColumn<Schema.PastRunReply>[]} */
      columns: [
        {
          id: "due",
          label: "Due",
          value: (run) => run.due,
          sortable: false,
          head: true,
          render: (run) => [
            isSent(run) ? link(dayIn(run.due), address(run)) : dayIn(run.due),
            run.exception && h("span", { class: "reason", title: run.exception }, run.exception),
          ],
          watch: (run) => `${run.state} ${run.exception}`,
        },
        { id: "state", label: "Result", value: (run) => run.state, sortable: false, render: runBadge },
        figureColumn("delay", "Delay", delayOf, duration, { sortable: false }),
        figureColumn("took", "Took", (run) => run.runtime_s, duration, { sortable: false }),
      ],
      sort: { by: "due", down: true },
      open: (run) => isSent(run) && go(address(run)),
      empty: () => h("p", { class: "table-none" }, "No run was due yet."),
    });
  }

  #settings() {
    const { row } = this;
    const { href } = this.context;
    const json = (value) => {
      const text = JSON.stringify(value);
      if (!value || !Object.keys(value).length) return "none";
      return text.length > LINE_CHARS_MAX ? code(JSON.stringify(value, null, 2)) : h("code", {}, text);
    };
    return facts([
      ["App", link(row.app, href("apps", row.app))],
      ["Task", link(row.task, performanceOf({ app: row.app, name: row.task }), { class: "mono wrap-anywhere" })],
      this.mayChange && ["Arguments", json(row.args)],
      this.mayChange && ["Keyword arguments", json(row.kwargs)],
      ["When", h("span", { class: row.cron ? "mono" : "" }, describeTiming(row).text)],
      ["Time zone", row.timezone],
      ["Queue", row.queue ? link(row.queue, href("queues", row.app, row.queue)) : "the application's route"],
      row.priority !== null && ["Priority", row.priority],
      ["Missed runs", MISSED[row.missed]],
      ["Overlapping runs", OVERLAP[row.overlap]],
      ["Expires after", row.expires === null ? "never" : duration(row.expires)],
    ]);
  }

  // --- actions -----------------------------------------------------------------------------------

  async #run() {
    const { href } = this.context;
    const uuid = await sendRun(this.context, this.row);
    this.follow?.close();
    // The run becomes the last success once its event has arrived.
    const changed = () => {
      if (this.follow?.snapshot?.state === "SUCCESS" && this.row?.last_success?.uuid !== uuid) void this.#ask();
    };
    this.follow = new TaskFollow(this.context, { app: this.app, uuid, changed });
    fill(
      this.panels.now,
      panel({ title: "Manual run", actions: [link("Open the task", href("tasks", this.app, uuid))] }, this.follow.node),
    );
  }

  async #pause(isPaused) {
    await setPaused(this.context, this.row, isPaused);
  }

  async #edit() {
    await editSchedule(this.context, { before: this.row, tag: this.tag });
  }
}
