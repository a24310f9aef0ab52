/* One app: its workers, settings and queues. */

import { applicationView } from "../../apps/application-view.js";
import { formatNames } from "../../widgets/diff-view.js";
import { confirm } from "../../widgets/dialog.js";
import { fill, h, refill } from "../../dom.js";
import { applicationOf, count, plural, formatQueues, heldBackText } from "../../format.js";
import { createInstance } from "../../instances/instance-create.js";
import { roleRefusal } from "../../instances/instance-actions.js";
import { limitList } from "../../apps/limit-list.js";
import { limitedTasks } from "../../apps/limited-tasks.js";
import {
  badge,
  breakable,
  button,
  detailGrid,
  empty,
  facts,
  failed,
  link,
  panel,
  pausedBadge,
  screenHead,
  stateBadge,
  time,
} from "../../parts.js";
import { mayLimit } from "../../tasks/task-pauses.js";
import { deployButton } from "../../apps/release-form.js";
import { releaseList } from "../../apps/release-list.js";
import { scalingBadge } from "../../instances/scaling.js";
import { scalingPanel } from "../../apps/scaling-policy.js";
import { describeTiming } from "../../schedules/schedule-words.js";
import { toast } from "../../toast.js";
import { loaded, waiting } from "../../widgets/waiting.js";
import { editWorker } from "../../instances/worker-edit.js";
import { fieldsOf, shownValue } from "../../instances/worker-fields.js";
import { withAllConsumers } from "../../workers/figures.js";
import { followWorkers } from "../../workers/follow.js";
import { groupsPanel } from "../../workers/groups.js";

/** The parameters that have an effect on an app whose workers Cyme only watches. */
const WITHOUT_INSTANCES = ["show_arguments", "masked_keys", "links"];
/** The parameters that a watch sets itself. */
const FACTS = ["broker", "celery_app"];

const INSTANCES_SHOWN_MAX = 50;
const SCHEDULES_SHOWN_MAX = 10;

export async function mount(root, /** @type {Context} */ context) {
  const name = context.params[0];
  context.setTitle(name);
  fill(root, screenHead({ title: name, back: back(context) }), waiting());
  await loaded(context.live, "apps", "instances", "queues");
  if (context.signal.aborted) return () => {};
  const screen = new AppScreen(root, context, name);
  return () => screen.close();
}

const back = (/** @type {Context} */ { href }) => ({ href: href("apps"), label: "Apps" });

