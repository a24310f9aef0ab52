/* The lines of one or several logs on the screen.

   Laws:
    - a paused view does not move until the user resumes it;
    - scrolling back pauses the view, so that lines do not move while the user reads;
    - lines are drawn once a frame, however many come. */

import { h } from "../dom.js";
import { LogBuffer, MARK } from "./log-lines.js";

const LINES_MAX = 10_000;
const NEAR_END_PX = 24;
const HUES = 4;

export class LogView {
  /**
   * Args: onState(state) is called when something changes that controls show: `{ paused, waiting,
   * kept, dropped }`.
   */
  constructor({ onState }) {
    this.onState = onState;
    this.shownLines = new LogBuffer(LINES_MAX);
    this.waiting = new LogBuffer(LINES_MAX);
    this.isPaused = false;
    this.hues = new Map();
    this.frame = 0;
    this.undrawn = [];
    this.list = h("ol", { class: "log-lines" });
    this.element = h(
      "div",
      {
        class: "log-view",
        role: "log",
        tabindex: "0",
        "aria-label": "Log lines",
        "aria-live": "off",
      },
      this.list,
    );
    this.element.addEventListener("scroll", () => this.#scrolled(), { passive: true });
    this.lastTop = 0;
    // Keep showing the end when a phone is rotated or the window shrinks.
    this.resized = new ResizeObserver(() => this.isPaused || this.#toEnd());
    this.resized.observe(this.element);
  }

  /** Names the sources, in the order in which they get their colours; one source gets none. */
  setSources(names) {
    this.hues = new Map(names.map((name, index) => [name, index % HUES]));
    this.showsSources = names.length > 1;
    this.element.classList.toggle("log-several", this.showsSources);
  }

  /** Adds lines of a source. */
  add(source, texts) {
    if (!texts.length) return;
    if (this.isPaused) {
      this.waiting.add(source, texts);
      this.#notify();
      return;
    }
    this.undrawn.push(...this.shownLines.add(source, texts));
    this.frame ||= requestAnimationFrame(() => this.#draw());
  }

  pause() {
    if (this.isPaused) return;
    this.#draw();
    this.isPaused = true;
    this.#notify();
  }

  /** Shows the buffered lines, and scrolls to the end. */
  resume() {
    if (!this.isPaused) return;
    this.isPaused = false;
    for (const { source, marked } of this.waiting.lines) {
      this.undrawn.push(...this.shownLines.add(source, [marked]));
    }
    this.shownLines.dropped += this.waiting.dropped;
    this.waiting.clear();
    this.#draw();
    this.#toEnd();
  }

  setWrap(wraps) {
    this.element.classList.toggle("log-wraps", wraps);
    if (!this.isPaused) this.#toEnd();
  }

  clear() {
    this.shownLines.clear();
    this.waiting.clear();
    this.undrawn = [];
    this.list.replaceChildren();
    this.#notify();
  }

  /** Returns all buffered lines as the text of a file. */
  text() {
    const lines = [...this.shownLines.lines, ...this.waiting.lines];
    return lines.map((line) => (this.showsSources ? `${line.source}: ${line.text}` : line.text)).join("\n");
  }

  close() {
    this.#flush();
    this.resized.disconnect();
  }

  /** Removes and returns the undrawn lines. */
  #flush() {
    cancelAnimationFrame(this.frame);
    this.frame = 0;
    return this.undrawn.splice(0).slice(-LINES_MAX);
  }

  #draw() {
    const rows = this.#flush().map((line) => this.#row(line));
    this.list.append(...rows);
    this.#trim();
    if (!this.isPaused && rows.length) this.#toEnd();
    this.#notify();
  }

  #trim() {
    const oldest = this.shownLines.lines[0]?.number ?? Infinity;
    while (this.list.firstChild && Number(this.list.firstChild.dataset.number) < oldest) {
      this.list.firstChild.remove();
    }
  }

  #row(/** @type {LogLine} */ line) {
    const source = this.showsSources
      ? h("span", { class: `log-source hue-${this.hues.get(line.source) ?? 0}` }, line.source)
      : null;
    const row = h(
      "li",
      { class: line.level ? `log-line log-${line.level}` : "log-line" },
      source,
      highlighted(line.marked),
    );
    row.dataset.number = line.number;
    return row;
  }

  #toEnd() {
    this.element.scrollTop = this.element.scrollHeight;
    this.lastTop = this.element.scrollTop;
  }

  #scrolled() {
    const { scrollTop, scrollHeight, clientHeight } = this.element;
    const wentBack = scrollTop < this.lastTop - 1;
    this.lastTop = scrollTop;
    if (wentBack && scrollHeight - scrollTop - clientHeight > NEAR_END_PX) this.pause();
  }

  #notify() {
    this.onState({
      paused: this.isPaused,
      waiting: this.waiting.lines.length + this.waiting.dropped,
      kept: this.shownLines.lines.length,
      dropped: this.shownLines.dropped + this.waiting.dropped,
    });
  }
}

function highlighted(marked) {
  return (marked || " ").split(MARK).map((part, index) => (index % 2 ? h("mark", {}, part) : part));
}
