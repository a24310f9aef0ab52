/* Splits a worker's log into lines, detects their levels, and buffers them up to a limit. */

const LEVEL = /\b(CRITICAL|FATAL|ERROR|WARNING|WARN|INFO|DEBUG)\b/;
const LEVELS = {
  CRITICAL: "error",
  FATAL: "error",
  ERROR: "error",
  WARNING: "warning",
  WARN: "warning",
  INFO: "info",
  DEBUG: "debug",
};
/** The level in a line of JSON or logfmt. */
const LEVEL_FIELD = /\b(?:level(?:name)?|severity)(?:": ?"|="?)(\w+)/;
const BEGINNING = /^\[?\d{4}-\d{2}-\d{2}[T ]/;
const LEVEL_CHARS = 64;
const LINE_CHARS_MAX = 10_000;
/** Terminal colour codes (ECMA-48, SGR). Branches send the escape character as text. */
const COLOURS = /\\x1b\[[\d;:]*m/g;
/** A branch puts this before and after each match of a search. */
export const MARK = "\x1f";

const unmarked = (line) => line.replaceAll(MARK, "");

/** The level of a line, or '' if it has none, as in a traceback. */
export function levelOf(line) {
  const found = LEVEL.exec(line.slice(0, LEVEL_CHARS));
  if (found && (BEGINNING.test(line) || found.index < 2)) return LEVELS[found[1]];
  return /^\s/.test(line) ? "" : (LEVELS[LEVEL_FIELD.exec(line)?.[1].toUpperCase()] ?? "");
}

/** Splits chunks into lines, and keeps an unfinished line for the next chunk. */
export class LineCutter {
  constructor() {
    this.rest = "";
  }

  /** Returns the lines that a chunk completes. */
  take(chunk) {
    const parts = (this.rest + chunk).split("\n");
    this.rest = parts.pop();
    if (this.rest.length > LINE_CHARS_MAX) {
      parts.push(this.rest);
      this.rest = "";
    }
    return parts.map((line) => cleaned(line));
  }

  /** Returns the unfinished last line when the stream has ended. */
  end() {
    const rest = this.rest;
    this.rest = "";
    return rest ? [cleaned(rest)] : [];
  }
}

/** Truncates a line and removes its terminal colours. */
export function cleaned(line) {
  return line.slice(0, LINE_CHARS_MAX).replace(/\r$/, "").replace(COLOURS, "");
}

/** The time at the beginning of a line, or in a field of JSON or logfmt. */
const MOMENT =
  /(?:^\[?|\b(?:timestamp|asctime|time|ts)(?:": ?"|="?))(\d{4}-\d{2}-\d{2}[T ]\d{2}:\d{2}:\d{2}(?:[.,]\d+)?)/;

/**
 * Merges the lines of several logs in chronological order.
 *
 * A line without a timestamp belongs to the one before it.
 * Args: logs, a Map of lines by source. Returns: `[{ source, texts }]`, runs of adjacent lines.
 */
export function mergedLogs(logs) {
  const dated = [];
  for (const [source, texts] of logs) {
    let at = momentOf(texts.find(momentOf) ?? "");
    for (const text of texts) {
      at = momentOf(text) || at;
      dated.push({ at, source, text });
    }
  }
  dated.sort((a, b) => (a.at < b.at ? -1 : Number(a.at > b.at)));
  const runs = [];
  for (const { source, text } of dated) {
    if (runs.at(-1)?.source === source) runs.at(-1).texts.push(text);
    else runs.push({ source, texts: [text] });
  }
  return runs;
}

function momentOf(line) {
  return MOMENT.exec(unmarked(line))?.[1].replace("T", " ").replace(".", ",") ?? "";
}

/** The last `most` lines of several logs, each with an increasing number. */
export class LogBuffer {
  constructor(most) {
    this.most = most;
    /** @type {LogLine[]} */
    this.lines = [];
    this.next = 0;
    this.dropped = 0;
    this.levels = new Map();
  }

  /** Adds lines of a source, and returns their entries. */
  add(source, texts) {
    const added = texts.map((marked) => {
      const text = unmarked(marked);
      const level = levelOf(text) || (BEGINNING.test(text) ? "info" : (this.levels.get(source) ?? ""));
      this.levels.set(source, level);
      return { number: this.next++, source, text, marked, level };
    });
    this.lines.push(...added);
    const surplus = this.lines.length - this.most;
    if (surplus > 0) {
      this.lines.splice(0, surplus);
      this.dropped += surplus;
    }
    return added;
  }

  clear() {
    this.lines = [];
    this.dropped = 0;
  }
}
