/* Many jobs, a few at a time. */

/** A browser allows six connections to a branch, and the event stream uses one. */
const AT_A_TIME = 4;

/**
 * Runs a job for each item, a few at a time, and continues after failures.
 *
 * Args: items; job(item) returns a promise; told(done, failed) after each; signal to start no more jobs;
 *   isOneByOne to run one job at a time, and no more after one has failed.
 * Returns: `{ done: [items], failed: [{ item, error }], left: [items] }`.
 */
/**
 * @param {any[]} items
 * @param {(item: any) => Promise<any>} job
 * @param {{ told?: (done: number, failed: number) => void, signal?: AbortSignal, isOneByOne?: boolean }} [options]
 */
export async function inTurn(items, job, { told = () => {}, signal, isOneByOne = false } = {}) {
  const outcome = { done: [], failed: [], left: [] };
  const waiting = [...items];
  const work = async () => {
    while (waiting.length && !signal?.aborted && !(isOneByOne && outcome.failed.length)) {
      const item = waiting.shift();
      try {
        await job(item);
        outcome.done.push(item);
      } catch (error) {
        outcome.failed.push({ item, error });
      }
      told(outcome.done.length, outcome.failed.length);
    }
  };
  await Promise.all(Array.from({ length: Math.min(isOneByOne ? 1 : AT_A_TIME, waiting.length) }, work));
  outcome.left = waiting;
  return outcome;
}
