/* The current state of the cluster: stores of rows, which one event stream keeps up to date.

   live.instances, live.apps, live.queues, live.schedules, live.branches     stores:
       store.get(key)   store.all()   store.size   store.loaded   store.ofApp(app): sorted by name
       store.subscribe(({ changed, gone }) => {})  -> unsubscribe; sets of keys
       store.put(row)   store.drop(key)            applies the result of a write at once
       store.key(row)   the name; of a queue or a schedule "app/name"; of a branch the id
       secrets are masked and schedules have no arguments, so that the branch can compress the lists;
       request the record itself before you edit or copy it
       a queue that its application declares itself is in no list: its row has is_own,
       and gets its other fields when a screen requests them
       the row of a branch also has heard_at: its last contact, by this machine's clock
       the row of a schedule has its runs only once live.askForRuns(keys) has loaded them, at runs_at;
       loading thousands would take seconds, so askForRuns takes only the first keys and returns how many
   live.vitals, live.status                                  values:
       value.get()   value.subscribe((value) => {})  -> unsubscribe
       status: "connecting" | "live" | "polling" (no stream) | "lost"
   live.workers, live.groups      values; null until a screen follows them (workers/follow.js)
   live.events                                               the latest events, newest first:
       events.all()   events.subscribe((fresh) => {})  -> unsubscribe; fresh: newest first
   live.usage(name)      the vitals of an instance, or undefined
   live.queueUsage(app, name)   the vitals of a queue, or undefined
   live.isPaused({ app, name })   whether a queue is paused
   live.ready            a promise: the first lists have loaded or failed
   live.failures         the load errors, by store ("instances": Problem)
   live.reload()         loads the lists again

   Subscribers are called at most once an animation frame. */

import { api } from "./api.js";
import { debounce } from "./dom.js";
import { applicationOf } from "./format.js";
import { session } from "./session.js";
import { SharedStream } from "./shared-stream.js";
import { Events, Store, notifySoon, Value } from "./stores.js";

const POLL_MS = 5_000;
const RETRY_STREAM_MS = 15_000;
const RELOAD_MS_MIN = 2_000;
/** Lists wait this long for the stream. Lists that are loaded before it opens must be loaded again. */
const OPENING_MS_MAX = 3_000;
/** Schedules that change within this time are fetched together. */
const GATHER_MS = 200;
/** A record from another branch may arrive this long after its event. */
const SPREAD_MS = 2_000;
/** This many schedule names fit into a URL. */
const SCHEDULES_ASKED_MAX = 50;
/** A tick arrives every five seconds, so a stream that is silent for this long is dead. */
const SILENT_MS_MAX = 20_000;
const LISTEN_AGAIN_MS = 5_000;
/** A hidden tab stops listening after this time, and catches up when it is shown. */
const UNSEEN_MS_MAX = 60_000;

/** Stores the time of the last contact, because its age would become stale. */
const heardAt = (/** @type {Schema.BranchReply} */ row) => ({ ...row, heard_at: Date.now() / 1000 - row.heard_s });

class Live {
  /** @type {Store<Schema.InstanceReply>} */
  instances = new Store((row) => row.name);
  /** @type {Store<Schema.AppReply>} */
  apps = new Store((row) => row.name);
  /** @type {Store<QueueRow>} */
  queues = new Store((row) => `${row.app}/${row.name}`);
  /** @type {Store<ScheduleRow>} */
  schedules = new Store((row) => `${row.app}/${row.name}`);
  /** @type {Store<BranchRow>} */
  branches = new Store((row) => row.id);
  /** @type {Value<Schema.ClusterVitalsReply>} */
  vitals = new Value(null);
  /** @type {Value<Schema.RunningWorkerReply[]>} */
  workers = new Value(null);
  /** @type {Value<Schema.WorkerGroupReply[]>} */
  groups = new Value(null);
  status = new Value("connecting");
  events = new Events();
  failures = {};

  #source = null;
  #state = "waiting";
  #poll = 0;
  #retry = 0;
  #reloading = null;
  #reloadedAt = 0;
  #loadingVitals = null;
  #again = 0;
  #unseen = 0;
  #watch = 0;
  /** @type {Map<string, Schema.QueueVitalsReply>} */
  #queueUsage = new Map();
  #indexed = null;
  /** Figures of a queue still arrive for a while after its deletion. */
  #deletedQueues = new Set();
  #changedSchedules = new Set();
  #askForChanged = debounce(() => void this.#askForSchedules(), GATHER_MS);
  #off = null;

