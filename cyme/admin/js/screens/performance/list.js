/* The ranking of all task names.

   /admin/performance?by=memory&hours=168&app=shop&q=export&all=1 */

import { fill, h, refill, write } from "../../dom.js";
import { count, duration, percent, plural } from "../../format.js";
import { button, empty, link, meter, panel, screenHead, searchBox, select, tabs } from "../../parts.js";
import { performanceOf } from "../../performance/address.js";
import { factorText, seconds, size, whyUnknown } from "../../performance/measures.js";
import { regressionBadge, regressionPanel } from "../../performance/regressions.js";
import { polledReport, spanTabs } from "../../performance/report.js";
import { figureColumn } from "../../table/columns.js";
import { createTable } from "../../table/table.js";
import { missingPeriods } from "../../tasks/missing-periods.js";
import { appOptions, wordTest } from "../../widgets/filters.js";
import { styled } from "../../widgets/styles.js";
import { loaded } from "../../widgets/waiting.js";

/** @typedef {Schema.RankedNameReply & { rank?: number, part?: number }} RankedRow */

const NAMES_SHOWN = 100;
/** The API ranks at most this many. */
const NAMES_MAX = 2_500;
const REGRESSIONS_SHOWN = 8;

/** `amount` is the length of a row's bar. The order by change mixes time and memory, so it has no bars. */
const CRITERIA = {
  time: {
    label: "Time",
    order: "by their share of the workers' time",
    amount: (/** @type {RankedRow} */ row) => row.time_share,
  },
  cpu: { label: "CPU time", order: "by CPU time", amount: (/** @type {RankedRow} */ row) => row.cpu_s?.total },
  memory: {
    label: "Memory",
    order: "by their peak, or by what all their runs keep",
    amount: (/** @type {RankedRow} */ row) =>
      row.peak_bytes && Math.max(row.peak_bytes.largest, row.kept_bytes?.total ?? 0),
  },
  change: { label: "Change", order: "with the largest change first", amount: () => null },
};

export async function mount(root, /** @type {Context} */ context) {
  await Promise.all([styled("performance"), loaded(context.live, "apps", "instances")]);
  if (context.signal.aborted) return () => {};
  const screen = new Ranking(root, context);
  return () => screen.close();
}

class Ranking {
  constructor(root, /** @type {Context} */ context) {
    const { query, live } = context;
    this.context = context;
    this.gaps = missingPeriods(context);
    this.state = {
      by: Object.hasOwn(CRITERIA, query.get("by")) ? query.get("by") : "time",
      app: query.get("app") ?? "",
      q: query.get("q") ?? "",
      all: query.has("all"),
    };
    this.span = spanTabs(context, () => void this.report.look());
    this.report = polledReport(context, { load: (signal) => this.#load(signal), show: (reply) => this.#show(reply) });
    this.table = rankingTable(context, this.span, () => this.#nothing());
    this.#build(root);
    this.#showApps();
    this.unsubscribe = live.apps.subscribe(() => this.#showApps());
    void this.report.look();
  }

  close() {
    this.unsubscribe();
    this.table.destroy();
  }

  #build(root) {
    this.apps = h("div", { class: "filter-selects" });
    this.regressions = h("div", { class: "stack" });
    this.note = h("span", { role: "status" });
    this.more = button("Show all names", { small: true, run: () => this.#set({ all: true }) });
    this.more.hidden = true;
    const criteria = tabs({
      label: "Rank by",
      value: this.state.by,
      options: Object.entries(CRITERIA).map(([by, { label }]) => [by, label]),
      run: (by) => this.#set({ by }),
    });
    const search = searchBox({
      label: "Search names",
      placeholder: "Name of a task",
      value: this.state.q,
      ms: 250,
      run: (q) => this.#set({ q }),
    });
    this.ranking = panel(
      { title: "Ranking", note: this.note, flush: true, actions: [criteria] },
      this.table.node,
      h("div", { class: "list-foot" }, this.more),
    );
    this.ranking.classList.add("ranking");
    fill(
      root,
      screenHead({
        title: "Performance",
        lead: "Which tasks take the workers' time and memory, and which have changed.",
        actions: [this.span.node],
      }),
      h("div", { class: "toolbar" }, search, this.apps),
      this.report.node,
      this.regressions,
      this.ranking,
      this.gaps.node,
      h(
        "p",
        { class: "footnote" },
        "CPU time is the sum of all runs. Peak memory is the most that one run added to its process. " +
          "Growth per run is how much the memory of a warmed-up process grows, on average. " +
          "The leak may be in another task of that process. " +
          "Change compares the mean run with that of the day before. " +
          "The screen of a name explains why a figure is unknown.",
      ),
    );
  }

  #showApps() {
    const options = appOptions(this.context.live, this.state.app);
    const run = (app) => this.#set({ app });
    refill(this.apps, options, () => select({ label: "App", value: this.state.app, options, run }));
  }

  #set(changes) {
    Object.assign(this.state, changes);
    this.context.setQuery(changes);
    void this.report.look();
  }

  async #load(signal) {
    const { api } = this.context;
    const { by, app, q, all } = this.state;
    const limit = all || q ? NAMES_MAX : NAMES_SHOWN;
    void this.gaps.show({ app, since: String(Number(this.span.hours) * 3600) });
    const [ranking, ofReleases] = await Promise.all([
      api.get("/cluster/performance/", { query: { by, app, limit, hours: this.span.hours }, signal }),
      // The ranking lacks a name that is beyond its limit, or that has not run in the span.
      api.get("/cluster/performance/regressions/", { query: { app }, signal }),
    ]);
    const ofTheDay = ranking.names.map((row) => row.regression).filter((each) => each?.release === null);
    const missing = [...new Set([...ranking.missing, ...ofReleases.missing])];
    return { ...ranking, missing, regressions: [...ofReleases.regressions, ...ofTheDay] };
  }

  #show(/** @type {Schema.RankingReply & Schema.RegressionsReply} */ { names, count: total, regressions }) {
    const { by, q } = this.state;
    const { amount, order } = CRITERIA[by];
    const isWanted = wordTest(
      q,
      (/** @type {RankedRow | Schema.RegressionReply} */ row) => `${row.name} ${row.app ?? ""}`,
    );
    const most = Math.max(0, ...names.map((row) => amount(row) ?? 0));
    const partOf = (/** @type {RankedRow} */ row) => (most && amount(row) ? amount(row) / most : null);
    this.ranking.dataset.by = by;
    // Plain workers measure none of these, so the names get their room.
    this.ranking.dataset.measured = String(names.some((row) => row.cpu_s || row.peak_bytes || row.kept_bytes));
    this.table.setRows(names.map((row, index) => ({ ...row, rank: index + 1, part: partOf(row) })));
    this.table.filter(isWanted);
    this.table.retell();
    const shown = this.table.shown().length;
    write(this.note, `${shown < total ? `${count(shown)} of ` : ""}${plural(total, "name")}, ${order}`);
    this.more.hidden = names.length >= Math.min(total, NAMES_MAX);
    const wanted = regressions.filter(isWanted);
    const options = { shownMax: REGRESSIONS_SHOWN, ...this.span.query };
    refill(this.regressions, [wanted, options], () => regressionPanel(wanted, options));
  }

  #nothing() {
    return empty({
      icon: "performance",
      title: `No task${this.state.app && ` of ${this.state.app}`} has ended in ${this.span.words}`,
      body: "A name appears here a few seconds after its first task has ended.",
    });
  }
}

