/* Explains why a search does not look at the arguments of tasks, and offers the setting. */

import { confirm } from "../../widgets/dialog.js";
import { formatNames } from "../../widgets/diff-view.js";
import { h } from "../../dom.js";
import { button, code, notice } from "../../parts.js";
import { toast } from "../../toast.js";

const BUTTONS_MAX = 3;

/** `search` is the reply of /cluster/tasks/arguments/. */
export function privateArguments(/** @type {Context} */ context, /** @type {Schema.ArgumentSearchReply} */ search) {
  const { session, logIn } = context;
  const apps = search.unrecorded_apps;
  const login = button("Log in", { small: true, run: logIn });
  if (!search.may_search) {
    return notice({
      title: "Viewers cannot search arguments",
      body: "Log in with the role support or operator to search them.",
      actions: [login],
    });
  }
  if (!apps.length) return null;
  const why = "Cyme does not record them, so the search cannot find them.";
  const title = `The task arguments of ${formatNames(apps)} are private`;
  if (session.may("admin")) {
    const offer = (app) => button(`Record arguments of ${app}`, { small: true, run: () => record(context, app) });
    return notice({ title, body: why, actions: apps.slice(0, BUTTONS_MAX).map(offer) });
  }
  return notice({
    title,
    body: [
      h("p", {}, `${why} Log in as an administrator to change that, or run:`),
      code(`cyme set app ${apps[0]} show_arguments=true`, { copy: true }),
    ],
    actions: [login],
  });
}

async function record(/** @type {Context} */ { api, live }, app) {
  const body =
    "From now on Cyme writes the arguments and results of tasks to the history, where operators can read and " +
    "search them. It masks the values under keys such as password and token. Leave this off if they contain " +
    "other secrets. No worker restarts.";
  if (!(await confirm({ title: `Record the task arguments of ${app}?`, body, action: "Record arguments" }))) return;
  live.apps.put(await api.put(api.path(app), { body: { show_arguments: true }, ifMatch: "*" }));
  toast(`New tasks of ${app} can be found by their arguments`);
}
