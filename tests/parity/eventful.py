"""An application whose tasks cause each usual event. Each worker has its own task and queue."""

import os

from celery import Celery

app = Celery("eventful", set_as_current=__name__ == "eventful")
app.conf.update(task_send_sent_event=True, worker_send_task_events=True, worker_concurrency=2)


def work(task, outcome):
    if outcome == "fail":
        raise ValueError(outcome)
    if outcome == "retry" and not task.request.retries:
        raise task.retry(countdown=0)
    if outcome == "report":
        task.send_event("task-progress", done=1)


for name in os.environ.get("EVENTFUL_WORKERS", "").split():
    app.task(name=name, bind=True)(work)
