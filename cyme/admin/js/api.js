/* Sends requests to the branch.

   await api.get("/instances/", { query: { details: 1 } })   the JSON of the reply
   await api.put(api.path("foo", "instances", name), { body: { is_enabled: true } })
   await api.post(path, { query })    await api.delete(path)
   await api.request("PUT", path, { query, body, headers, ifMatch, signal, timeoutMs })
                                      -> { status, headers, data, tag }
   api.url(path, query)               the path with its query
   api.path("foo", "queues", name)    "/foo/queues/name/", each segment quoted
   parseJson(text)                    like JSON.parse, but JSON.stringify writes each number back as it was
   parseReply(text)                   does that only in users' values: the fields args, kwargs, result and options
   An error is a Problem: { status, title, detail, errors: [{ parameter, detail }], state };
   status 0 means that the branch did not answer. Its message is meant for users.
   api.onLoggedOut = () => {}         called when the branch wants a login (401)
   api.onPartial = (branches) => {}   called when a reply lacks branches that were too slow */

/** The path under which a reverse proxy serves the branch; empty without one. */
export const PREFIX = new URL(import.meta.url).pathname.replace(/\/admin\/static\/.*/, "");

const TIMEOUT_MS = 30_000;
export const CONDITION_FAILED = 412;
const CHANGED = {
  title: "Nothing was saved",
  detail: "Another user has changed or deleted this since you opened it. Open it again to see that change.",
};

const VALUE_FIELDS = ["args", "kwargs", "result", "options"];
/** Most replies have no value with a number, and a reviver makes parsing several times as slow. */
const MAY_HAVE_VALUE = new RegExp(`"(${VALUE_FIELDS.join("|")})":\\s*[-\\d[{]`);
/** Both are missing before Firefox 135 and Safari 18.4. */
const { rawJSON, isRawJSON = () => false } = /** @type {any} */ (JSON);

export const keepsNumbers = Boolean(rawJSON);
export const isMap = (value) =>
  value !== null && typeof value === "object" && !Array.isArray(value) && !isRawJSON(value);

/** A number that JavaScript would write differently, such as 10.0 or an id of 64 bits, becomes raw JSON. */
export function parseJson(/** @type {string} */ text) {
  const exact = (_name, value, /** @type {{ source?: string }} */ { source } = {}) =>
    keepsNumbers && typeof value === "number" && source !== String(value) ? rawJSON(source) : value;
  return JSON.parse(text, exact);
}

export function parseReply(/** @type {string} */ text) {
  return MAY_HAVE_VALUE.test(text) ? withPlainFigures(parseJson(text)) : JSON.parse(text);
}

/** The page calculates with Cyme's own figures, so they become ordinary numbers again. */
function withPlainFigures(data) {
  if (isRawJSON(data)) return Number(data.rawJSON);
  if (data === null || typeof data !== "object") return data;
  for (const name of Object.keys(data)) {
    if (!VALUE_FIELDS.includes(name)) data[name] = withPlainFigures(data[name]);
  }
  return data;
}

/** The page's words for each remedy that the branch suggests in the words of the API. */
const REMEDIES = {
  list: (/** @type {Schema.Remedy} */ { name }) => `See the list of ${name}`,
  "list-running": () => "The list of tasks shows the running tasks",
  "list-task-names": (/** @type {Schema.Remedy} */ { app }) => `'cyme describe app ${app}' lists the registered tasks`,
  "create-limit": () => "You can create it on the screen of its app",
  "create-app": () => "You can create it under Apps",
  "declare-queue": () => "you can declare it under Queues",
  "create-schedule": () => "You can create it under Schedules",
};

function worded(text, /** @type {Schema.Remedy[]} */ remedies) {
  const known = remedies.filter((each) => each.text && Object.hasOwn(REMEDIES, each.action));
  const replaced = known.reduce((so, each) => so.replaceAll(each.text, () => REMEDIES[each.action](each)), text);
  return replaced.replace(". you can", ". You can");
}