class AppScreen {
  constructor(root, /** @type {Context} */ context, name) {
    this.root = root;
    this.context = context;
    this.name = name;
    const { live } = context;
    this.limited = limitedTasks(context, () => this.panels && this.#drawQueues());
    this.unsubscribe = [
      () => this.#closePanels(),
      live.apps.subscribe(({ changed, gone }) => (changed.has(name) || gone.has(name)) && this.#draw()),
      live.instances.subscribe(() => this.panels && this.#drawWorkers()),
      live.queues.subscribe(() => this.panels && this.#drawQueues()),
      live.vitals.subscribe(() => this.panels && this.#drawQueues()),
      live.schedules.subscribe(() => this.panels && this.#drawSchedules()),
    ];
    followWorkers(context, () => this.panels && this.#drawWorkers(), { withGroups: !this.isSupervised });
    this.#draw();
  }

  close() {
    for (const each of this.unsubscribe) each();
  }

  get isSupervised() {
    return this.context.live.supervises(this.name);
  }

  #closePanels() {
    this.panels = null;
    this.releases?.close();
    this.scaling?.close();
    this.limits?.close();
  }

  #draw() {
    const { context, name } = this;
    const row = context.live.apps.get(name);
    if (!row) {
      this.#drawGone();
      return;
    }
    if (!this.panels) this.#build(row);
    const isShown = (name) =>
      this.isSupervised || WITHOUT_INSTANCES.includes(name) || (FACTS.includes(name) && row[name]);
    const shown = fieldsOf("app").filter((each) => isShown(each.name));
    fill(
      this.panels.settings,
      facts([
        ...shown.map((each) => [
          each.label,
          h("span", { class: "setting-value" }, breakable(shownValue(each, row[each.name]))),
        ]),
        ["Created", time(row.created_at)],
        ["Changed", time(row.updated_at)],
      ]),
    );
    this.#drawWorkers();
    this.#drawSchedules();
  }

  #drawGone() {
    const { context, name } = this;
    this.#closePanels();
    const error = context.live.failures.apps;
    fill(
      this.root,
      screenHead({ title: name, back: back(context) }),
      error
        ? failed(error, () => context.live.reload())
        : empty({
            icon: "apps",
            title: `There is no app ${name}`,
            body: "It was deleted, or the name is wrong. This command creates it:",
            command: `cyme create app ${name}`,
            actions: [button("All apps", { run: () => context.go("apps") })],
          }),
    );
  }

  #build(/** @type {Schema.AppReply} */ row) {
    const { context, name, isSupervised } = this;
    const refusal = roleRefusal(context.session);
    const guarded = { disabled: Boolean(refusal), title: refusal };
    this.panels = { settings: h("div"), instances: h("div"), queues: h("div"), schedules: h("div") };
    this.releases = releaseList(context, name);
    this.scaling = isSupervised ? scalingPanel(context, name) : null;
    this.limits = limitList(context, name);
    this.groups = groupsPanel(context, name);
    this.wasSupervised = isSupervised;
    this.deleteButton = button("Delete", { icon: "trash", kind: "grave", run: () => this.#remove(), ...guarded });
    this.limitButton = button("Create limit", { icon: "plus", small: true, run: this.limits.create, ...guarded });
    fill(
      this.root,
      screenHead({
        title: row.name,
        back: back(context),
        lead: isSupervised
          ? "The app's settings are the defaults of its instances."
          : "Cyme watches the workers of this app. Their platform starts and scales them.",
        actions: [
          button("Edit", { icon: "edit", kind: "primary", run: () => this.#edit(), ...guarded }),
          this.deleteButton,
        ],
      }),
      detailGrid(
        [
          this.groups.node,
          isSupervised &&
            panel(
              {
                title: "Instances",
                flush: true,
                actions: [
                  button("Create instance", { icon: "plus", small: true, run: () => this.#create(), ...guarded }),
                ],
              },
              this.panels.instances,
            ),
          this.scaling?.node,
          panel(
            {
              title: "Releases",
              flush: true,
              actions: [isSupervised && applicationOf(row) && deployButton(context, name, { small: true })],
            },
            this.releases.node,
          ),
          panel(
            {
              title: "Queues",
              flush: true,
              actions: [
                button("Declare queue", {
                  icon: "plus",
                  small: true,
                  run: () => context.go(context.href("queues", { app: name, create: 1 })),
                  ...guarded,
                }),
              ],
            },
            this.panels.queues,
          ),
          panel(
            {
              title: "Limits",
              flush: true,
              actions: [this.limitButton],
            },
            this.limits.node,
          ),
          panel(
            {
              title: "Schedules",
              flush: true,
              actions: refusal
                ? []
                : [
                    button("Create schedule", {
                      icon: "plus",
                      small: true,
                      run: () => context.go(context.href("schedules", { app: name, create: 1 })),
                    }),
                  ],
            },
            this.panels.schedules,
          ),
          isSupervised && panel({ title: "Effective settings" }, applicationView(context, name)),
        ],
        [panel({ title: "Settings" }, this.panels.settings)],
      ),
    );
  }

  #drawWorkers() {
    if (this.wasSupervised !== this.isSupervised) {
      this.#closePanels();
      this.#draw();
      return;
    }
    const { live, session } = this.context;
    const workers = live.runningWorkers(this.name);
    const rows = live.instances.ofApp(this.name);
    const hasOthers = workers.some((worker) => !worker.instance);
    // The list of instances already shows their workers.
    this.groups.node.hidden = this.isSupervised && !hasOthers;
    this.groups.update();
    this.#drawQueues();
    this.limitButton.hidden = !mayLimit(live, this.name);
    // The watch would create the app again.
    this.deleteButton.hidden = !this.isSupervised && (hasOthers || this.name === session.watches);
    const signature = rows.map((row) => [row.name, row.state, row.reason, row.branch, row.queues, row.scaling]);
    refill(this.panels.instances, signature, () => this.#renderInstances(rows));
  }

  #renderInstances(/** @type {Schema.InstanceReply[]} */ rows) {
    const { href } = this.context;
    if (!rows.length) {
      return empty({
        icon: "instances",
        title: "No instance yet",
        body: "An instance is a worker that Cyme keeps running. This command creates one:",
        command: `cyme create instance w1 -a ${this.name}`,
      });
    }
    return [
      h(
        "ul",
        { class: "row-list" },
        rows
          .slice(0, INSTANCES_SHOWN_MAX)
          .map((row) =>
            h(
              "li",
              {},
              link(row.name, href("instances", row.name)),
              stateBadge(row.state, row.reason),
              scalingBadge(row),
              h("span", { class: "row-note" }, row.state === "running" ? formatQueues(row) : row.reason),
              h("span", { class: "row-end" }, link(row.branch, href("branches", row.branch))),
            ),
          ),
      ),
      rows.length > INSTANCES_SHOWN_MAX
        ? h(
            "p",
            { class: "row-more" },
            link(`All ${count(rows.length)} instances`, href("instances", { app: this.name })),
          )
        : null,
    ];
  }

  #drawQueues() {
    const { live } = this.context;
    const rows = live.queues
      .ofApp(this.name)
      .map((row) => ({ row, usage: this.limited.added(withAllConsumers(live, live.queueUsage(row.app, row.name))) }));
    const signature = rows.map(({ row, usage }) => [row.name, live.isPaused(row), queueText(usage), usage?.error]);
    refill(this.panels.queues, signature, () => this.#renderQueues(rows));
  }

  #renderQueues(/** @type {{ row: QueueRow, usage: QueueUsage }[]} */ rows) {
    const { href, live } = this.context;
    if (!rows.length) {
      return empty({
        icon: "queues",
        title: "No queue yet",
        body: "Tasks wait in a queue until a worker takes them. This command declares one:",
        command: `cyme create queue orders -a ${this.name}`,
      });
    }
    return h(
      "ul",
      { class: "row-list" },
      rows.map(({ row, usage }) =>
        h(
          "li",
          {},
          link(row.name, href("queues", row.app, row.name)),
          pausedBadge(live, row),
          h("span", { class: "row-note" }, usage?.error || ""),
          h("span", { class: "row-end" }, queueText(usage)),
        ),
      ),
    );
  }

  #drawSchedules() {
    const { href, live } = this.context;
    const rows = live.schedules.ofApp(this.name);
    const shown = rows.slice(0, SCHEDULES_SHOWN_MAX);
    refill(
      this.panels.schedules,
      [rows.length, shown.map((row) => [row.name, row.is_enabled, describeTiming(row)])],
      () =>
        rows.length
          ? [
              h(
                "ul",
                { class: "row-list" },
                shown.map((row) =>
                  h(
                    "li",
                    {},
                    link(row.name, href("schedules", row.app, row.name)),
                    !row.is_enabled && badge("paused"),
                    h("span", { class: "row-note" }, describeTiming(row).phrase),
                  ),
                ),
              ),
              rows.length > shown.length &&
                h(
                  "p",
                  { class: "row-more" },
                  link(`All ${count(rows.length)} schedules`, href("schedules", { app: this.name })),
                ),
            ]
          : h("p", { class: "quiet-note" }, "The app has no schedules."),
    );
  }

  async #edit() {
    const { api, live, session } = this.context;
    const only = this.isSupervised ? null : WITHOUT_INSTANCES;
    const after = await editWorker({
      noun: "app",
      path: api.path(this.name),
      name: this.name,
      only,
      api,
      live,
      session,
    });
    if (!after) return;
    live.apps.put(after);
    toast(`The app ${this.name} was changed`);
  }

  async #create() {
    const name = await createInstance(this.context, { app: this.name });
    if (name) this.context.go(this.context.href("instances", name));
  }

  async #remove() {
    const { api, live, go } = this.context;
    const instances = live.instances.ofApp(this.name);
    const queues = live.queues.ofApp(this.name).filter((row) => !row.is_own);
    const schedules = live.schedules.ofApp(this.name);
    const copies = await api.get(api.path(this.name, "copies")).catch(() => ({ count: null }));
    const isEmpty = !instances.length && !queues.length && !schedules.length && !copies.count;
    const isSure = await confirm({
      title: `Delete the app ${this.name}?`,
      body: h(
        "div",
        {},
        h("p", {}, isEmpty ? "The app has no instances, queues or schedules." : "This also deletes:"),
        h(
          "ul",
          { class: "consequences" },
          instances.length
            ? h(
                "li",
                { class: "consequence is-grave" },
                h("strong", {}, plural(instances.length, "instance")),
                ": ",
                formatNames(instances.map((row) => row.name)),
                ". Their workers stop.",
              )
            : null,
          queues.length
            ? h(
                "li",
                { class: "consequence" },
                h("strong", {}, plural(queues.length, "queue declaration")),
                ": ",
                formatNames(queues.map((row) => row.name)),
                ". Messages in the broker stay.",
              )
            : null,
          schedules.length
            ? h(
                "li",
                { class: "consequence" },
                h("strong", {}, plural(schedules.length, "schedule")),
                ": ",
                formatNames(schedules.map((row) => row.name)),
                ". Their tasks are no longer sent.",
              )
            : null,
          copies.count === 0 ? null : deletedCopies(copies.count),
        ),
        h("p", {}, "Its limits, pauses, scaling policies and releases are deleted with it."),
      ),
      action: "Delete",
      danger: true,
      typed: isEmpty ? "" : this.name,
    });
    if (!isSure) return;
    const { note } = await api.delete(api.path(this.name), { query: instances.length ? { force: true } : {} });
    for (const row of instances) live.instances.drop(row.name);
    for (const row of queues) live.queues.drop(`${row.app}/${row.name}`);
    for (const row of schedules) live.schedules.drop(live.schedules.key(row));
    live.apps.drop(this.name);
    toast(`The app ${this.name} was deleted`, note ? { kind: "warn", detail: note } : {});
    go("apps");
  }
}

function queueText(/** @type {QueueUsage} */ usage) {
  if (!usage) return "";
  const consumers = usage.consumers === null ? "" : `, ${plural(usage.consumers, "consumer")}`;
  return `${count(usage.waiting)} waiting${heldBackText(usage)}${consumers}`;
}

/** @param {number | null} number Null if the branch cannot count the copies. */
function deletedCopies(number) {
  const what = number === null ? "Any failed tasks" : plural(number, "failed task");
  return h(
    "li",
    { class: "consequence is-grave" },
    h("strong", {}, what),
    ": the kept copies are deleted from the broker, so no retry is possible.",
  );
}
