/* One log, read as it is written, and read on after the connection was lost.

   const stream = new LogStream({ api, app, instance, lines, since, take, told });
   stream.renew()     reads on by another connection: none tells that its network is gone
   stream.close()

   take(lines) gets whole lines; told(state, problem) gets "opening", "following", "retrying" or
   "failed". */

import { LineCutter } from "./log-lines.js";

const RETRY_MS = [1_000, 2_000, 5_000, 10_000];
const CATCH_UP_LINES = 1_000;
const CATCH_UP_MS = 700;

export class LogStream {
  #connection = null;
  #timer = 0;
  #tries = 0;
  #last = null;
  #given;

  constructor(given) {
    this.#given = given;
    given.told("opening");
    this.renew();
  }

  renew() {
    this.close();
    this.#connection = new AbortController();
    void this.#read(this.#connection.signal);
  }

  close() {
    this.#connection?.abort();
    clearTimeout(this.#timer);
  }

  async #read(signal) {
    const { api, app, instance, lines, since, told } = this.#given;
    const from = this.#last === null ? { lines, since } : { lines: CATCH_UP_LINES };
    try {
      const response = await api.open(api.path(app, "instances", instance, "log"), {
        query: { ...from, follow: 1 },
        headers: { Accept: "text/plain, application/problem+json" },
        signal,
      });
      told("following");
      await this.#take(response.body.getReader(), signal);
      this.#again(signal);
    } catch (error) {
      if (!signal.aborted && error.status >= 400 && error.status < 500) told("failed", error);
      else this.#again(signal, error);
    }
  }

  async #take(reader, signal) {
    const decoder = new TextDecoder();
    const cutter = new LineCutter();
    const sieve = new Overlap(this.#last, (lines) => !signal.aborted && this.#pass(lines));
    for (;;) {
      const { done, value } = await reader.read();
      if (done) break;
      this.#tries = 0;
      sieve.add(cutter.take(decoder.decode(value, { stream: true })));
    }
    sieve.add(cutter.end());
    sieve.end();
  }

  #pass(lines) {
    if (!lines.length) return;
    this.#last = lines.at(-1);
    this.#given.take(lines);
  }

  /** Reads on from where it was; what comes twice is left out. */
  #again(signal, problem) {
    if (signal.aborted) return;
    this.#given.told("retrying", problem);
    this.#timer = setTimeout(() => this.renew(), RETRY_MS[Math.min(this.#tries++, RETRY_MS.length - 1)]);
  }
}

/** Leaves out the lines up to one that is known, from what comes first. */
class Overlap {
  #held = [];
  #timer = 0;
  #pass;
  #known;

  constructor(known, pass) {
    this.#pass = pass;
    this.#known = known;
    if (known !== null) this.#timer = setTimeout(() => this.end(), CATCH_UP_MS);
  }

  add(lines) {
    if (this.#known === null) this.#pass(lines);
    else this.#held.push(...lines);
  }

  end() {
    if (this.#known === null) return;
    clearTimeout(this.#timer);
    const at = this.#held.lastIndexOf(this.#known);
    this.#known = null;
    this.#pass(this.#held.slice(at + 1));
    this.#held = [];
  }
}