function rankingTable(/** @type {Context} */ { go }, span, nothing) {
  const address = (/** @type {RankedRow} */ row) => performanceOf(row, span.query);
  const measured = (
    id,
    label,
    /** @type {Measure} */ measure,
    /** @type {keyof Schema.MeasureReply} */ part,
    words,
    more = {},
  ) => {
    const why = (/** @type {RankedRow} */ row) =>
      whyUnknown(measure, { app: row.app, hasCpu: Boolean(row.cpu_s), hasPeak: Boolean(row.peak_bytes) });
    const render = (/** @type {RankedRow} */ row) =>
      row[measure] ? words(row[measure][part]) : h("span", { class: "unknown", title: why(row) }, "unknown");
    return figureColumn(id, label, (row) => row[measure]?.[part] ?? null, words, { render, ...more });
  };
  /** @type {TableColumn<RankedRow>[]} */
  const columns = [
    { id: "rank", label: "", name: "Rank", value: (row) => row.rank, align: "end", card: "none" },
    {
      id: "name",
      label: "Task",
      head: true,
      value: (row) => row.name,
      watch: (row) => `${address(row)} ${row.regression?.summary}`,
      render: (row) => [
        link(row.name, address(row), { class: "strong" }),
        h("span", { class: "quiet of-app" }, row.app ?? "no app"),
        row.regression && regressionBadge(row.regression),
      ],
    },
    { id: "bar", label: "", name: "Compared with the first", value: (row) => row.part, render: barOf, card: "wide" },
    figureColumn("share", "Share of time", (row) => row.time_share, shareText),
    figureColumn("runs", "Runs", (row) => row.runs, count, { hide: "narrow", card: "none" }),
    measured("mean", "Took on average", "run_s", "mean", seconds, { hide: "medium" }),
    measured("cpu", "CPU time", "cpu_s", "total", duration),
    measured("peak", "Peak memory", "peak_bytes", "largest", size),
    measured("kept", "Growth per run", "kept_bytes", "mean", size),
    figureColumn("change", "Change", (row) => row.change, factorText),
  ];
  return createTable({
    label: "Task names by rank",
    key: (row) => `${row.app ?? ""}/${row.name}`,
    // The branch chooses the first names by a criterion, so another order of them would mislead.
    columns: columns.map((column) => ({ ...column, sortable: false })),
    open: (row) => go(address(row)),
    tone: (row) => (row.regression ? "warn" : ""),
    empty: nothing,
  });
}

const shareText = (share) => (share > 0 && share < 0.001 ? "<0.1 %" : percent(Number(share.toFixed(3))));

function barOf(/** @type {RankedRow} */ { part, name }) {
  if (part === null) return null;
  const bar = meter(part, 1, `${name}, compared with the first name`).node;
  delete bar.dataset.tone;
  return bar;
}
