/* Shows and reads the parameters of an app or an instance in a form. The branch declares them.

   Laws:
    - a text that was not touched is never sent, so a mask cannot overwrite a secret;
    - an empty text resets the parameter: an instance takes its app's value, an app the default. */

import { GROWING_POOLS, NAME_CHARS_MAX, PARAMETERS } from "../parameters.js";

export const MASK = "********";

const NAME = /^[A-Za-z0-9_][A-Za-z0-9._-]*$/;
const VARIABLE = /^[A-Za-z_][A-Za-z0-9_]*$/;
const LABEL_WORD = /^[A-Za-z0-9_][A-Za-z0-9._-]{0,62}$/;

const UNITS_S = { w: 7 * 86400, d: 86400, h: 3600, m: 60, s: 1 };
const COUNT = String.raw`\d+(?:\.\d+)?`;
const DURATION = new RegExp(
  `^${Object.keys(UNITS_S)
    .map((unit) => `(?:(${COUNT})${unit})?`)
    .join("")}$`,
);

/** Every unit is a power of 1024, as in cyme/base/text/sizes.py. */
const UNITS_BYTES = { T: 1024 ** 4, G: 1024 ** 3, M: 1024 ** 2, K: 1024 };
const SIZE = /^(?:(\d+)\s*B?|(\d+|\d*\.\d+)\s*([KMGT])I?B?)$/i;

/** The parameters in the form of an app (`app`) or an instance (`instance`); queues come first. */
export function fieldsOf(/** @type {keyof typeof PARAMETERS} */ noun) {
  const shown = PARAMETERS[noun].filter((field) => field.group);
  return shown.toSorted((a, b) => Number(b.name === "queues") - Number(a.name === "queues"));
}

/** The value that a form edits. The environment of an instance is the part that it adds to its app's. */
export function editedValue(/** @type {WorkerRow} */ row, name) {
  return name === "env" && row.own_env !== undefined ? row.own_env : row[name];
}

/** Whether a pool's limits can change while it runs. */
export function canGrow(pool) {
  return GROWING_POOLS.includes(pool || "prefork");
}

/** Returns the error in the name of an app, instance or queue, or ''. */
export function nameFault(name) {
  if (!name) return "Enter a name.";
  if (name.length > NAME_CHARS_MAX) return `Use at most ${NAME_CHARS_MAX} characters.`;
  if (!NAME.test(name)) {
    return "Use only letters, digits, '.', '_' and '-'. Do not begin with '.' or '-'.";
  }
  return "";
}

/** A value of a representation as a form shows it. */
export function textOf(/** @type {Parameter} */ field, value) {
  if (value === null || value === undefined) return "";
  switch (field.kind) {
    case "flag":
      return value ? "true" : "false";
    case "size":
      return sizeText(value);
    case "choices":
      return value.join(", ") || "[]";
    case "names":
      return value.join(", ");
    case "broker":
      return /** @type {Schema.BrokerReply} */ (value).url ?? "";
    case "labels":
      return pairs(value)
        .map(([key, text]) => `${key}=${text}`)
        .join(",");
    case "env":
    case "links":
      return pairs(value)
        .map(([key, text]) => `${key}=${quoted(text)}`)
        .join("\n");
    default:
      return String(value);
  }
}

