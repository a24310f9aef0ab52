/* Decides which lines of a worker's log belong to one task.

   const lines = new TaskLines(uuid);
   lines.take(line)        each line of the log, in order
   lines.with(records)     the task's lines, given the records that its worker has noted for it

   The worker notes every record that does not name its task in Celery's way. Without the addition task-logs it
   notes nothing. Then a line also counts if it has no id but the task's, and so does a traceback after it. */

const UUID = /[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}/gi;
/** A field of JSON or logfmt, but not one such as parent_task_id. */
const FIELD = /(?<![\w-])(?:celery[._])?task[._-]?id["']?\s*[:=]\s*["']?([^\s"',}\]]+)/i;
/** The beginning of a line in Celery's format for tasks. */
const HEAD = /^\[[^\]]*\] [^\s[]+\[([^\]]+)\]: /;
const TRACEBACK = /^(Traceback \(most|During handling of|The above exception|\s|$)/;
const ANNOUNCED = /\bTask [^\s[]+\[([^\]]+)\] (?:received|succeeded|raised|retry|ignored|rejected)/;
const ENDING = /\] (succeeded in|raised|retry:)/;
const KEPT_MAX = 2_000;

export class TaskLines {
  /** @type {{ text: string, isSure: boolean }[]} */
  #found = [];
  #follows = false;
  #isInFrames = false;

  constructor(uuid) {
    this.uuid = uuid;
  }

  take(text) {
    const owner = ownerOf(text);
    const isSure = owner ? owner === this.uuid : text.includes(`[${this.uuid}]`);
    const isLikely = !owner && text.includes(this.uuid) && mentionsOnly(text, this.uuid);
    // The line after the frames has the exception.
    const continues = this.#follows && !owner && (TRACEBACK.test(text) || (this.#isInFrames && /^\w/.test(text)));
    this.#follows = isSure || isLikely || continues;
    this.#isInFrames = continues && /^\s/.test(text);
    if (this.#follows) this.#found.push({ text, isSure });
    if (this.#found.length > KEPT_MAX) this.#found.shift();
  }

  /** @param {string[][]} records the lines of each record, the oldest record first */
  with(records) {
    const named = this.#found.filter((each) => each.isSure || !records.length).map((each) => each.text);
    const left = [...records];
    const lines = [];
    named.forEach((text, index) => {
      const at = left.findIndex((record) => record.includes(text));
      if (at >= 0) lines.push(...left.splice(0, at + 1).flat());
      else if (!records.some((record) => record.includes(text))) {
        if (index === named.length - 1 && ENDING.test(text)) lines.push(...left.splice(0).flat());
        lines.push(text);
      }
    });
    return [...lines, ...left.flat()];
  }
}

/** Returns the id of the task that a line's format names, if any. The message may name any other. */
function ownerOf(text) {
  let owner = HEAD.exec(text)?.[1];
  try {
    if (text.startsWith("{")) owner = JSON.parse(text).task_id;
  } catch {
    // It is no JSON, or it was cut.
  }
  return owner && !/^(None|\?+)$/.test(owner) ? owner : ANNOUNCED.exec(text)?.[1];
}

function mentionsOnly(text, uuid) {
  const field = FIELD.exec(text)?.[1];
  return field ? field === uuid : (text.match(UUID) ?? []).every((id) => id === uuid);
}
