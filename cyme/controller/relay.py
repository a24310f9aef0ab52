"""The port ``Relay``: finds the branch that reaches a worker, or the broker, of a relayed app.

A worker is reached through its own branch. The broker is reached through one branch for each app,
so the number of branches changes neither the number of interpreters nor that of requests.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from math import inf
from typing import Any, Final

from gevent.pool import Pool
from msgspec import Struct

from cyme.base.clock import Clock
from cyme.base.greenlets.detached import DetachedCalls
from cyme.base.greenlets.gather import for_all
from cyme.base.runtime.timers import timer_s
from cyme.base.text.decoding import storable
from cyme.brokers.connection.calls import unavailable
from cyme.brokers.connection.connections import note_if_refused
from cyme.brokers.keys import channel_name
from cyme.brokers.relay import BrokerClients, BrokerLate, Command, LocalChannels
from cyme.controller.application.interfaces import Machine
from cyme.controller.application.known import KnownApplications
from cyme.controller.application.launch_options import OWN_APP
from cyme.controller.application.sources import source_of
from cyme.controller.applications import OWN_PYTHON
from cyme.controller.lookup import Lookup
from cyme.errors import BrokerUnavailable, CymeError, DeadlineExceeded, NotFound
from cyme.models.latest import Latest
from cyme.models.prepared_tasks import AppCode
from cyme.models.records import BranchId, Broker
from cyme.peers.peers import Peers
from cyme.peers.remote import remote
from cyme.store.records import RecordStore
from cyme.values import replace
from cyme.worker_protocol.local_channel import FILE_BYTES_MAX

#: The timeout of a call that another branch answers at once, in seconds.
QUICK_CALL_TIMEOUT_S: Final = 2.0
#: The time that a call to the workers of another branch gets beside their own, in seconds.
DETOUR_S: Final = 0.5

#: A worker answers only while it is connected. So the broker is checked only after all were silent
#: for this many seconds, and then as often.
CHECK_PERIOD_S: Final = timer_s(10.0)
#: The timeout of a check and of any request to the interpreter, in seconds. Drivers retry for long.
BROKER_TIMEOUT_S: Final = 30.0

#: Parts of a caller's timeout: after the first, the interpreter begins nothing more, and after the
#: second its branch answers without it.
BEGIN_PART: Final = 0.7
WAIT_PART: Final = 0.9

BROKERS_MAX: Final = 256


class _Health(Struct):
    """When a broker is checked next (monotonic seconds), and how the last check failed."""

    due_at: float
    failure: BrokerUnavailable | None = None


class BrokerRelay:
    """It needs no use case and no adapter of a broker, so a branch builds it before those."""

    def __init__(
        self,
        records: RecordStore,
        find: Lookup,
        peers: Peers,
        clock: Clock,
        applications: KnownApplications,
        clients: BrokerClients,
        channels: LocalChannels,
        machine: Machine,
    ) -> None:
        self._records = records
        self._find = find
        self._peers = peers
        self._clock = clock
        self._applications = applications
        self._clients = clients
        self._channels = channels
        self._machine = machine
        self._calls = DetachedCalls()  # a caller's timeout must not end the interpreter
        self._checks = Pool(BROKERS_MAX)
        self._health: Latest[Broker, _Health] = Latest(BROKERS_MAX)
        #: Why the last request of this branch's interpreter failed; None if it succeeded.
        self._failures: Latest[Broker, object] = Latest(BROKERS_MAX)

    def stop(self, timeout_s: float) -> None:
        self._checks.kill(timeout=timeout_s)
        self._calls.stop(timeout_s)

    def branches(self, broker: Broker) -> Mapping[BranchId, bool]:
        owners = {each.owner for each in self._records.instances_of(broker.options.app)}
        return {branch: branch in owners for branch in self._peers.present()}

    # --- workers ---------------------------------------------------------------------------------

    def ask_workers(
        self,
        broker: Broker,
        nodes: Sequence[str] | None,
        commands: Sequence[Command],
        wait_s: float,
    ) -> Mapping[str, Sequence[object]]:
        def ask(branch: BranchId) -> bytes:
            own = None if nodes is None else tuple(by_branch[branch])
            return self._peers.ask(
                branch,
                self.ask_workers_here,
                channel=channel_name(broker),
                nodes=own,
                commands=json.dumps(commands),
                wait_s=wait_s,
                timeout_s=wait_s + DETOUR_S,
            )

        by_branch: dict[BranchId, list[str]] = {}
        for node in nodes or ():
            by_branch.setdefault(BranchId(node.rpartition("@")[2]), []).append(node)
        if nodes is None:
            by_branch = {each: [] for each, is_owner in self.branches(broker).items() if is_owner}
        texts_by_branch = for_all(by_branch, ask, timeout_s=wait_s + DETOUR_S)
        answers = {
            node: each
            for text in texts_by_branch.values()
            for node, each in storable(json.loads(text)).items()
        }
        self._check(broker, has_answers=bool(answers))
        return answers

    @remote(writes=False)
    def ask_workers_here(
        self, channel: str, nodes: tuple[str, ...] | None, commands: str, wait_s: float
    ) -> bytes:
        """Commands and answers are JSON, which Celery may nest more deeply than a call allows."""
        return json.dumps(self._channels.ask(channel, nodes, json.loads(commands), wait_s)).encode()

    def _check(self, broker: Broker, *, has_answers: bool) -> None:
        """Raise the failure of the last check, and start the next if it is due. Never waits."""
        now = self._clock.monotonic()
        if has_answers or broker not in self._health:
            self._health[broker] = _Health(now + CHECK_PERIOD_S)
        health = self._health[broker]
        if now >= health.due_at and not self._checks.full():
            health.due_at = inf
            self._checks.spawn(self._run_check, broker, health)
        if (failure := health.failure) is not None:
            raise BrokerUnavailable(failure.detail, reason=failure.reason, kind=failure.kind)

    def _run_check(self, broker: Broker, health: _Health) -> None:
        try:
            # An application that does not load is no outage, and has its own report.
            why = self._request(broker, "depths", [], 2 * BROKER_TIMEOUT_S).get("unavailable")
            health.failure = None if why is None else unavailable(broker.url, why)
        finally:
            health.due_at = self._clock.monotonic() + CHECK_PERIOD_S

    # --- the files of workers --------------------------------------------------------------------

    def names(self, broker: Broker, branch: BranchId, folder: str) -> Sequence[str]:
        where = {"channel": channel_name(broker), "folder": folder}
        return self._peers.ask(
            branch, self.list_files_here, timeout_s=QUICK_CALL_TIMEOUT_S, **where
        ).split()

    def read(
        self, broker: Broker, branch: BranchId, folder: str, names: Sequence[str] | None = None
    ) -> Mapping[str, bytes]:
        where = {"channel": channel_name(broker), "folder": folder, "names": names}
        return self._peers.ask(
            branch, self.read_files_here, timeout_s=QUICK_CALL_TIMEOUT_S, **where
        )

    def remove(self, broker: Broker, branch: BranchId, folder: str, names: Sequence[str]) -> None:
        where = {"channel": channel_name(broker), "folder": folder, "names": names}
        self._peers.ask(branch, self.remove_files_here, timeout_s=QUICK_CALL_TIMEOUT_S, **where)

    @remote(writes=False)
    def list_files_here(self, channel: str, folder: str) -> str:
        """Return the names, separated by spaces; the newest of them if not all fit."""
        names = " ".join(["", *self._channels.names(channel, folder)])
        return names[-FILE_BYTES_MAX:].partition(" ")[2]

    @remote(writes=False)
    def read_files_here(
        self, channel: str, folder: str, names: Sequence[str] | None
    ) -> Mapping[str, bytes]:
        return self._channels.read(channel, folder, names)

    @remote(writes=False)  # it can be repeated, so its outcome need not be kept
    def remove_files_here(self, channel: str, folder: str, names: Sequence[str]) -> None:
        self._channels.remove(channel, folder, names)

    # --- the broker ------------------------------------------------------------------------------

    def at_broker(self, broker: Broker, action: str, of: object, *, timeout_s: float) -> Any:
        reply = self._request(broker, action, of, timeout_s)
        if "unavailable" in reply:
            raise unavailable(broker.url, reply["unavailable"])
        if "unasked" in reply:
            raise BrokerUnavailable(reply["unasked"], reason=reply["unasked"].rstrip("."))
        if "answer" not in reply:
            late = f"gave no answer within {timeout_s:.1f} s"
            raise BrokerLate(f"The broker {broker.masked_url} {late}.", reason=f"it {late}")
        return reply["answer"]

    def _request(self, broker: Broker, action: str, of: object, timeout_s: float) -> Any:
        """Return the reply of the application, or why it stays ``unasked``; nothing if late."""
        request = {"broker": broker, "action": action, "of": json.dumps(of)}
        try:
            branch = self._with_code(broker)
            reply = json.loads(
                self._peers.ask(branch, self.at_broker_here, timeout_s=timeout_s, **request)
            )
        except DeadlineExceeded:
            return {}
        except CymeError as exc:
            return {"unasked": exc.detail}
        note_if_refused(broker.url, reply.get("unavailable", ""))  # for this branch's own workers
        return reply

    def _with_code(self, broker: Broker) -> BranchId:
        """Return the first branch that has the application. Those that run it come first."""
        is_owner = self.branches(broker)
        ranked = self._peers.ranking(broker.options.app, lambda info: info.is_alive)
        for branch in sorted(ranked, key=lambda each: not is_owner.get(each)):
            try:
                self._peers.ask(
                    branch,
                    self.check_broker_code_here,
                    broker=broker,
                    timeout_s=QUICK_CALL_TIMEOUT_S,
                )
            except CymeError:
                continue
            return branch
        return self._peers.here

    @remote(writes=False)
    def check_broker_code_here(self, broker: Broker) -> None:
        source = self._code_for(broker).source
        if lacking := self._machine.lacks(source.python or None, source.workdir):
            raise NotFound(lacking)

    @remote(writes=True)
    def at_broker_here(self, broker: Broker, action: str, of: str, *, timeout_s: float) -> str:
        code = self._code_for(broker)
        until = self._clock.monotonic() + BEGIN_PART * timeout_s
        request = {"action": action, "of": json.loads(of), "until": until}
        done = self._calls.make(lambda: self._ask(broker, code, request), WAIT_PART * timeout_s)
        failure = self._failures.get(broker)
        return json.dumps(done or ({"unavailable": failure} if failure else {}))

    def _ask(self, broker: Broker, code: AppCode, request: Mapping[str, object]) -> object:
        reply = self._clients.at_broker(code, request, timeout_s=BROKER_TIMEOUT_S)
        note_if_refused(broker.url, str(reply.get("refused", "")))
        if reply.keys() - {"refused"}:
            self._failures[broker] = reply.get("unavailable")
        return reply

    def _code_for(self, broker: Broker) -> AppCode:
        """Return the code that uses a broker: that of its app, or of an instance with its own."""
        app = self._find.app(broker.options.app)
        instance = None
        if self._find.broker_of(app) != broker:
            instances = self._records.instances_of(app.name)
            instance = next((e for e in instances if self._find.broker_of(e) == broker), None)
        spec = self._applications.spec_in_use(instance, app)
        application = self._applications(instance, app)
        if application is None or application.broker_url != broker.url:
            spec = replace(spec, broker=Broker(broker.url))
        if spec.application_name is None:
            spec = replace(spec, celery_app=OWN_APP)
        source = source_of(spec, OWN_PYTHON)
        assert source is not None
        return AppCode(
            channel_name(broker), source, hash((application and application.files, broker.url))
        )
