/* An event stream that all tabs of a browser share. Browsers allow six connections to a host.

   const stream = new SharedStream("/events/", { message(data) {}, tick(data) {} }, changed);
   stream.close()

   changed(state) gets "open" when frames may have been missed and come again, "waiting" while the
   stream passes to another tab, "broken" while the browser reconnects, and "refused" when the branch
   answers with an error. A refused stream is not tried again.

   One tab has the connection and passes each frame on to the others:
   - A new stream connects at once, so no tab waits for an election.
   - A tab closes its connection when it gets a frame from a newer connection.
   - When the connection ends, the other tabs connect. The newest connection remains.
   - A tab that comes to the front connects if no frame came lately: the other tab may be frozen. */

import { parseReply, PREFIX } from "./api.js";

/** A branch sends a tick every five seconds. */
const QUIET_MS_MAX = 6_000;
/** Hidden tabs wait up to this long, so that a visible tab gets the connection. */
const HIDDEN_WAIT_MS = 1_000;

/** @typedef {{ type?: string, data?: string, connectedAt?: number }} Relayed */

export class SharedStream {
  #url;
  #listeners;
  #changed;
  #tabs;
  #off = new AbortController();
  #source = null;
  #connectedAt = 0;
  #hasFailed = false;
  #isOpen = false;
  #timer = 0;
  heardAt = Date.now();

  /**
   * @param {string} url
   * @param {Listeners} listeners
   * @param {(state: string) => void} [changed]
   */
  constructor(url, listeners, changed = () => {}) {
    this.#url = PREFIX + url;
    this.#listeners = listeners;
    this.#changed = changed;
    this.#tabs = new BroadcastChannel(`cyme-stream ${this.#url}`);
    this.#tabs.onmessage = (/** @type {MessageEvent<Relayed>} */ { data }) =>
      data.type ? this.#relayed(data) : this.#vacated();
    const { signal } = this.#off;
    addEventListener("pagehide", () => this.#leave(), { signal });
    addEventListener("pageshow", (event) => event.persisted && this.#connect(), { signal });
    document.addEventListener("visibilitychange", () => this.#checkQuiet(), { signal });
    this.#connect();
  }

  close() {
    if (this.#off.signal.aborted) return;
    this.#leave();
    this.#off.abort();
    this.#tabs.close();
  }

  #connect() {
    this.#disconnect();
    const source = new EventSource(this.#url);
    this.#source = source;
    this.#connectedAt = Date.now() + Math.random();
    for (const type of ["hello", ...Object.keys(this.#listeners)]) {
      source.addEventListener(type, ({ data }) => {
        this.#hasFailed = false;
        if (type === "hello") this.#isOpen = false;
        this.#tabs.postMessage({ type, data, connectedAt: this.#connectedAt });
        this.#take(type, data);
      });
    }
    source.onerror = () => {
      this.#hasFailed = true;
      this.#isOpen = false;
      this.#tabs.postMessage({});
      this.#changed(source.readyState === EventSource.CLOSED ? "refused" : "broken");
    };
  }

  #disconnect() {
    clearTimeout(this.#timer);
    this.#source?.close();
    this.#source = null;
    this.#hasFailed = false;
  }

  #leave() {
    if (this.#source) this.#tabs.postMessage({});
    this.#disconnect();
  }

  #relayed(/** @type {Relayed} */ { type, data, connectedAt }) {
    if (!this.#source || this.#hasFailed || connectedAt > this.#connectedAt) this.#disconnect();
    if (this.#source?.readyState !== EventSource.OPEN) this.#take(type, data);
  }

  #take(type, data) {
    this.heardAt = Date.now();
    if (!this.#isOpen) this.#changed("open");
    this.#isOpen = true;
    this.#listeners[type]?.(parseReply(data));
  }

  /** Another tab has lost its connection, or was closed. */
  #vacated() {
    if (this.#source) return;
    this.#isOpen = false;
    this.#changed("waiting");
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.#connect(), document.hidden ? (HIDDEN_WAIT_MS * (1 + Math.random())) / 2 : 0);
  }

  #checkQuiet() {
    if (!document.hidden && !this.#source && Date.now() - this.heardAt > QUIET_MS_MAX) this.#connect();
  }
}
