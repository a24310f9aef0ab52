/* An instance that loses its last queue consumes from the queues of its application.

   await fallbackText(api, rows, queue)      a warning about such instances of one app, or ""
   await mayCancel(api, row, queue)          asks the user if it is the last queue */

import { applicationOf } from "../format.js";
import { confirm } from "../widgets/dialog.js";
import { formatNames } from "../widgets/diff-view.js";

export async function fallbackText(/** @type {Api} */ api, /** @type {Schema.InstanceReply[]} */ rows, queue) {
  const left = rows.filter((row) => applicationOf(row) && row.queues.length === 1 && row.queues[0] === queue);
  if (!left.length) return "";
  const { consumed } = await api.get(api.path(left[0].app, "application")).catch(() => ({ consumed: [] }));
  const [verb, them] = left.length === 1 ? ["consumes", "it"] : ["consume", "them"];
  return (
    `Without ${queue}, ${formatNames(left.map((row) => row.name))} ${verb} from the queues of the application` +
    `${consumed.length ? `: ${consumed.join(", ")}` : ""}. Stop ${them} first to prevent that.`
  );
}

export async function mayCancel(/** @type {Api} */ api, /** @type {Schema.InstanceReply} */ row, queue) {
  const body = await fallbackText(api, row ? [row] : [], queue);
  return !body || confirm({ title: `Stop consuming from ${queue}?`, body, action: "Stop consuming" });
}
