/* Explains why the rates of a queue are upper bounds. */

import { notice } from "../../parts.js";

export function boundsNotice() {
  return notice({
    title: "A rate with ≤ also counts the tasks of other queues",
    body:
      "A worker consumes from several queues, and Celery's events do not name the queue of a task. " +
      "Set task_send_sent_event = True in the programs that send tasks, and the rates become exact.",
  });
}
