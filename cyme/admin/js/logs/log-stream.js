/* Follows one log by polling, so that a followed log takes none of the browser's six connections.

   const stream = new LogStream({ api, instance, lines, since, search, take, onState });
   stream.renew()     aborts the current request, which may hang after a network loss
   stream.close()

   search has the parameters of the branch's search, if there is one. take(lines, counts) gets whole lines, each
   of them once, and the counts of that search. onState(state, problem) gets "opening", "following", "retrying"
   or "failed". */

import { LineCutter } from "./log-lines.js";
import { pause } from "../widgets/waiting.js";

const POLL_MS = 700;
const RETRY_MS = [1_000, 2_000, 5_000, 10_000];
/** A tab that is further behind than this many chunks skips to the end of the log. */
const CATCH_UP_CHUNKS_MAX = 16;
const SKIPPED = "-- cyme: the page fell behind and skips to the last lines --";

export class LogStream {
  #reading = null;
  #cursor = null;
  #state = "";
  /**
   * @type {{ api: Api, instance: string, lines: string, since: string, search?: object, take: Function,
   *   onState: Function }}
   */
  #given;

  constructor(given) {
    this.#given = given;
    this.#report("opening");
    this.renew();
  }

  renew() {
    this.close();
    this.#reading = new AbortController();
    void this.#follow(this.#reading.signal);
  }

  close() {
    this.#reading?.abort();
  }

  async #follow(signal) {
    let failures = 0;
    while (!signal.aborted) {
      try {
        await this.#catchUp(signal);
        failures = 0;
        await pause(POLL_MS);
      } catch (error) {
        if (signal.aborted) return;
        const isFinal = error.status >= 400 && error.status < 500;
        this.#report(isFinal ? "failed" : "retrying", error);
        if (isFinal) return;
        await pause(RETRY_MS[Math.min(failures++, RETRY_MS.length - 1)]);
      }
    }
  }

  async #catchUp(signal) {
    const { api, instance, lines, since, search, take } = this.#given;
    for (let chunks = 0; chunks < CATCH_UP_CHUNKS_MAX; chunks += 1) {
      const query = this.#cursor ? { cursor: this.#cursor } : { lines, since };
      const chunk = await readChunk(api, instance, { ...query, ...search }, signal);
      signal.throwIfAborted();
      this.#cursor = chunk.cursor;
      this.#report("following");
      if (chunk.lines.length || chunk.counts?.lines) take(chunk.lines, chunk.counts);
      if (!chunk.hasMore) return;
    }
    if (search) return; // its counts must cover every line
    take([SKIPPED]);
    this.#cursor = null;
  }

  #report(state, problem) {
    if (state === this.#state && !problem) return;
    this.#state = state;
    this.#given.onState(state, problem);
  }
}

/** Returns the next lines of a log, and the cursor after them. */
export async function readChunk(/** @type {Api} */ api, instance, query, signal) {
  const chunk = await api.get(api.path("instances", instance, "log", "chunk"), { query, signal });
  const cutter = new LineCutter();
  const lines = [...cutter.take(chunk.text), ...cutter.end()];
  return { lines, cursor: chunk.cursor, hasMore: chunk.has_more, counts: chunk.counts };
}
