/* Follows one task, also after its end, because it may run again.

   const follow = new TaskFollow(context, { app, uuid, changed(state) {} });    app: "" where it is not known
   follow.node          the state, the error or the result, and the times
   follow.relatives     the parent, the children and the workflow; empty if it has none
   follow.story         the other facts
   follow.close() */

import { fill, h, refill, write } from "../dom.js";
import { duration, millis } from "../format.js";
import { button, facts, failed, link, notice, time } from "../parts.js";
import { performanceOf } from "../performance/address.js";
import { usageFacts } from "../performance/measures.js";
import { href } from "../router.js";
import { earlierFailures } from "./task-attempts.js";
import { progressView } from "./task-progress.js";
import { taskTimeline } from "./task-timeline.js";
import { failureView, isFinal, progressText, resultView, shownState, taskBadge } from "./task-view.js";
import { hasOutcome, taskValues } from "./task-values.js";
import { pause, poll } from "../widgets/waiting.js";
import { arePlain, attachHint } from "../workers/plain.js";

/** A request waits only briefly for the result, as all tabs share six connections. */
const WAIT_S = 0.3;
const PAUSE_MS = 2_000;
const LOOK_MS = 1_000;
const ENDED_LOOK_MS = 5_000;
const LOOKS_MAX = 5;
const DEADLINE = 504;
const FORBIDDEN = 403;
const CHECK = "It may have succeeded. Check what it has done before you send it again.";
const ATTACHING =
  "Cyme shows progress, CPU time, memory and whole workflows, and keeps failed tasks to run them again.";

export class TaskFollow {
  #abort = new AbortController();
  #refusal = null;
  /** @type {Error} Why the result cannot be read. */
  #problem = null;
  /** Whether the task has run again, so that the result is read anew at its end. */
  #isResultDue = false;

  constructor(
    /** @type {Context} */ context,
    /** @type {{ app: string, uuid: string, changed?: (state: string) => void }} */ { app, uuid, changed = () => {} },
  ) {
    context.signal.addEventListener("abort", () => this.close());
    this.api = context.api;
    this.live = context.live;
    this.app = app;
    this.uuid = uuid;
    this.changed = changed;
    this.state = "PENDING";
    /** @type {Schema.TaskDetailsReply} */
    this.snapshot = null;
    this.badge = h("span", { class: "task-state", role: "status" }, taskBadge("PENDING"));
    this.story = h("div", { class: "task-story" });
    this.outcome = h("div", { class: "task-outcome" });
    this.timeline = taskTimeline();
    this.relatives = h("div");
    this.past = h("span", { class: "quiet" });
    const head = h("p", { class: "attempt-head" }, this.badge, this.past);
    this.values = taskValues(context);
    this.progress = h("div");
    const parts = [head, this.progress, this.outcome, this.values.node, this.timeline.node];
    this.node = h("div", { class: "task-follow" }, parts);
    if (app) void this.#wait();
    const hasEnded = () => isFinal(this.state) && isFinal(this.snapshot?.state ?? this.state);
    poll(
      this.#abort.signal,
      () => (hasEnded() ? ENDED_LOOK_MS : LOOK_MS),
      () => this.#look(),
    );
  }

  get isPlain() {
    return Boolean(this.snapshot?.app) && arePlain(this.live, this.snapshot.app);
  }

  close() {
    this.#abort.abort();
  }