/** Quotes a value that has line breaks, outer spaces or a leading quote. */
function quoted(text) {
  return /^["\s]|[\r\n]|\s$/.test(text) ? JSON.stringify(text) : text;
}

/** A value as people read it in a diff; a secret is never shown. */
export function shownValue(/** @type {Parameter} */ field, value) {
  if (value === null || value === undefined || value === "") {
    return field.usual ? `not set (${field.usual})` : "not set";
  }
  if (field.kind === "env")
    return (
      pairs(value)
        .map(([key]) => `${key}=${MASK}`)
        .join("\n") || "none"
    );
  if (field.name === "unset_env" && value.includes("*")) return "* (it gets no variable of its app)";
  if (field.kind === "flag") return value ? "yes" : "no";
  if (field.kind === "duration") return `${value} s`;
  if (field.isSecret) return maskedUrl(textOf(field, value));
  return textOf(field, value) || "none";
}

/** Masks the password, up to the last '@', in a URL or in several separated by ';'. */
export function maskedUrl(url) {
  return url
    .split(/;(?=[a-z][a-z0-9+._-]*:\/\/)/i)
    .map((each) => each.replace(/^([a-z][a-z0-9+._-]*:\/\/[^:@]*):.*@/i, `$1:${MASK}@`))
    .join(";");
}

/**
 * Parses a field's text into the value to send.
 *
 * Returns `{ value }`, or `{ fault }` with a message that says what to write instead.
 */
export function readText(/** @type {Parameter} */ field, text, before) {
  const trimmed = text.trim();
  if (trimmed === "") return { value: field.kind === "names" ? [] : null };
  return READERS[field.kind](trimmed, field, before);
}

const READERS = {
  text: (text) => ({ value: text }),
  choice: (text) => ({ value: text }),
  choices: readChoices,
  flag: (text) => ({ value: text === "true" }),
  number: readNumber,
  duration: readDuration,
  size: readSize,
  path: readPath,
  url: readUrl,
  broker: readBroker,
  names: readNames,
  labels: readLabels,
  links: readLinks,
  env: readEnv,
};

function readChoices(text, { choices }) {
  const value = [...new Set(text.split(/[,\s[\]"']+/).filter(Boolean))].sort();
  return value.every((each) => choices.includes(each)) ? { value } : { fault: `Choose from ${choices.join(", ")}.` };
}

function readDuration(text, { least = 0, most }) {
  const counts = DURATION.exec(/^[\d.]+$/.test(text) ? `${text}s` : text);
  const value = counts && Object.values(UNITS_S).reduce((sum, unit, at) => sum + unit * Number(counts[at + 1] ?? 0), 0);
  if (!counts || value < least || value > most) {
    return { fault: `Enter a duration such as 90s, 5m or 1h30m, of at most ${most / UNITS_S.d} days.` };
  }
  return { value };
}

function bytesIn(text) {
  const found = SIZE.exec(text);
  return found && Math.floor(found[1] ? Number(found[1]) : Number(found[2]) * UNITS_BYTES[found[3].toUpperCase()]);
}

/** A size in the largest unit that gives exactly that size. */
function sizeText(count) {
  const texts = Object.entries(UNITS_BYTES)
    .filter(([, factor]) => count >= factor)
    .map(([unit, factor]) => `${Number((count / factor).toFixed(2))}${unit}`);
  return texts.find((text) => bytesIn(text) === count) ?? String(count);
}

function readSize(text, { least = 0, most }) {
  const value = bytesIn(text);
  if (value === null || value < least || value > most) {
    return {
      fault: `Enter a size such as 512M or 1.5G (1K is 1024 bytes), from ${sizeText(least)} to ${sizeText(most)}.`,
    };
  }
  return { value };
}

function readNumber(text, { least = 0, most }) {
  const value = Number(text);
  if (!/^\d+$/.test(text) || value < least || value > most) {
    return { fault: `Enter a whole number from ${least} to ${most}.` };
  }
  return { value };
}

function readPath(text) {
  if (!text.startsWith("/")) return { fault: "Enter an absolute path, which begins with /." };
  if (text.split("/").includes("..")) return { fault: "The path must not contain '..'." };
  return { value: text };
}

function readUrl(text) {
  if (!/^[A-Za-z][A-Za-z0-9+._-]*:\/\/\S*$/.test(text)) {
    return { fault: "Enter a URL such as redis://host:6379/0." };
  }
  if (text.includes(MASK)) return { fault: "Write the password itself in place of the asterisks." };
  return { value: text };
}

function readBroker(text, field, /** @type {Schema.BrokerReply} */ before) {
  if (!text.includes(MASK)) return readUrl(text);
  const password = before?.password;
  if (!password || password === MASK) {
    return { fault: "Write the password itself in place of the asterisks." };
  }
  return { value: { url: text, password } };
}

/** An application may use any queue names, so only the branch can check them. */
function readNames(text) {
  return { value: [...new Set(text.split(/[,\s]+/).filter(Boolean))] };
}

function readLabels(text) {
  const value = {};
  for (const part of text.split(/[,\s]+/).filter(Boolean)) {
    const [key, word, ...rest] = part.split("=");
    if (rest.length || !LABEL_WORD.test(key) || !LABEL_WORD.test(word ?? "")) {
      return { fault: `${part}: write key=value, of letters, digits, '.', '_' and '-'.` };
    }
    value[key] = word;
  }
  return { value };
}

function readLinks(text) {
  const value = {};
  for (const line of text.split(/\s*\n\s*/)) {
    const at = line.indexOf("=");
    if (at < 1) return { fault: `${line}: write NAME=URL.` };
    value[line.slice(0, at)] = line.slice(at + 1);
  }
  return { value };
}

function readEnv(text) {
  const value = {};
  for (const line of text
    .split("\n")
    .map((each) => each.trimEnd())
    .filter(Boolean)) {
    const at = line.indexOf("=");
    const name = line.slice(0, at);
    if (at < 1 || !VARIABLE.test(name)) {
      return { fault: `${at < 1 ? line : name}: write NAME=value, the name of letters, digits and _.` };
    }
    try {
      value[name] = line[at + 1] === '"' ? JSON.parse(line.slice(at + 1)) : line.slice(at + 1);
    } catch {
      return { fault: `${name}: the quotes do not match. Inside quotes, write \\" and \\\\.` };
    }
  }
  return { value };
}

function pairs(map) {
  return Object.entries(map).sort(([a], [b]) => (a < b ? -1 : 1));
}
