"""Remote control of Celery workers: ``cyme.brokers.interfaces.Control`` over kombu.

Laws:

* one connection a control, one call at a time, no pool: calls that share a pool of connections
  can wait for each other for ever;
* silent workers are distinguished from a silent broker: every command is sent with an echo to this
  control, and a broker that does not return the echo in time is unavailable;
* any failure drops the connection, so the next call reconnects; the cleanup after a failed call
  never waits for a broker that may not answer.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Mapping, Sequence
from contextlib import suppress
from uuid import uuid4

from cyme.brokers.answers import QUESTIONS, held_tasks, limits, queue_names, slots, task_list
from cyme.brokers.connection.calls import BrokerCalls
from cyme.brokers.connection.connections import DROP_S, connection_to
from cyme.brokers.connection.declarations import (
    declared,
)
from cyme.brokers.connection.serializers import (
    Decode,
    DecoderOf,
    Serialize,
    Serialized,
    by_stock_serializer,
    no_decoder,
    read,
)
from cyme.brokers.control.mailbox import (
    Mailbox,
    PendingCommand,
    complete_replies,
    questions,
)
from cyme.brokers.control.poll_routes import PollRoutes
from cyme.brokers.control.queue_checks import QueueChecks
from cyme.brokers.control.readiness import is_ready
from cyme.brokers.control.refusals import Refusals
from cyme.brokers.control.servers import server_of
from cyme.brokers.control.sessions import Sessions
from cyme.brokers.interfaces import OwnWorkers, ReturnedTasks
from cyme.errors import (
    BrokerRefused,
    BrokerUnavailable,
    DeadlineExceeded,
    NotSupported,
    still_loading,
)
from cyme.models.inspection import Holding
from cyme.models.records import Broker, Queue
from cyme.models.workers import Report, RunningTasks
from cyme.worker_protocol.commands import HELD_COMMAND

CONTROL_REPLY_TIMEOUT_S = 2.0
#: Late answers to this many earlier polls are accepted.
POLLS_MAX = 10
#: The timeout of a clean disconnect. Redis answers the last blocking read within a second.
CLOSE_TIMEOUT_S = 1.5
#: A command waits at least this long for an application's own serializer, in seconds. A check of
#: the broker waits only for an immediate error.
SERIALIZER_TIMEOUT_S = 3.0
IMMEDIATE_ERROR_WAIT_S = 0.1


class CeleryControl:
    """The ``Control`` port.

    Args:
        wait_s: The minimum time for the broker to return an echo, even in a shorter call. A machine
            that is busy starting workers is slow itself, which must not count as a broker outage.
    """

    def __init__(
        self,
        broker: Broker,
        branch_id: str,
        wait_s: float = CONTROL_REPLY_TIMEOUT_S,
        serialize: Serialize = by_stock_serializer,
        decoder_of: DecoderOf = no_decoder,
    ) -> None:
        self._broker = broker
        self._serialize = serialize
        self._decoder_of = decoder_of
        self._decode: Decode = read
        self._name = f"cyme-{branch_id}"
        self._timeout_s = wait_s
        self._calls = BrokerCalls(broker, lambda: self._drop(DROP_S), wait_s)
        self._address = str(uuid4())
        self._line: Mailbox | None = None
        self._queue_checks = QueueChecks(broker, self._name)
        self._refusals = Refusals(broker, self._name)
        self._polls: deque[PendingCommand] = deque(maxlen=POLLS_MAX)
        self._routes = PollRoutes(branch_id)
        self._sessions = Sessions()

    def poll(
        self, nodes: Sequence[str], *, with_limits: bool, timeout_s: float
    ) -> Mapping[str, Report]:
        if asked := frozenset(nodes):
            self._sessions.expect_own()
        routes = self._routes.take(asked)
        queues = PendingCommand("active_queues", {}, asked, is_brief=True, routes=routes)
        stats = PendingCommand("stats", {}, asked, routes=routes)
        self._ask([queues, stats] if with_limits else [queues], timeout_s)
        self._routes.learn(queues.answers)
        reports: dict[str, Report] = {}
        for poll in self._polls:  # an answer that came late proves that its worker lives
            late_s = time.monotonic() - poll.asked_at
            for node in poll.answers.keys() & asked:
                order = queue_names(poll.answers[node])
                reports[node] = Report(queues=frozenset(order), order=order, late_s=late_s)
            poll.answers = {}
        for node, answer in queues.answers.items():
            order = queue_names(answer)
            worker_stats = stats.answers.get(node)
            reports[node] = Report(
                queues=frozenset(order),
                order=order,
                limits=limits(worker_stats),
                slots=slots(worker_stats),
            )
        queues.answers = {}
        self._polls.append(queues)
        return reports

    def add_consumer(self, node: str, queue: Queue, *, timeout_s: float) -> None:
        # The worker declares a plain queue as its application declares missing queues.
        declaration = {} if queue.is_plain else declared(queue)
        self._command(node, "add_consumer", {**declaration, "queue": queue.name}, timeout_s)

    def cancel_consumer(self, node: str, queue: str, *, timeout_s: float) -> None:
        self._command(node, "cancel_consumer", {"queue": queue}, timeout_s)

    def autoscale(self, node: str, minimum: int, maximum: int, *, timeout_s: float) -> None:
        self._command(node, "autoscale", {"max": maximum, "min": minimum}, timeout_s)

    def stats(self, node: str, *, timeout_s: float) -> Mapping[str, object]:
        answer = self._command(node, "stats", {}, timeout_s)
        return answer if isinstance(answer, dict) else {}

    def held(self, node: str, *, timeout_s: float) -> int:
        asked = questions([each.value for each in Holding], [node])
        self._ask(asked, timeout_s)
        if (replies := complete_replies(asked).get(node)) is None:
            raise DeadlineExceeded(
                f"The worker {node} did not report its tasks within {timeout_s:g} s."
            )
        lists = filter(None, (task_list(replies[each], each) for each in Holding))
        return sum(each.total for each in lists) or self._kept(node, timeout_s)

    def _kept(self, node: str, timeout_s: float) -> int:
        """Count the tasks that Celery does not list, which wait for a rate limit or a batch."""
        with suppress(BrokerRefused):  # it lacks the addition
            match self._command(node, HELD_COMMAND, {}, timeout_s):
                case {"tasks": list(tasks)}:
                    return len(tasks)
        return 0

    def running_tasks(self, node: str, *, timeout_s: float) -> RunningTasks:
        reply = self._command(node, "active", QUESTIONS["active"], timeout_s)
        now = time.time()
        # A task without a start time has just begun.
        ages_s = [now - (each.began_at or now) for each in held_tasks(reply, Holding.ACTIVE)]
        return RunningTasks(len(ages_s), max([0.0, *ages_s]))

    def shutdown(self, nodes: Sequence[str], *, timeout_s: float) -> None:
        self._ask([PendingCommand("shutdown", {}, frozenset(nodes))], timeout_s)

    def ask(
        self,
        nodes: Sequence[str],
        command: str,
        arguments: Mapping[str, object],
        *,
        timeout_s: float,
    ) -> Mapping[str, object]:
        pending = PendingCommand(command, arguments, frozenset(nodes))
        self._ask([pending], timeout_s)
        return pending.answers

    def tell_all(self, command: str, arguments: Mapping[str, object], *, timeout_s: float) -> None:
        self._ask([PendingCommand(command, arguments, frozenset(), is_for_all=True)], timeout_s)

    def check_queue(self, queue: Queue, *, timeout_s: float) -> None:
        self._calls.make(lambda _: self._queue_checks.check(queue), timeout_s)

    def refuses_connections(self, *, timeout_s: float) -> bool:
        def ask(_deadline: float) -> bool:
            if self._line is None:  # the next poll connects
                return False
            self._line.catch_up()
            return self._refusals.are_recent(self._line.channel, timeout_s / 2)

        return self._calls.make(ask, timeout_s)

    def server(self, *, timeout_s: float) -> str:
        def ask(_deadline: float) -> str:
            if self._line is None:
                return ""
            self._line.catch_up()
            return server_of(self._line.connection, self._line.channel)

        return self._calls.make(ask, timeout_s)

    def return_tasks(self, own: OwnWorkers, *, timeout_s: float) -> Sequence[ReturnedTasks]:
        def tend(_deadline: float) -> Sequence[ReturnedTasks]:
            if self._line is None:  # the next poll connects
                return ()
            self._line.catch_up()
            return self._sessions.tend(self._line.channel, own)

        return self._calls.make(tend, timeout_s)

    def close(self) -> None:
        self._drop(CLOSE_TIMEOUT_S)

    def _drop(self, timeout_s: float) -> None:
        line = self._line
        self._line = None
        if line is not None:
            line.close(timeout_s)
        self._queue_checks.close()

    # --- one call -------------------------------------------------------------------------------

    def _command(
        self, node: str, command: str, arguments: Mapping[str, object], timeout_s: float
    ) -> object:
        """Return what a worker answers to a command."""
        pending = PendingCommand(command, arguments, frozenset({node}))
        self._ask([pending], timeout_s)
        if node not in pending.answers:
            raise DeadlineExceeded(
                f"The worker {node} did not answer to {command} within {timeout_s:g} s; "
                "it may be busy, paused or gone. Try again."
            )
        answer = pending.answers[node]
        if isinstance(answer, dict) and "error" in answer:
            raise BrokerRefused(f"The worker {node} refused {command}: {answer['error']}")
        return answer

    def _ask(self, commands: Sequence[PendingCommand], timeout_s: float) -> None:
        asks_workers = any(each.nodes or each.is_for_all for each in commands)
        self._try_serializer(timeout_s, is_needed=asks_workers)
        if asks_workers:  # a check of the broker alone must not wait for the application
            self._decode = self._decoder_of(self._broker) or read

        def decode(message: Serialized) -> object:
            return self._decode(message)

        def serialize(body: object) -> Serialized:
            return self._serialize(body, self._broker)

        def connect() -> None:
            self._queue_checks.close_if_idle()
            if self._line is None:
                connection = connection_to(self._broker, self._name)
                self._line = Mailbox(connection, self._broker, self._address, serialize, decode)
                self._line.open()
            self._line.catch_up()  # this is not the time of the workers either

        def ask(deadline: float) -> None:
            assert self._line is not None
            left_s = max(0.0, deadline - time.monotonic())
            self._line.ask(commands, left_s, max(left_s, self._timeout_s))

        self._calls.make(ask, timeout_s, connect=connect)

    def _try_serializer(self, timeout_s: float, *, is_needed: bool) -> None:
        """Wait for an application with its own serializer, which is not the time of the broker.

        A check of the broker alone only begins the load, so a worker can start beside it.
        """
        wait_s = max(timeout_s, SERIALIZER_TIMEOUT_S) if is_needed else IMMEDIATE_ERROR_WAIT_S
        try:
            if not is_ready(self._broker, self._serialize, wait_s) and is_needed:
                raise still_loading("The application has to serialize the command")
        except NotSupported as exc:
            # The workers are unreachable, as in an outage, and the reason is shown.
            raise BrokerUnavailable(exc.detail) from exc
