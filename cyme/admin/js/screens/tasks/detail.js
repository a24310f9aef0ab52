/* One task: follows it to its result, and offers to retry it, cancel it or show its stack. */

import { fill, h, refill, write } from "../../dom.js";
import { guarded } from "../../instances/instance-actions.js";
import { button, copyButton, detailGrid, link, outside, panel, screenHead } from "../../parts.js";
import { cancelTask, retryTask, showStack } from "../../tasks/task-actions.js";
import { attemptList } from "../../tasks/task-attempts.js";
import { correctTask } from "../../tasks/task-correction.js";
import { TaskFollow } from "../../tasks/task-follow.js";
import { pauseOfTask } from "../../tasks/task-pauses.js";
import { isFinal } from "../../tasks/task-view.js";
import { followWorkers } from "../../workers/follow.js";
import { taskLog } from "./log.js";

const FAILED = new Set(["FAILURE", "FAILED", "LOST", "REJECTED"]);

export function mount(root, /** @type {Context} */ context) {
  const [app, uuid, view] = context.params;
  if (view === "workflow") return import("./workflow.js").then((screen) => screen.mount(root, context));
  const { go, href, live, session } = context;
  context.setTitle("Task");
  const container = h("div", {});
  const [story, relatives] = [h("div"), h("div")];
  const details = panel({ title: "Details" }, story);
  const related = panel({ title: "Related tasks" }, relatives);
  const attempts = attemptList();
  const log = taskLog(context);
  const pause = h("div", { hidden: true });
  const showPause = pauseOfTask(context, pause);
  /** @type {TaskFollow} */
  let follow = null;
  const task = () => ({ uuid, state: follow.state, ...follow.snapshot });
  const act = (run) => async () => {
    if (await run(context, task())) begin();
  };
  const hasStacks = () => {
    const worker = live.runningWorkers().find((each) => each.node === follow.snapshot?.worker);
    return worker?.abilities.includes("stacks") ?? true;
  };
  const hasArguments = () => Boolean(follow.snapshot?.app && follow.snapshot.kwargs && !follow.snapshot.url);
  const correct = async () => {
    /** @type {Schema.CorrectionReply} */
    const sent = await correctTask(context, task());
    if (sent?.uuid === uuid) begin();
    else if (sent) go(href("tasks", sent.app, sent.uuid));
  };
  const isOpen = (state) => FAILED.has(state) && !follow.snapshot?.successor;
  let followsWorkers = false;
  const actions = [
    { label: "Run again", icon: "restart", run: act(retryTask), fits: (state) => isOpen(state) && !follow.isPlain },
    { label: "Correct and send", icon: "edit", run: correct, fits: (state) => isOpen(state) && hasArguments() },
    {
      label: "Show stack",
      icon: "search",
      run: () => void act(showStack)(),
      fits: (state) => state === "STARTED" && hasStacks(),
    },
    { label: "Cancel", icon: "stop", run: act(cancelTask), fits: (state) => !isFinal(state) },
  ].map(({ label, icon, run, fits }) => ({
    fits,
    node: button(label, { icon, run, ...guarded(session) }),
  }));
  const workflow = link("Workflow", href("tasks", app, uuid, "workflow"), { class: "button" });
  const tools = h("span", { class: "task-links" });
  const refresh = (state) => {
    const links = Object.entries(follow.snapshot?.links ?? {});
    refill(tools, links, () => links.map(([name, url]) => outside(name, url, { class: "button" })));
    workflow.hidden = !(follow.snapshot?.workflow?.total > 1);
    details.hidden = !follow.snapshot;
    related.hidden = !follow.relatives.hasChildNodes();
    attempts.update(follow.snapshot);
    log.update(follow.snapshot);
    showPause(follow.snapshot);
    // The worker decides on the buttons, and its pool explains a missing CPU time.
    if (follow.snapshot && !follow.snapshot.instance && !followsWorkers) {
      followsWorkers = true;
      followWorkers(context, () => follow.draw());
    }
    const name = follow.snapshot?.name;
    if (name) write(root.querySelector("h1"), name);
    for (const { node, fits } of actions) node.hidden = !fits(state);
  };
  const begin = () => {
    follow?.close();
    follow = new TaskFollow(context, { app: app === "-" ? "" : app, uuid, changed: refresh });
    fill(container, follow.node);
    fill(story, follow.story);
    fill(relatives, follow.relatives);
    refresh(follow.state);
  };
  fill(
    root,
    screenHead({
      title: "Task",
      lead: uuid,
      back: { href: href("tasks"), label: "Tasks" },
      actions: [tools, workflow, ...actions.map((each) => each.node)],
    }),
    pause,
    detailGrid(
      [panel({ title: "Status", actions: [copyButton(() => location.href, "Copy link")] }, container), attempts.node],
      [related, details],
    ),
    log.node,
  );
  begin();
  return () => follow.close();
}
