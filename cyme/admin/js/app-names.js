/* Apps in the order in which a form offers them: those with code of the user's come first.

   appNames(live)       their names
   anApp(live)          the one that commands are shown for; "shop" where there is none */

export function appNames(live) {
  return live.apps
    .all()
    .toSorted((a, b) => Number(!a.celery_app) - Number(!b.celery_app) || (a.name < b.name ? -1 : 1))
    .map((row) => row.name);
}

export const anApp = (live) => appNames(live)[0] ?? "shop";