  async #wait() {
    while (!this.#abort.signal.aborted) {
      try {
        const result = await this.api.get(this.api.path(this.app, "query", this.uuid, "masked"), {
          query: { timeout: WAIT_S },
          signal: this.#abort.signal,
        });
        await this.#end(result);
        return;
      } catch (error) {
        if (this.#abort.signal.aborted) return;
        this.#problem = null;
        if (error.status === DEADLINE) {
          this.#showState(/** @type {Schema.Problem} */ (error.rest)?.state);
          await this.#untilAskedAgain();
        } else if (error.status === FORBIDDEN) {
          this.#refusal = notice({
            title: "Viewers do not see results",
            body: "Log in with the role support or operator to see the result of this task.",
          });
          this.#showOutcome();
          return;
        } else {
          this.#problem = error;
          this.#showOutcome();
          if (error.status >= 400 && error.status < 500) return;
          await pause(PAUSE_MS);
        }
      }
    }
  }

  /** Reading a result costs the branch more than reading events, which also report the end. */
  async #untilAskedAgain() {
    for (let looks = 0; looks < LOOKS_MAX; looks += 1) {
      await pause(LOOK_MS);
      if (!this.snapshot || isFinal(this.state) || this.#abort.signal.aborted) return;
    }
  }

  /** Reads the task's history. */
  async #look() {
    // The task may have no events. Its result is still read by its id.
    const seen = await this.#seen(this.#abort.signal).catch(() => undefined);
    const before = this.snapshot;
    if (this.#abort.signal.aborted) return;
    this.snapshot = seen ?? before;
    // An unchanged end is not drawn again, so that its text stays selected.
    if (isFinal(this.state) && JSON.stringify(before) === JSON.stringify(this.snapshot)) return;
    if (before && hasRunAgain(before, this.snapshot)) {
      this.state = this.snapshot.state;
      this.#isResultDue ||= Boolean(this.result);
      this.result = undefined;
    }
    this.#showState(this.snapshot?.state);
    // Until that end, the result backend may have the earlier result.
    if (this.#isResultDue && isFinal(this.state)) {
      this.#isResultDue = false;
      void this.#wait();
    }
  }

  /** Returns the task from the history, or undefined if it has no events. */
  async #seen(signal) {
    if (!this.snapshot) {
      const query = { q: this.uuid, arguments: "false", limit: 1 }; // another task may have returned this id
      const found = await this.api.get("/cluster/tasks/", { query, signal });
      if (!found.some((task) => task.uuid === this.uuid)) return undefined;
    }
    return this.api.get(this.api.path("cluster", "tasks", this.uuid), { signal });
  }

  #showState(state) {
    if (state && !isFinal(this.state)) this.state = state;
    this.draw();
    this.#showOutcome();
  }

  draw() {
    fill(this.badge, taskBadge(shownState(this.state, this.snapshot?.due_at)));
    if (this.snapshot) this.timeline.update(this.snapshot);
    write(this.past, earlierFailures(this.snapshot));
    fill(this.story, this.#facts());
    fill(this.relatives, this.#relatives());
    fill(this.progress, this.state === "STARTED" && this.snapshot && progressView(this.snapshot));
    this.values.update(this.snapshot, this.result, !this.isPlain);
    this.changed(this.state);
  }

  /** The error as the events report it. The stored result may come later, or never. */
  #failure() {
    const { exception, traceback } = this.snapshot ?? {};
    if (!exception || !isFinal(this.state)) return null;
    if (this.state !== "UNKNOWN") return failureView(exception, traceback);
    return notice({ kind: "warn", title: `The outcome is not known: ${exception}.`, body: CHECK });
  }

  /** A viewer of `cyme flower` cannot read the result backend, but has the values from the history. */
  #refused() {
    return this.snapshot && !this.snapshot.arguments_note ? null : this.#refusal;
  }

  #waiting() {
    if (this.#refusal) return this.#refused();
    if (this.state !== "PENDING" || this.snapshot) return null;
    return notice({
      kind: "info",
      title: "No worker has reported this task yet",
      body: "The task is still in its queue, or the id is wrong. The page keeps checking.",
    });
  }

  #facts() {
    const seen = this.snapshot;
    const rows = [];
    if (seen) {
      rows.push(
        seen.name ? ["Task", link(seen.name, performanceOf(seen), { title: "The performance of this task" })] : null,
        seen.app && this.live.apps.size > 1 ? ["App", link(seen.app, href("apps", seen.app))] : null,
        seen.queue ? ["Queue", this.app ? link(seen.queue, href("queues", this.app, seen.queue)) : seen.queue] : null,
        seen.instance ? ["Instance", link(seen.instance, href("instances", seen.instance))] : null,
        !seen.instance && seen.worker && seen.state !== "PENDING"
          ? ["Worker", link(seen.worker, href("workers", seen.worker))]
          : null,
        seen.shadow ? ["Shadow name", seen.shadow] : null,
        seen.release ? ["Release", seen.release] : null,
        seen.url ? ["URL", h("span", { class: "mono wrap-anywhere" }, seen.url)] : null,
        seen.due_at ? ["Due", time(seen.due_at, millis(seen.due_at) > Date.now() ? "until" : "ago")] : null,
        [seen.state === "UNKNOWN" ? "End noticed" : "Last event", time(seen.at)],
        seen.wait_note ? ["Waited", h("span", { class: "quiet" }, seen.wait_note)] : null,
        !seen.wait_note && typeof seen.waited_s === "number" ? ["Waited", duration(seen.waited_s)] : null,
        seen.runtime_s === null || seen.runtime_s === undefined ? null : ["Took", duration(seen.runtime_s)],
        ...(this.isPlain ? [] : usageFacts(seen)),
        seen.own_state ? ["Own state", seen.own_state] : null,
        seen.progress ? ["Progress", h("span", { class: "mono wrap-anywhere" }, seen.progress)] : null,
        seen.retries ? ["Retries", seen.retries] : null,
        seen.returned ? ["Redelivered because", seen.returned] : null,
      );
    }
    return [facts(rows), this.isPlain && attachHint(ATTACHING)];
  }

  #relatives() {
    const seen = this.snapshot;
    const child = (/** @type {Schema.ChildReply} */ { uuid, name, state }) =>
      h("li", {}, this.#task(uuid, name), " ", taskBadge(state));
    const rows = [
      seen?.successor && ["Run again as", this.#task(seen.successor, seen.successor)],
      seen?.parent && ["Parent task", this.#task(seen.parent)],
      seen?.workflow?.total > 1 && ["Workflow", this.#workflow(seen)],
      seen?.children?.length > 0 && ["Child tasks", h("ul", { class: "plain-list" }, seen.children.map(child))],
    ].filter(Boolean);
    return rows.length ? facts(rows) : null;
  }

  #workflow(/** @type {Schema.TaskDetailsReply} */ { workflow, is_workflow_whole: isWhole }) {
    const words = isWhole ? progressText(workflow, this.isPlain) : "Show its steps";
    return link(words, href("tasks", this.app || "-", this.uuid, "workflow"));
  }

  #task(uuid, name = "") {
    return link(name || uuid.slice(0, 8), href("tasks", this.app || "-", uuid), { class: "mono", title: uuid });
  }

  async #end(/** @type {Schema.MaskedResultReply} */ result) {
    this.state = result.state;
    this.result = result;
    this.#problem = null;
    await this.#look();
    if (!this.#abort.signal.aborted) this.#showState();
  }

  #showOutcome() {
    const { result, snapshot: seen } = this;
    const signature = [this.state, result, seen && [seen.exception, seen.traceback, seen.arguments_note]];
    refill(this.outcome, [signature, this.#problem?.message, Boolean(this.#refusal)], () => {
      if (result) return this.#resultView();
      if (this.#problem) return [this.#failure(), failed(this.#problem)];
      return isFinal(this.state) ? [this.#failure(), this.#refused()] : this.#waiting();
    });
  }

  #resultView() {
    const { result } = this;
    const lacksError = result.state === "FAILURE" && result.result === null;
    const reveal = button("Reveal the result", {
      small: true,
      title: "Show it without masks. The audit records that.",
      run: () => this.#reveal(),
    });
    return [lacksError ? this.#failure() : hasOutcome(result) && resultView(result), result.is_masked && reveal];
  }

  async #reveal() {
    const revealed = await this.api.post(this.api.path(this.app, "query", this.uuid, "reveal"));
    this.result = { ...revealed, is_masked: false };
    this.#showOutcome();
    this.draw();
  }
}

function hasRunAgain(/** @type {Schema.TaskDetailsReply} */ before, /** @type {Schema.TaskDetailsReply} */ now) {
  const hasNewAttempt = now.attempts?.at(-1)?.number > before.attempts?.at(-1)?.number;
  return isFinal(before.state) && (now.state !== before.state || hasNewAttempt);
}
