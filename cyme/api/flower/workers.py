"""Flower's routes for workers and their queues."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

from cyme.api.flower.arguments import Arguments, refusal
from cyme.api.flower.fleet import WatchedWorkers
from cyme.api.flower.search import json_of
from cyme.api.operations import CALL_TIMEOUT_S, ApiRequest, operation
from cyme.api.parameters import Parameters
from cyme.api.running_workers import ControlParameters
from cyme.api.service.service import Service
from cyme.api.workers import stats_shown
from cyme.base.text.masking import masked_settings
from cyme.errors import Conflict, DeadlineExceeded, Unavailable
from cyme.models.access import Clearance
from cyme.models.figures.vitals import QueueVitals
from cyme.models.latest import Latest
from cyme.watching.ledger.heard_workers import WORKERS_MAX
from cyme.watching.sending.by_name import USUAL_QUEUE

#: Flower asks all workers the first of these questions, and only a named worker the others.
_OF_ALL: Final = ("stats", "active_queues", "registered", "conf")
_OF_TASKS: Final = ("scheduled", "active", "reserved")
_OF_ONE: Final = (*_OF_ALL, *_OF_TASKS, "revoked")

#: Without ``refresh``, a worker is asked again after this many seconds.
ANSWERS_KEPT_S: Final = 30.0

_CONTROL: Final = Parameters(ControlParameters)

Reply = Mapping[str, Any]


class FlowerWorkersResource:
    def __init__(self, service: Service, fleet: WatchedWorkers) -> None:
        self._service = service
        self._fleet = fleet
        self._answers: Latest[str, dict[str, Any]] = Latest(WORKERS_MAX)
        self._asked_at: Latest[str, float] = Latest(WORKERS_MAX)

    @operation("List the workers", "GET /api/workers", takes=None)
    def list_workers(self, req: ApiRequest) -> Reply:
        given = Arguments(req)
        is_refresh = given.flag("refresh")
        node = given.text("workername")
        if is_refresh and node is None:
            self._fleet.survey()
        self._fleet.survey_at_start()
        if given.flag("status"):
            return {each.node: each.is_online for each in self._fleet.all()}
        if node is None:
            nodes = [each.node for each in self._fleet.present()]
        else:
            self._fleet.check_worker(node)
            nodes = [node]
        due = [each for each in nodes if is_refresh or self._is_old(each)]
        self._inspect(due, _OF_ONE if is_refresh and node else _OF_ALL)
        return {each: self._answers[each] for each in nodes if each in self._answers}

    def _is_old(self, node: str) -> bool:
        return self._service.events.now() - self._asked_at.get(node, 0.0) > ANSWERS_KEPT_S

    def _inspect(self, nodes: Sequence[str], questions: Sequence[str]) -> None:
        """Keep the answers of some workers. A silent one keeps its earlier answers."""
        answers_by_node = self._service.watched_workers.inspect(nodes, questions)
        now = self._service.events.now()
        self._asked_at.update(dict.fromkeys(nodes, now))
        for node, answers in answers_by_node.items():
            shown = _without_secrets(answers) | self._held_tasks(node, answers)
            self._answers[node] = {**self._answers.get(node, {}), **shown, "timestamp": now}

    def _held_tasks(self, node: str, answers: Mapping[str, Any]) -> dict[str, object]:
        return {
            name: [self._held_task(node, each) for each in tasks if isinstance(each, dict)]
            for name, tasks in answers.items()
            if name in _OF_TASKS and isinstance(tasks, list)
        }

    def _held_task(self, node: str, task: dict[str, Any]) -> dict[str, object]:
        """Return a task of a worker's answer without its secrets.

        A running task has texts. A waiting one has its real values, also those that a sender's
        ``argsrepr`` hides. So the arguments of its receipt replace them.
        """
        if isinstance(task.get("request"), dict):  # a scheduled one
            return task | {"request": self._held_task(node, task["request"])}
        telemetry = self._service.telemetry
        seen = telemetry.known.seen(str(task.get("id")))
        if seen is not None and seen.args and not isinstance(task.get("args"), str):
            return task | {"args": json_of(seen.args), "kwargs": json_of(seen.kwargs)}
        return task | telemetry.values.shown_answer(node, task.get("args"), task.get("kwargs"))

    @operation("Show the lengths of the queues", "GET /api/queues/length", takes=None)
    def show_lengths(self, req: ApiRequest) -> Reply:
        self._fleet.survey_at_start()
        broker = self._service.running_workers.watched_broker
        counts_taken = broker.kind.counts_consumers  # as RabbitMQ's management API does
        queues = self._service.queue_monitor.ask_all(
            broker,
            self._fleet.app,
            self._queue_names(),
            with_reserved=counts_taken,
            timeout_s=CALL_TIMEOUT_S,
        )
        return {"active_queues": [self._length(it, counts_taken=counts_taken) for it in queues]}

    def _queue_names(self) -> list[str]:
        """Unlike Flower, name a queue also while it has no worker."""
        workers = self._service.running_workers
        names: set[str] = set()
        for app in workers.watched_apps():
            names.update(each.name for each in self._service.parts.records.queues_of(app))
        for worker in workers.surveyed():
            names.update(worker.lasting_queues)
        application = self._fleet.application()
        usual = application.consumed if application else ()
        apps = set(workers.watched_apps())
        polled = self._service.queue_monitor.known()
        filled = {row.name for row in polled if row.app in apps and row.depth}
        return sorted({*(names or usual or [USUAL_QUEUE]), *filled})

    @staticmethod
    def _length(queue: QueueVitals, *, counts_taken: bool) -> Reply:
        name = queue.name
        if queue.depth is None and not queue.is_missing:
            raise Unavailable(f"The length of the queue {name!r} is not known: {queue.error}.")
        ready = queue.depth or 0
        if not counts_taken:
            doubt = {"depth_doubt": queue.depth_doubt} if queue.depth_doubt else {}
            return {"name": name, "messages": ready, **doubt}
        taken = queue.reserved or 0
        return {
            "name": name,
            "messages": ready + taken,
            "messages_ready": ready,
            "messages_unacknowledged": taken,
            "consumers": queue.consumers or 0,
        }

    @operation("Shut a worker down", "POST /api/worker/shutdown/{node}", takes=None)
    def shut_down(self, req: ApiRequest, node: str) -> Reply:
        self._control(req, node, "shutdown")
        return {"message": "Shutting down!"}

    @operation("Restart a worker's pool", "POST /api/worker/pool/restart/{node}", takes=None)
    def restart_pool(self, req: ApiRequest, node: str) -> Reply:
        self._control(req, node, "pool_restart")
        return {"message": f"Restarting '{node}' worker's pool"}

    @operation("Grow a worker's pool", "POST /api/worker/pool/grow/{node}", takes=None)
    def grow_pool(self, req: ApiRequest, node: str) -> Reply:
        self._control(req, node, "pool_grow", n=Arguments(req).text("n") or 1)
        return {"message": f"Growing '{node}' worker's pool by {req.given['n']}"}

    @operation("Shrink a worker's pool", "POST /api/worker/pool/shrink/{node}", takes=None)
    def shrink_pool(self, req: ApiRequest, node: str) -> Reply:
        self._control(req, node, "pool_shrink", n=Arguments(req).text("n") or 1)
        return {"message": f"Shrinking '{node}' worker's pool by {req.given['n']}"}

    @operation("Autoscale a worker's pool", "POST /api/worker/pool/autoscale/{node}", takes=None)
    def autoscale(self, req: ApiRequest, node: str) -> Reply:
        given = Arguments(req)
        self._control(req, node, "autoscale", min=given.required("min"), max=given.required("max"))
        limits = f"min={req.given['min']}, max={req.given['max']}"
        return {"message": f"Autoscaling '{node}' worker ({limits})"}

    @operation("Add a consumer", "POST /api/worker/queue/add-consumer/{node}", takes=None)
    def add_consumer(self, req: ApiRequest, node: str) -> Reply:
        queue = Arguments(req).required("queue")
        return {"message": self._control(req, node, "add_consumer", queue=queue)}

    @operation("Cancel a consumer", "POST /api/worker/queue/cancel-consumer/{node}", takes=None)
    def cancel_consumer(self, req: ApiRequest, node: str) -> Reply:
        queue = Arguments(req).required("queue")
        return {"message": self._control(req, node, "cancel_consumer", queue=queue)}

    @operation("Change the time limits of a task", "POST /api/task/timeout/{name}", takes=None)
    def limit_time(self, req: ApiRequest, name: str) -> Reply:
        given = Arguments(req)
        node = given.required("workername")
        limits = {each: given.number(each) or None for each in ("hard", "soft")}
        self._fleet.check_task(name)
        answer = self._control(req, node, "time_limit", task=name, **limits)
        return {"message": answer.partition(";")[0]}  # without the advice that Cyme adds

    @operation("Change the rate limit of a task", "POST /api/task/rate-limit/{name}", takes=None)
    def limit_rate(self, req: ApiRequest, name: str) -> Reply:
        given = Arguments(req)
        node = given.required("workername")
        rate = given.required("ratelimit")
        self._fleet.check_task(name)
        return {"message": self._control(req, node, "rate_limit", task=name, rate=rate)}

    def _control(self, req: ApiRequest, node: str, command: str, **given: object) -> str:
        """Send a command, and return the worker's answer. ``req.given`` gets the parameters."""
        self._fleet.check_worker(node)
        parameters = _CONTROL.accept([("command", command), *given.items()])
        del parameters["command"]
        req.given = parameters
        self._asked_at.pop(node, None)
        try:
            return self._service.watched_workers.control(
                node, command, parameters, caller=req.caller
            )
        except (Conflict, DeadlineExceeded) as exc:
            raise refusal(403, exc.detail) from exc


def _without_secrets(answers: Mapping[str, Any]) -> dict[str, Any]:
    shown = dict(answers)
    if isinstance(shown.get("stats"), dict):
        shown["stats"] = stats_shown(shown["stats"], Clearance.WELL_KNOWN)
    if "conf" in shown:
        shown["conf"] = masked_settings(shown["conf"])
    return shown