  constructor() {
    this.ready = new Promise((resolve) => {
      this.#isReady = resolve;
    });
    this.vitals.subscribe(() => this.#addOwnQueues());
    this.queues.subscribe(({ gone }) => gone.forEach((key) => this.#deletedQueues.add(key)));
  }

  #isReady;

  start() {
    this.#off = new AbortController();
    const { signal } = this.#off;
    this.#listen();
    this.#again = setTimeout(() => void this.reload(), OPENING_MS_MAX);
    this.#watch = setInterval(() => this.#notice(), LISTEN_AGAIN_MS);
    addEventListener("online", () => this.#listen(), { signal });
    document.addEventListener("visibilitychange", () => this.#seen(!document.hidden), { signal });
  }

  stop() {
    this.#off?.abort();
    this.#pause();
    clearTimeout(this.#again);
    clearTimeout(this.#unseen);
    clearInterval(this.#watch);
  }

  usage(name) {
    return this.vitals.get()?.instances?.[name];
  }

  queueUsage(app, name) {
    this.#index();
    return this.#queueUsage.get(`${app}/${name}`);
  }

  isPaused(/** @type {Named} */ { app, name }) {
    return Boolean(this.apps.get(app)?.paused_queues?.includes(name));
  }

  runningWorkers(app = "") {
    return (this.workers.get() ?? []).filter((row) => row.state !== "gone" && (!app || row.app === app));
  }

  /** Returns whether an app, or any app, may have instances. The others have only watched workers. */
  supervises(app = "") {
    if (!app) return !session.watches || this.apps.all().some((row) => this.supervises(row.name));
    if (this.instances.all().some((row) => row.app === app)) return true;
    if (applicationOf(this.apps.get(app))) return app !== session.watches;
    return !session.watches && !this.runningWorkers(app).some((row) => row.abilities.includes("commands"));
  }

  async askForRuns(keys) {
    const asked = keys.slice(0, SCHEDULES_ASKED_MAX);
    if (!asked.length) return 0;
    const rows = await api.get("/cluster/schedules/", { query: { names: asked.join(), masked: 1 } });
    const known = new Set(rows.map(this.schedules.key));
    for (const row of rows) this.schedules.put({ ...row, runs_at: Date.now() / 1000 });
    for (const key of asked) if (!known.has(key)) this.schedules.drop(key);
    return asked.length;
  }

  async reload() {
    this.#reloading ??= this.#load().finally(() => {
      this.#reloading = null;
      this.#reloadedAt = Date.now();
      this.#isReady();
    });
    return this.#reloading;
  }

  /** @type {<P extends Path<"get">>(name: string, path: P, take: (reply: Reply<"get", P>) => void) => Promise<void>} */
  async #list(name, path, take) {
    this[name].expect?.();
    const before = this.failures[name];
    try {
      take(await api.get(path));
      delete this.failures[name];
    } catch (error) {
      this.failures[name] = error;
    }
    if (before !== this.failures[name]) notifySoon(this[name]);
  }

  /** The reply is compressed, and a frame of the stream is not. On a slow network, requests do not pile up. */
  #loadVitals() {
    this.#loadingVitals ??= this.#list("vitals", "/cluster/vitals/", (vitals) => this.vitals.set(vitals)).finally(
      () => {
        this.#loadingVitals = null;
      },
    );
    return this.#loadingVitals;
  }

  async #load() {
    const list = this.#list.bind(this);
    await Promise.all([
      list("branches", "/branches/?details=1", (rows) => this.branches.replace(rows.map(heardAt))),
      list("apps", "/?details=1&masked=1", (rows) => this.apps.replace(rows)),
      list("instances", "/instances/?details=1&masked=1", (rows) => this.instances.replace(rows)),
      list("queues", "/queues/?details=1", (rows) => this.queues.replace([...rows, ...this.#ownQueuesBut(rows)])),
      list("schedules", "/cluster/schedules/?runs=0&masked=1", (rows) =>
        this.schedules.replace(rows.map((row) => this.#withRuns(row))),
      ),
      this.#loadVitals(),
      list("events", "/events/?follow=0&limit=20", (events) => this.events.add(events)),
    ]);
    this.#addOwnQueues();
  }

  #ownQueuesBut(/** @type {Schema.ListedQueueReply[]} */ declared) {
    const keys = new Set(declared.map(this.queues.key));
    return this.queues.all().filter((row) => row.is_own && !keys.has(this.queues.key(row)));
  }

  #addOwnQueues() {
    this.#index();
    if (!this.queues.loaded) return;
    for (const [key, { app, name }] of this.#queueUsage) {
      if (this.apps.get(app) && !this.queues.get(key) && !this.#deletedQueues.has(key))
        this.queues.put({ app, name, is_own: true });
    }
  }

  #listen() {
    this.#source?.close();
    clearTimeout(this.#retry);
    /** @type {Listeners} */
    const listeners = {
      message: (event) => {
        this.events.add([event]);
        if (event.kind.startsWith("schedule.")) this.#scheduleChanged(event);
      },
      instance: (row) => this.instances.put(row),
      "instance-gone": ({ name }) => this.instances.drop(name),
      app: (row) => this.apps.put(row),
      "app-gone": ({ name }) => {
        this.apps.drop(name);
        for (const store of [this.queues, this.schedules])
          for (const row of store.ofApp(name)) store.drop(store.key(/** @type {any} */ (row)));
      },
      branch: (row) => this.branches.put(heardAt(row)),
      "branch-gone": ({ name }) => this.branches.drop(name),
      queue: (row) => this.queues.put(row),
      "queue-gone": ({ app, name }) => this.queues.drop(`${app}/${name}`),
      tick: () => void this.#loadVitals(),
      dropped: () => this.#reloadSoon(),
    };
    this.#state = "waiting";
    this.#source = new SharedStream("/events/?rows=1&masked=1&vitals=0", listeners, (state) => this.#changed(state));
  }

  #changed(state) {
    this.#state = state;
    if (state === "open") this.#begun();
    else if (state === "waiting") this.status.set("connecting");
    else if (state === "refused") this.#refused();
    else {
      this.status.set("lost");
      void this.#ask(this.#source);
    }
  }

  #begun() {
    this.status.set("live");
    clearInterval(this.#poll);
    clearTimeout(this.#retry);
    this.#poll = 0;
    // Changes were missed while the stream was closed.
    this.#reloadSoon();
  }

  /** The branch refuses the stream: the session has ended, or it has too many listeners. */
  #refused() {
    this.#poll ||= setInterval(() => void this.#look(), POLL_MS);
    this.#retry = setTimeout(() => this.#listen(), RETRY_STREAM_MS);
    void this.#look();
  }

  /** A stream can end though its branch answers: a token was revoked, or a proxy closed it. */
  async #ask(source) {
    try {
      await api.get("/admin/session/");
      if (this.#source === source && this.#state === "broken") this.status.set("connecting");
    } catch {
      // api.js asks for a login if that is the cause. Otherwise the status stays "lost".
    }
  }

  /** Silence is the only sign of a hung branch or a lost network. */
  #notice() {
    if (document.hidden || !this.#source || this.#state === "refused") return;
    if (Date.now() - this.#source.heardAt < SILENT_MS_MAX) return;
    this.status.set("lost");
    this.#listen();
  }

  async #look() {
    try {
      await api.get("/admin/session/");
      // The stream may have opened meanwhile, and then sets the status.
      if (!this.#poll) return;
      this.status.set("polling");
      await this.reload();
    } catch (error) {
      if (this.#poll && error.status !== 401) this.status.set("lost");
    }
  }

  #seen(isSeen) {
    clearTimeout(this.#unseen);
    if (!isSeen) this.#unseen = setTimeout(() => this.#pause(), UNSEEN_MS_MAX);
    else if (!this.#source) this.#listen();
  }

  #pause() {
    this.#source?.close();
    this.#source = null;
    clearInterval(this.#poll);
    clearTimeout(this.#retry);
    this.#poll = 0;
  }

  #reloadSoon() {
    clearTimeout(this.#again);
    const wait = Math.max(0, this.#reloadedAt + RELOAD_MS_MIN - Date.now());
    this.#again = setTimeout(async () => {
      // A load in progress may return stale lists.
      await this.#reloading;
      void this.reload();
    }, wait);
  }

  /** Keeps the loaded runs of a schedule that has not changed. */
  #withRuns(/** @type {Schema.ScheduleReply} */ row) {
    const before = this.schedules.get(this.schedules.key(row));
    const withoutRuns = { ...before, next_runs: [], last_runs: [], trouble: "", runs_at: undefined };
    const isSame = before && JSON.stringify(withoutRuns) === JSON.stringify(row);
    return isSame ? before : row;
  }

  #scheduleChanged(/** @type {Schema.EventReply} */ { app, data }) {
    const ask = () => {
      for (const name of data.schedules ?? [data.schedule]) this.#changedSchedules.add(`${app}/${name}`);
      this.#askForChanged();
    };
    ask();
    setTimeout(ask, SPREAD_MS);
  }

  async #askForSchedules() {
    const keys = [...this.#changedSchedules];
    this.#changedSchedules.clear();
    try {
      while (keys.length) keys.splice(0, await this.askForRuns(keys));
    } catch {
      this.#reloadSoon();
    }
  }

  #index() {
    const queues = this.vitals.get()?.queues ?? [];
    if (this.#indexed === queues) return;
    this.#queueUsage = new Map(queues.map((row) => [`${row.app}/${row.name}`, row]));
    this.#indexed = queues;
  }
}

export const live = new Live();
