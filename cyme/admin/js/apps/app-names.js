/* Apps in the order for forms: those with a Celery application come first.

   appNames(live)       their names
   anApp(live)          the app for example commands; "shop" if there is none */

import { applicationOf } from "../format.js";

export function appNames(/** @type {Live} */ live) {
  return live.apps
    .all()
    .toSorted((a, b) => Number(!applicationOf(a)) - Number(!applicationOf(b)) || (a.name < b.name ? -1 : 1))
    .map((row) => row.name);
}

export const anApp = (/** @type {Live} */ live) => appNames(live)[0] ?? "shop";
