/* Keeps live.workers and live.groups up to date until a screen is left.

   followWorkers(context, changed, { polls, withGroups })     changed() follows each reply and each error

   Each request makes the branch ask its workers. So only a screen that shows what they run polls. The others ask again
   when the stream suggests that workers came or went. */

import { notifySoon } from "../stores.js";

const WATCHING_PAUSE_MS = 5_000;
const PAUSE_MS = 15_000;
/** A worker can come or go without a sign in the stream. */
const KEPT_MS = 60_000;
const CHECK_MS = 500;

/** Screens share the replies, so a change of the screen need not ask again. */
let askedAt = 0;
let askedSigns = "";

export function followWorkers(/** @type {Context} */ context, changed, { polls = false, withGroups = false } = {}) {
  const { api, live, session, signal } = context;
  const pauseMs = session.watches ? WATCHING_PAUSE_MS : PAUSE_MS;
  /** The groups that had workers when the groups were last asked for; null if they are due. */
  let askedGroups = null;
  let groupsDueAt = 0;

  const isDue = () => {
    const ageMs = Date.now() - askedAt;
    return ageMs >= KEPT_MS || (ageMs >= pauseMs && (polls || signs(live) !== askedSigns));
  };
  const askWorkers = async () => {
    askedAt = Date.now();
    askedSigns = signs(live);
    try {
      live.workers.set(await api.get("/cluster/workers/"));
      delete live.failures.workers;
    } catch (error) {
      live.failures.workers = error; // the screens keep the last list
      notifySoon(live.workers);
    }
    askedAt = Date.now();
  };
  const askGroups = async (/** @type {unknown} */ workersAsked) => {
    const groups = await api.get("/cluster/groups/", { signal }).catch(() => null);
    await workersAsked;
    // The branch records the end of a group's last worker a moment after the list has lost it.
    groupsDueAt = askedGroups === groupNames(live) ? Date.now() + KEPT_MS : 0;
    askedGroups = groups ? groupNames(live) : null;
    if (groups) live.groups.set(groups);
  };
  const look = async (/** @type {boolean} */ isFirst) => {
    if (signal.aborted) return;
    if (!document.hidden) {
      const workersAsked = ((isFirst && polls) || isDue()) && askWorkers();
      if (!isFirst) await workersAsked;
      const areGroupsOld = askedGroups !== groupNames(live) || Date.now() >= groupsDueAt;
      const areGroupsDue = withGroups && (isFirst || workersAsked) && areGroupsOld;
      await Promise.all([workersAsked, areGroupsDue && askGroups(workersAsked)]);
    }
    setTimeout(() => look(isFirst && document.hidden), CHECK_MS);
  };

  const ends = [
    live.workers.subscribe(changed),
    live.groups.subscribe(changed),
    live.events.subscribe((fresh) => {
      if (fresh.some(({ kind }) => kind.startsWith("group."))) askedGroups = null;
    }),
  ];
  signal.addEventListener("abort", () => ends.forEach((end) => end()));
  void live.ready.then(() => look(true));
}

/** Returns a text that changes when workers may have come or gone. */
function signs(/** @type {Live} */ live) {
  return JSON.stringify([
    live.instances.all().map((row) => [row.name, row.state, row.queues]),
    live.vitals.get()?.queues.map((row) => [row.name, row.consumers]),
  ]);
}

function groupNames(/** @type {Live} */ live) {
  const names = live.runningWorkers().map((worker) => `${worker.app}/${worker.group}`);
  return JSON.stringify([...new Set(names)].sort());
}
