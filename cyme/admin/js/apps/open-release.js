/* The release under way, which a new release would end.

   await openRelease(api, app)       that release, or undefined
   endingText(release) */

export async function openRelease(/** @type {Api} */ api, /** @type {string} */ app) {
  const [latest] = await api.get(api.path(app, "releases"));
  return latest && !latest.ended_at && !latest.label && latest.state !== "reverting" ? latest : undefined;
}

export const endingText = (/** @type {Schema.ReleaseReply} */ { number, by }) =>
  `Release ${number} by ${by} is under way. A new release ends it unfinished, ` +
  "and starts from the last settings that all workers had.";
