"""One run of the awkward application: sends its tasks, and records what became of them."""

import json
import os
import shutil
import time
from collections import defaultdict
from contextlib import closing, contextmanager
from itertools import count

import redis
from celery import Celery
from kombu import Exchange, Queue

from tests.parity import awkward
from tests.waiting import eventually

#: A run waits this long for what a plain worker does. After a miss it is less patient.
WAIT_S = 90.0
WAIT_AGAIN_S = 5.0
#: Remote control with these options waits for the answers of both workers.
BOTH_WORKERS = {"limit": 2, "timeout": WAIT_S}

#: The pool of the worker ``main``.
POOL = os.environ.get("CYME_TEST_APP_POOL", "prefork")

#: The label of tasks that only pace a run, and are not compared.
PACING = "pacing"
#: The label of tasks that a busy worker may reserve. Whether they are redelivered is left open.
RESERVED = "reserved"
#: More tasks than a busy worker and its successor reserve from one queue.
FILLERS = 7


class Run:
    """The application's directory and its producer.

    Attributes:
        missed: What the run has waited for in vain.
    """

    is_managed = False  # whether a branch starts the workers

    def __init__(self, place, broker, backend):
        self.place, self.is_amqp = place, broker.startswith("amqp")
        self._settings = {"broker": broker, "backend": backend}
        self.queues = awkward.queues_of(quorum=self.is_amqp)
        self.app = Celery(set_as_current=False)
        awkward.configured(self.app, **self._settings, quorum=self.is_amqp)
        self.missed = []
        self._numbers = defaultdict(count)
        self._sent = set()
        self._facts = {}

    def prepare(self):
        (self.place / "journal").touch()
        if self.is_amqp:
            self.queues["dead"] = Queue("dead", Exchange("dead", "fanout"))
        with self.app.connection_for_write() as connection:
            for queue in self.queues.values():
                queue(connection).declare()

    def code(self, version):
        """Return a new directory with the application's code."""
        directory = self.place / version
        directory.mkdir()
        shutil.copy(awkward.__file__, directory)
        settings = {**self._settings, "place": str(self.place)}
        (directory / "settings.json").write_text(json.dumps(settings))
        return directory

    # --- sending ---------------------------------------------------------------------------------

    def signature(self, label, task, *args, queue="urgent", **options):
        self._sent.add(label)
        # With a queue alone, Celery would send to the default exchange.
        routing = {"queue": queue, "exchange": "tasks", "routing_key": f"to.{queue}"}
        return self.app.signature(task, args, task_id=label, **routing, **options)

    def send(self, label, task, *args, **options):
        self.signature(label, task, *args, **options).apply_async()
        return label

    def send_in_first_protocol(self, label, task):
        with closing(Celery(set_as_current=False)) as app:
            awkward.configured(app, **self._settings, quorum=False)
            app.conf.task_protocol = 1
            return app.send_task(task, task_id=label).id

    def pace(self, task, *args, **options):
        return self.send(self._label(PACING), task, *args, **options)

    def _label(self, scenario):
        return f"{scenario}/{next(self._numbers[scenario])}"

    def priority(self, urgency):
        """Return the priority for an urgency from 0 to 9; Redis counts the other way."""
        return urgency if self.is_amqp else 9 - urgency

    def revoke(self, label, **options):
        """Revoke a task as an application does, and wait until both workers have answered."""
        self.app.control.revoke(label, reply=True, **BOTH_WORKERS, **options)

    # --- waiting ---------------------------------------------------------------------------------

    def journal(self):
        lines = (self.place / "journal").read_text().split("\n")[:-1]
        return [json.loads(line) for line in lines]

    def times(self, label):
        return (self.place / "journal").read_text().count(f'{{"label": "{label}"')

    def inspect(self):
        return self.app.control.inspect(**BOTH_WORKERS)

    def held(self, label):
        """Return whether a worker has a task as ``reserved`` or as ``active``; None if none has."""
        answers = self.inspect().query_task(label).values()
        return next((its[label][0] for its in answers if label in its), None)

    def until(self, what, holds):
        """Wait for something. A miss does not end the run, so that all differences are shown."""
        try:
            eventually(holds, WAIT_AGAIN_S if self.missed else WAIT_S)
        except AssertionError:
            self.missed.append(what)

    def runs(self, *labels, times=1):
        for label in labels:
            self.until(f"{label} runs", lambda label=label: self.times(label) >= times)

    def ends(self, *labels):
        for label in labels:
            self.until(f"{label} ends", self.app.AsyncResult(label).ready)

    def outlives(self, seconds):
        """Wait until a time to live that began before this call is over."""
        moment = time.time() + seconds
        eventually(lambda: time.time() > moment)

    def drain(self, queues=awkward.MAIN_QUEUES):
        """Wait until the workers have been through their queues."""
        last = self.priority(0)
        for _ in range(2):  # the second round follows whatever the first one's tasks sent
            self.ends(*[self.pace("unlimited", queue=each, priority=last) for each in queues])

    @contextmanager
    def gate(self, name):
        """Make tasks wait at a gate while the block lasts."""
        (self.place / name).touch()
        yield name
        (self.place / name).unlink()

    @contextmanager
    def busy(self, scenario):
        """Keep ``main`` and any successor busy, so that the tasks sent meanwhile stay queued."""
        first = self.priority(9)
        with self.gate("main.gate"):
            self.runs(self.send(self._label(scenario), "occupy"))
            for queue in ("urgent", "bulk") * FILLERS:
                self.send(self._label(scenario), "unlimited", queue=queue, priority=first)
            yield

    # --- the record ------------------------------------------------------------------------------

    def note(self, key, value):
        self._facts[key] = value

    def note_order(self, scenario):
        labels = [each["label"].partition("/") for each in self.journal()]
        self.note(f"{scenario}: order", [name for its, _, name in labels if its == scenario])

    def record(self, kill_workers):
        """End the run, and return all that is compared, by ``scenario/task: aspect``."""
        places = defaultdict(list)
        self._take_messages(places, "waits in")
        kill_workers()
        for label in self._unacknowledged():
            places[label].append("unacknowledged")
        runs = defaultdict(list)
        for entry in self.journal():
            runs[entry.pop("label")].append(entry)
        record = {**self._facts, "the run: missed": self.missed}
        for label in {*self._sent, *runs, *places}:
            if not label.startswith(PACING):
                record[f"{label}: runs"] = len(runs[label])
                record[f"{label}: result"] = self._result(label)
                record[f"{label}: message"] = places[label]
                for number, entry in enumerate(() if RESERVED in label else runs[label], start=1):
                    record |= {f"{label}: {key} in run {number}": entry[key] for key in entry}
        return record

    def _result(self, label):
        meta = self.app.backend.get_task_meta(label)
        value = meta["result"]
        return meta["status"], type(value).__name__ if isinstance(value, Exception) else value

    def _take_messages(self, places, how):
        with self.app.connection_for_write() as connection:
            for name, queue in self.queues.items():
                while message := queue(connection).get(no_ack=True):
                    place = f"{how} {name}"
                    for death in message.headers.get("x-death", ()):
                        place += f", {death['reason']} in {death['queue']}"
                    key = message.delivery_info["routing_key"]
                    places[message.headers["id"]].append(f"{place}, with the key {key}")

    def _unacknowledged(self):
        """Return the labels of the messages that the killed workers had."""
        if not self.is_amqp:
            with redis.Redis.from_url(self._settings["broker"]) as client:
                return [json.loads(each)[0]["headers"]["id"] for each in client.hvals("unacked")]
        with self.app.connection_for_write() as connection:
            queues = [each(connection) for each in self.queues.values()]
            # RabbitMQ returns a consumer's messages as it removes the consumer.
            eventually(lambda: not any(q.queue_declare(passive=True)[2] for q in queues), WAIT_S)
        places = defaultdict(list)
        self._take_messages(places, "")
        return [label for label, its in places.items() for _ in its]
