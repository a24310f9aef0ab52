/* What the cluster is like at this moment: one event stream, and stores of rows that it keeps fresh.

   live.instances, live.apps, live.queues, live.schedules, live.branches     stores:
       store.get(key)   store.all()   store.size   store.loaded   store.ofApp(app): sorted by name
       store.subscribe(({ changed, gone }) => {})  -> unsubscribe; sets of keys
       store.put(row)   store.drop(key)            what a write of this page returned, at once
       store.key(row)   the name; of a queue or a schedule "app/name"; of a branch the id
       a queue that its application declares itself stands in no list: its row has is_own, and what
       else there is to say of it when somebody has asked for it
       the row of a branch has a member more, heard_at: when it was heard last, by this machine's clock
       the row of a schedule has its runs only once live.askForRuns(keys) has asked for them, at
       runs_at: to look up those of thousands takes seconds. It takes the first of the keys, and
       returns how many
   live.vitals, live.status                                  values:
       value.get()   value.subscribe((value) => {})  -> unsubscribe
       status: "connecting" | "live" | "polling" (no stream: looked at now and then) | "lost"
   live.events                                               the latest events, newest first:
       events.all()   events.subscribe((fresh) => {})  -> unsubscribe; fresh: newest first
   live.usage(name)      the vitals of an instance, or undefined
   live.queueUsage(app, name)   the vitals of a queue, or undefined
   live.ready            a promise: the first lists are there, or have failed
   live.failures         what could not be loaded, by store ("instances": Problem)
   live.reload()         loads the lists again

   Subscribers are called at most once an animation frame, whatever the stream brings. */

import { api } from "./api.js";
import { debounce } from "./dom.js";

const EVENTS_MAX = 500;
const POLL_MS = 5_000;
const RETRY_STREAM_MS = 15_000;
const RELOAD_MS_MIN = 2_000;
/** Lists wait for so long until the stream is there. */
const OPENING_MS_MAX = 500;
/** All that changes at a time is asked for in one request. */
const GATHER_MS = 200;
/** A record from another branch may come so much later than word of it. */
const SPREAD_MS = 2_000;
/** The names of so many schedules fit into an address. */
const SCHEDULES_ASKED_MAX = 50;
/** Figures come every five seconds: a stream that brings nothing for so long is dead, open or not. */
const SILENT_MS_MAX = 20_000;
const LISTEN_AGAIN_MS = 5_000;
/** A page that nobody sees hears nothing after so long: browsers open few connections to one host. */
const UNSEEN_MS_MAX = 60_000;

const due = new Set();
let isScheduled = false;

/** Has something told to its subscribers with the next frame; hidden pages have no frames. */
function tellSoon(part) {
  due.add(part);
  if (isScheduled) return;
  isScheduled = true;
  const flush = () => {
    if (!isScheduled) return;
    isScheduled = false;
    const parts = [...due];
    due.clear();
    for (const each of parts) each.tell();
  };
  if (document.hidden) setTimeout(flush, 250);
  else {
    requestAnimationFrame(flush);
    setTimeout(flush, 1000);
  }
}

class Told {
  #subscribers = new Set();

  subscribe(subscriber) {
    this.#subscribers.add(subscriber);
    return () => this.#subscribers.delete(subscriber);
  }

  call(...given) {
    for (const subscriber of [...this.#subscribers]) {
      try {
        subscriber(...given);
      } catch (error) {
        console.error("A part of the page did not take news in", error);
      }
    }
  }
}

class Store extends Told {
  #rows = new Map();
  #changed = new Set();
  #gone = new Set();
  /** What changed while a list is on its way; null while none is. */
  #newer = null;

  constructor(keyOf) {
    super();
    this.key = keyOf;
    this.loaded = false;
  }

  get size() {
    return this.#rows.size;
  }

  get(key) {
    return this.#rows.get(key);
  }