export class Problem extends Error {
  constructor(
    /** @type {Partial<Schema.Problem>} */ { status = 0, title = "", detail = "", errors = [], remedies = [], ...rest },
  ) {
    super(worded(detail, remedies) || title);
    this.name = "Problem";
    this.status = status;
    this.title = title;
    this.detail = this.message;
    this.errors = errors.map((each) => ({ ...each, detail: worded(each.detail, remedies) }));
    this.rest = rest;
  }
}

class Api {
  constructor() {
    this.csrf = "";
    this.onLoggedOut = () => {};
    this.onPartial = (/** @type {string} */ _branches) => {};
  }

  /** @type {PathOf} */
  path(...segments) {
    return /** @type {any} */ (`/${segments.map((each) => `${encodeURIComponent(String(each))}/`).join("")}`);
  }

  url(path, query) {
    const pairs = new URLSearchParams();
    for (const [name, value] of Object.entries(query ?? {})) {
      if (value !== null && value !== undefined && value !== "") pairs.set(name, String(value));
    }
    const text = pairs.toString();
    return text ? `${path}?${text}` : path;
  }

  /** @type {Send<"get">} */
  async get(path, options) {
    return (await this.request("GET", /** @type {any} */ (path), options)).data;
  }

  /** @type {Send<"put">} */
  async put(path, options) {
    return (await this.request("PUT", /** @type {any} */ (path), options)).data;
  }

  /** @type {Send<"post">} */
  async post(path, options) {
    return (await this.request("POST", /** @type {any} */ (path), options)).data;
  }

  /** @type {Send<"delete">} */
  async delete(path, options) {
    return (await this.request("DELETE", /** @type {any} */ (path), options)).data;
  }

  /** @type {Exchange} */
  async request(method, path, options = {}) {
    const clock = new AbortController();
    const timer = setTimeout(() => clock.abort("timeout"), options.timeoutMs ?? TIMEOUT_MS);
    const signals = options.signal ? [options.signal, clock.signal] : [clock.signal];
    try {
      const response = await this.#send(method, path, options, AbortSignal.any(signals));
      const data = method === "HEAD" ? null : await read(response);
      return { status: response.status, headers: response.headers, data, tag: response.headers.get("ETag") };
    } catch (error) {
      if (clock.signal.aborted) {
        throw new Problem({
          title: "No answer",
          detail: "Cyme did not answer in time. The request may still take effect; check before trying again.",
        });
      }
      throw error;
    } finally {
      clearTimeout(timer);
    }
  }

  async #send(method, path, options, signal) {
    const { query, body, headers = {}, ifMatch } = options;
    const sent = { "X-CSRF-Token": this.csrf, ...headers };
    if (!("Accept" in sent)) sent.Accept = "application/json, application/problem+json";
    if (ifMatch) sent["If-Match"] = ifMatch;
    let content = body;
    if (body !== undefined && typeof body !== "string") {
      content = JSON.stringify(body);
      sent["Content-Type"] ??= "application/json";
    }
    let response;
    try {
      response = await fetch(PREFIX + this.url(path, query), {
        method,
        body: content,
        headers: sent,
        signal,
        credentials: "same-origin",
        cache: "no-store",
      });
    } catch (error) {
      if (error.name === "AbortError" || signal?.aborted) throw error;
      throw new Problem({
        title: "Cyme cannot be reached",
        detail: "It does not answer, and may be restarting. The page reconnects automatically.",
      });
    }
    const missing = response.headers.get("Cyme-Missing-Branches");
    if (missing) this.onPartial(missing);
    if (response.ok) return response;
    const problem = await problemOf(response);
    if (response.status === 401) this.onLoggedOut();
    throw problem;
  }
}

async function read(/** @type {Response} */ response) {
  if (response.status === 204) return null;
  const type = response.headers.get("Content-Type") ?? "";
  const text = await response.text();
  return type.includes("json") ? parseReply(text) : text;
}

/** The title of the API's problem only restates its status, so the page leaves it out. */
async function problemOf(/** @type {Response} */ response) {
  const { status } = response;
  if (status === CONDITION_FAILED) return new Problem({ ...CHANGED, status });
  try {
    return new Problem({ ...(await response.json()), title: "", status });
  } catch {
    return new Problem({ status, detail: "The server gave no reason. A proxy before Cyme may have answered." });
  }
}

export const api = new Api();
