/* The actions on instances, and the reasons why an action is refused.

   ACTIONS.restart.refusal(row)        why the instance does not allow it, or ""
   await ACTIONS.restart.run(api, row, options)
   await ACTIONS.restart.finish(api, row, signal)   waits for the effect; such actions run one at a time
   roleRefusal(session)              why the role may change nothing, or ""
   guarded(session, title)           the options of a button that changes something */

const MOVE_TIMEOUT_MS = 75_000;
import { toast } from "../toast.js";

/** A worker has this long to run again, as in `cyme restart`. */
const RESTART_MS_MAX = 120_000;
const LOOK_MS = 500;

/** Why a session may change nothing; empty if it may. */
export function roleRefusal(/** @type {Context["session"]} */ session) {
  if (session.readOnly) return `This page is read-only. ${session.readOnly}`;
  return session.may("operator") ? "" : "Your token is read-only. Log in with an operator's token to make changes.";
}

/** A session that may change nothing gets a disabled button, whose title is the reason. */
export function guarded(session, title = "") {
  const refusal = roleRefusal(session);
  return { disabled: Boolean(refusal), title: refusal || title };
}

/** With If-Match, an instance that another user has deleted is not created again. */
const put = (/** @type {Schema.InstanceReply} */ row, body) => (/** @type {Api} */ api) =>
  api.put(pathOf(api, row), { body, ifMatch: "*" });

/** @type {<const S extends string[]>(api: Api, row: Named, ...more: S) => `/{}/instances/{}/${Joined<S>}`} */
function pathOf(api, row, ...more) {
  return /** @type {any} */ (api.path(row.app, "instances", row.name, ...more));
}

/** Waits until an instance runs with another worker than `before` shows; throws if it does not come back. */
async function runsAnew(/** @type {Api} */ api, /** @type {Schema.InstanceReply} */ before, signal) {
  const deadline = Date.now() + RESTART_MS_MAX;
  while (!signal.aborted) {
    await new Promise((resolve) => setTimeout(resolve, LOOK_MS));
    const row = await api.get(pathOf(api, before));
    if (row.state === "running" && row.pids[0] !== before.pids[0]) return;
    const hasFailed = ["backoff", "disabled"].includes(row.state) && row.since !== before.since;
    if (hasFailed || Date.now() > deadline) throw new Error(`did not come back: it is ${row.state} (${row.reason})`);
  }
}

/**
 * @typedef {object} Action
 * @property {string} title
 * @property {string} icon
 * @property {string} doing
 * @property {string} done
 * @property {(row: Schema.InstanceReply) => string} refusal
 * @property {(api: Api, row: Schema.InstanceReply, options: object) => Promise<any>} run
 * @property {typeof runsAnew} [finish]
 */

/** @type {Record<string, Action>} */
export const ACTIONS = {
  start: {
    title: "Start",
    icon: "play",
    doing: "Starting",
    done: "asked to start",
    refusal: (row) => (row.is_enabled && row.state !== "disabled" ? "The instance is already started." : ""),
    // A restart gives a disabled instance a new restart budget.
    run: (api, row) => (row.is_enabled ? api.post(pathOf(api, row, "restart")) : put(row, { is_enabled: true })(api)),
  },
  stop: {
    title: "Stop",
    icon: "stop",
    doing: "Stopping",
    done: "asked to stop",
    refusal: (row) => (row.is_enabled ? "" : "The instance is already stopped."),
    run: (api, row) => put(row, { is_enabled: false })(api),
  },
  restart: {
    title: "Restart",
    icon: "restart",
    doing: "Restarting",
    done: "asked to restart",
    refusal: (row) => (row.is_enabled ? "" : "The instance is stopped. Start it instead."),
    run: async (api, row) => {
      const { note } = await api.post(pathOf(api, row, "restart"));
      if (note) toast(`${row.name}: ${note}`);
    },
    finish: runsAnew,
  },
  move: {
    title: "Move",
    icon: "move",
    doing: "Moving",
    done: "moved",
    refusal: () => "",
    run: (api, row, /** @type {{ branch?: string }} */ { branch = undefined } = {}) =>
      api.post(pathOf(api, row, "move"), { query: { branch }, timeoutMs: MOVE_TIMEOUT_MS }),
  },
  remove: {
    title: "Delete",
    icon: "trash",
    doing: "Deleting",
    done: "deleted",
    refusal: () => "",
    run: (api, row) => api.delete(pathOf(api, row)),
  },
};