  all() {
    return [...this.#rows.values()];
  }

  ofApp(app) {
    return this.all()
      .filter((row) => row.app === app)
      .sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  put(row) {
    const key = this.key(row);
    this.#newer?.add(key);
    this.#rows.set(key, row);
    this.#changed.add(key);
    this.#gone.delete(key);
    tellSoon(this);
  }

  drop(key) {
    this.#newer?.add(key);
    if (!this.#rows.delete(key)) return;
    this.#changed.delete(key);
    this.#gone.add(key);
    tellSoon(this);
  }

  /** A list is asked for: what is told before it comes is newer than what stands in it. */
  expect() {
    this.#newer = new Set();
  }

  /** Takes a whole list; rows that are not in it are gone. */
  replace(rows) {
    const newer = this.#newer ?? new Set();
    this.#newer = null;
    const kept = new Set(newer);
    for (const row of rows) {
      const key = this.key(row);
      if (newer.has(key)) continue;
      kept.add(key);
      const before = this.#rows.get(key);
      if (before && JSON.stringify(before) === JSON.stringify(row)) continue;
      this.put(row);
    }
    for (const key of [...this.#rows.keys()]) if (!kept.has(key)) this.drop(key);
    if (!this.loaded) {
      this.loaded = true;
      tellSoon(this);
    }
  }

  tell() {
    const news = { changed: this.#changed, gone: this.#gone };
    this.#changed = new Set();
    this.#gone = new Set();
    this.call(news);
  }
}

class Value extends Told {
  #value;

  constructor(value) {
    super();
    this.#value = value;
  }

  get() {
    return this.#value;
  }

  set(value) {
    if (value === this.#value) return;
    this.#value = value;
    tellSoon(this);
  }

  tell() {
    this.call(this.#value);
  }
}

class Events extends Told {
  #events = [];
  #ids = new Set();
  #fresh = [];

  all() {
    return this.#events;
  }

  /** Takes events, the oldest first; those that are known already are left out. */
  add(events) {
    const fresh = events.filter((event) => !this.#ids.has(idOf(event)));
    if (!fresh.length) return;
    for (const event of fresh) this.#ids.add(idOf(event));
    this.#events = [...fresh.toReversed(), ...this.#events];
    for (const old of this.#events.splice(EVENTS_MAX)) this.#ids.delete(idOf(old));
    this.#fresh = [...fresh.toReversed(), ...this.#fresh].slice(0, EVENTS_MAX);
    tellSoon(this);
  }

  tell() {
    const fresh = this.#fresh;
    this.#fresh = [];
    if (fresh.length) this.call(fresh);
  }
}

/** How long ago grows while a row stands here; when does not. */
const heardAt = (row) => ({ ...row, heard_at: Date.now() / 1000 - row.heard_s });

const idOf = (event) => event.id ?? `${event.branch ?? ""}:${event.seq}:${event.at}`;

class Live {
  instances = new Store((row) => row.name);
  apps = new Store((row) => row.name);
  queues = new Store((row) => `${row.app}/${row.name}`);
  schedules = new Store((row) => `${row.app}/${row.name}`);
  branches = new Store((row) => row.id);
  vitals = new Value(null);
  status = new Value("connecting");
  events = new Events();
  failures = {};

  #source = null;
  #poll = 0;
  #retry = 0;
  #reloading = null;
  #reloadedAt = 0;
  #again = 0;
  #unseen = 0;
  #watch = 0;
  #heardAt = 0;
  #queueUsage = new Map();
  #indexed = null;
  /** There are figures of a queue for a while after it was deleted. */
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
    addEventListener("pagehide", () => this.#source?.close(), { signal });
    addEventListener("pageshow", (event) => event.persisted && this.#listen(), { signal });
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

  async askForRuns(keys) {
    const asked = keys.slice(0, SCHEDULES_ASKED_MAX);
    if (!asked.length) return 0;
    const rows = await api.get("/cluster/schedules/", { query: { names: asked.join() } });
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

  async #load() {
    const list = async (name, path, take) => {
      this[name].expect?.();
      const before = this.failures[name];
      try {
        take(await api.get(path));
        delete this.failures[name];
      } catch (error) {
        this.failures[name] = error;
      }
      if (before !== this.failures[name]) tellSoon(this[name]);
    };
    await Promise.all([
      list("branches", "/branches/?details=1", (rows) => this.branches.replace(rows.map(heardAt))),
      list("apps", "/?details=1", (rows) => this.apps.replace(rows)),
      list("instances", "/instances/?details=1", (rows) => this.instances.replace(rows)),
      list("queues", "/queues/?details=1", (rows) => this.queues.replace([...rows, ...this.#ownQueuesBut(rows)])),
      list("schedules", "/cluster/schedules/?runs=0", (rows) =>
        this.schedules.replace(rows.map((row) => this.#withRuns(row))),
      ),
      list("vitals", "/cluster/vitals/", (vitals) => this.vitals.set(vitals)),
      list("events", "/events/?follow=0&limit=100", (events) => this.events.add(events)),
    ]);
    this.#addOwnQueues();
  }

  #ownQueuesBut(declared) {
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
    const source = new EventSource("/events/?rows=1");
    this.#source = source;
    this.#heardAt = Date.now();
    const on = (type, take) =>
      source.addEventListener(type, (frame) => {
        if (this.#source !== source) return;
        this.#heardAt = Date.now();
        take(JSON.parse(frame.data));
      });
    on("hello", () => this.#begun());
    on("message", (event) => {
      this.events.add([event]);
      if (event.kind.startsWith("schedule.")) this.#scheduleChanged(event);
    });
    on("instance", (row) => this.instances.put(row));
    on("instance-gone", ({ name }) => this.instances.drop(name));
    on("app", (row) => this.apps.put(row));
    on("app-gone", ({ name }) => {
      this.apps.drop(name);
      for (const store of [this.queues, this.schedules])
        for (const row of store.ofApp(name)) store.drop(store.key(row));
    });
    on("branch", (row) => this.branches.put(heardAt(row)));
    on("branch-gone", ({ name }) => this.branches.drop(name));
    on("queue", (row) => this.queues.put(row));
    on("queue-gone", ({ app, name }) => this.queues.drop(`${app}/${name}`));
    on("vitals", (vitals) => this.vitals.set(vitals));
    on("dropped", () => this.#reloadSoon());
    source.onopen = () => this.#source === source && this.status.set("live");
    source.onerror = () => this.#source === source && this.#broken(source);
  }

  #begun() {
    this.status.set("live");
    clearInterval(this.#poll);
    this.#poll = 0;
    // What changed while nobody listened came in no frame.
    this.#reloadSoon();
  }

  #broken(source) {
    if (source.readyState !== EventSource.CLOSED) {
      this.status.set("lost");
      void this.#ask(source);
      return;
    }
    // The branch answers, and not with a stream: no login any more, or too many listen.
    this.#poll ||= setInterval(() => void this.#look(), POLL_MS);
    this.#retry = setTimeout(() => this.#listen(), RETRY_STREAM_MS);
    void this.#look();
  }

  /** A stream can end though its branch answers: a token was revoked, or a proxy closed it. */
  async #ask(source) {
    try {
      await api.get("/admin/session/");
      if (this.#source === source && source.readyState === EventSource.CONNECTING) this.status.set("connecting");
    } catch {
      // Who has to log in is asked to; otherwise it is as lost as it was.
    }
  }

  /** Nothing tells of a branch that hangs, or of a network that is gone, but that nothing comes. */
  #notice() {
    if (document.hidden || !this.#source || this.#source.readyState === EventSource.CLOSED) return;
    if (Date.now() - this.#heardAt < SILENT_MS_MAX) return;
    this.status.set("lost");
    this.#listen();
  }

  async #look() {
    try {
      await api.get("/admin/session/");
      // The stream may be there by now, and tells how it is.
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
      // Lists that are on their way may be older.
      await this.#reloading;
      void this.reload();
    }, wait);
  }

  /** Runs that were asked for already are those of a schedule that has not changed. */
  #withRuns(row) {
    const before = this.schedules.get(this.schedules.key(row));
    const isSame =
      before && JSON.stringify({ ...before, next_runs: [], last_runs: [], runs_at: undefined }) === JSON.stringify(row);
    return isSame ? before : row;
  }

  #scheduleChanged({ app, data }) {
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
