"""Sends the jobs of a day, as the application's web server would."""

from __future__ import annotations

import time
from contextlib import suppress
from pathlib import Path
from typing import Any

import celery
import redis
from kombu.common import Broadcast
from kombu.exceptions import OperationalError

from benchmarks.day.shop import EXPIRING
from benchmarks.run import TIMEOUT_S
from tests.support.days import Job, Task


class Sender:
    """Sends no job twice, so a second run is never its doing."""

    def __init__(self, app: celery.Celery, ledger: Path) -> None:
        self._app = app
        self._ledger = ledger
        self._producer: Any = None

    def connect(self) -> None:
        # These must be settings. A chain or a chord ignores the producer of its call. A chord also
        # gives the call's options to its callback, whose worker would then not retry its send.
        settings = self._app.conf
        settings.task_publish_retry = False
        settings.broker_transport_options = {
            **settings.broker_transport_options,
            "confirm_publish": True,
        }
        connection = self._app.connection_for_write()
        connection.ensure_connection(interval_start=0.1, interval_step=0, timeout=TIMEOUT_S)
        self._producer = self._app.amqp.Producer(connection, auto_declare=False)
        # On Redis, Kombu takes an exchange that it has not declared for a direct one.
        for queue in settings.task_queues or ():
            if isinstance(queue, Broadcast):
                queue.exchange(connection.default_channel).declare()

    def send(self, job: Job) -> None:
        """Send a job. If the connection fails meanwhile, nobody expects the job to run."""
        stages = [[self._signature(task) for task in stage] for stage in job.stages]
        for signature in stages[0]:
            signature.set(countdown=job.countdown_s or None)
        steps = [celery.group(each) if len(each) > 1 else each[0] for each in stages]
        canvas = celery.chain(*steps) if len(steps) > 1 else steps[0]
        connection = self._producer.connection
        self._write("sending", job)
        try:
            canvas.apply_async(producer=self._producer)
        except (OperationalError, redis.RedisError, *connection.connection_errors) as error:
            if "maxmemory" in str(error):
                self._write("refused", job)
            else:
                connection.collect()
                self.connect()
        else:
            self._write("sent", job)

    def send_expired(self, count: int) -> None:
        """Send tasks that have expired. Another thread may send jobs meanwhile."""
        with self._app.connection_for_write() as connection:
            for _ in range(count):
                self._app.send_task(
                    EXPIRING, expires=0.001, ignore_result=True, connection=connection
                )

    def purge(self, queue: str) -> None:
        """Do what ``celery purge`` does. That fails while the broker is away."""
        connection = self._app.connection_for_write()
        with connection, suppress(OperationalError, *connection.connection_errors):
            connection.default_channel.queue_purge(queue)

    def _signature(self, task: Task) -> Any:
        kind = task.kind
        errors = [each.exception if each else "" for each in task.attempts]
        ballast = "x" * kind.size_bytes
        if kind.text and kind.text.place == "arguments":
            ballast = chr(kind.text.code_point) * kind.text.length + ballast
        arguments = (task.id, task.run_s, errors, kind.retry_delay_s, ballast)
        signature = self._app.tasks[kind.name].si(*arguments)
        if kind.is_backlog:
            signature.set(delivery_mode="transient")  # Its confirmation waits for no disk.
        return signature.set(task_id=task.id, queue=task.queue, priority=task.priority)

    def _write(self, step: str, job: Job) -> None:
        with self._ledger.open("a") as file:
            file.writelines(
                f"{time.time():.6f} {step} {each.id} 0 sender\n" for each in job.stages[0]
            )
