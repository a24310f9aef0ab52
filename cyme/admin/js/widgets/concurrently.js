/* Many jobs, a few at a time. */

/** A browser allows six connections to a branch, and the event stream uses one. */
const AT_A_TIME = 4;

/**
 * Runs a job for each item, a few at a time, and continues after failures.
 *
 * @param {any[]} items
 * @param {(item: any) => Promise<any>} job
 * @param {object} [options]
 * @param {(done: number, failed: number) => void} [options.onProgress] Is called after each job.
 * @param {AbortSignal} [options.signal] Starts no more jobs.
 * @param {boolean} [options.isOneByOne] Runs one job at a time, and no more after one has failed.
 * @returns `{ done: [items], failed: [{ item, error }], left: [items] }`
 */
export async function runConcurrently(items, job, { onProgress = () => {}, signal, isOneByOne = false } = {}) {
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
      onProgress(outcome.done.length, outcome.failed.length);
    }
  };
  await Promise.all(Array.from({ length: Math.min(isOneByOne ? 1 : AT_A_TIME, waiting.length) }, work));
  outcome.left = waiting;
  return outcome;
}
