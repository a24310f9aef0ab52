/* Explains why a search does not look at the arguments of tasks, and offers the setting. */

import { applicationOf } from "../../format.js";
import { confirm } from "../../widgets/dialog.js";
import { formatNames } from "../../widgets/diff-view.js";
import { button, notice } from "../../parts.js";
import { toast } from "../../toast.js";

const BUTTONS_MAX = 3;

/** Returns the names of the apps, or of one, whose arguments are not recorded. */
export function privateApps(live, app = "") {
  return live.apps
    .all()
    .filter((row) => applicationOf(row) && !row.show_arguments && (!app || row.name === app))
    .map((row) => row.name)
    .sort();
}

export function privateArguments(context, apps) {
  const { session, logIn } = context;
  if (!session.may("operator")) {
    return notice({
      title: "Viewers cannot search arguments",
      body: "Log in with an operator's token to search them.",
    });
  }
  if (!apps.length) return null;
  return notice({
    title: `The task arguments of ${formatNames(apps)} are private`,
    body: "Cyme does not record them, so the search cannot find them. An administrator can change that.",
    actions: session.may("admin")
      ? apps
          .slice(0, BUTTONS_MAX)
          .map((app) => button(`Record arguments of ${app}`, { small: true, run: () => record(context, app) }))
      : [button("Log in", { small: true, run: logIn })],
  });
}

async function record({ api, live }, app) {
  const body =
    "From now on Cyme writes the first 500 characters of the arguments to the task history, " +
    "where operators can read and search them. Leave this off if arguments contain secrets. No worker restarts.";
  if (!(await confirm({ title: `Record the task arguments of ${app}?`, body, action: "Record arguments" }))) return;
  live.apps.put(await api.put(api.path(app), { body: { show_arguments: true } }));
  toast(`New tasks of ${app} can be found by their arguments`);
}
