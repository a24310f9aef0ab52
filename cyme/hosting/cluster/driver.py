"""Drives the node of this branch: feeds it its inputs, and performs its actions.

Laws:

* Many greenlets call the node, but no call switches greenlets, so calls never overlap. Actions are
  performed in the order in which they were decided.
* Performing an action never waits. Slow work (the disk, a broker, a worker, a call) goes to a
  bounded pool or queue, and its result returns to the node as an input.
* After a stall the sockets are drained before the node sees the time.
* A branch before ``EARLIEST_PEER`` is refused: calls to it and from it fail. It stays a member. If
  it looked dead, each side would take over the instances of the other.
"""

from __future__ import annotations

import logging
import secrets
from collections import deque
from collections.abc import Callable, Sequence
from functools import partial
from math import remainder
from typing import Any

import gevent
from gevent.event import AsyncResult
from gevent.event import Event as Signalled
from gevent.pool import Pool

from cyme.base.clock import Clock
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.base.greenlets.rate_limit import RateLimit
from cyme.base.greenlets.rate_limited_log import RateLimitedLog
from cyme.errors import CymeError, OwnerUnreachable, ProtocolError
from cyme.hosting.cluster.background import KnownAddresses, RecordMerger, run_in
from cyme.hosting.cluster.clock_differences import ClockDifferences
from cyme.hosting.cluster.codec import wire
from cyme.hosting.cluster.codec.call_errors import encode_error
from cyme.hosting.cluster.interfaces import Links
from cyme.hosting.cluster.protocol.actions import (
    Abandon,
    Examine,
    Halt,
    Listen,
    MergeRecords,
    NodeAction,
    Perform,
    Prepare,
    Publish,
    Remember,
    ReportEvent,
    Send,
    SendBack,
    Settle,
    Write,
)
from cyme.hosting.cluster.protocol.fence import STALL_S
from cyme.hosting.cluster.protocol.messages import (
    Answer,
    Call,
    Heartbeat,
    Hello,
    Message,
    Published,
)
from cyme.hosting.cluster.protocol.node import LAG_S_MAX, TICK_S, Node, NodeSettings
from cyme.hosting.cluster.protocol.ownership_policy import Availability
from cyme.hosting.cluster.rpc import RpcServer
from cyme.hosting.supervisor.supervisor import Supervisor
from cyme.models.branches import is_before
from cyme.models.records import BranchId, Instance, Record
from cyme.models.status import InstanceStatus
from cyme.store.journal.log import Journal
from cyme.store.records import RecordStore
from cyme.values import replace

logger = logging.getLogger(__name__)

#: A branch stops acting when its last tick is this old, in seconds. That is longer than a busy hub
#: delays a tick, and far shorter than other branches wait before a takeover.
TICK_AGE_S_MAX = 3.0

#: After a stall, the sockets are drained for this many seconds before the next tick.
READ_AFTER_STALL_S = 0.2

WRITE_TIMEOUT_S = 10.0

#: The heartbeats of a branch count as missing after this many seconds.
HEARTBEATS_MISSING_AFTER_S = 15.0

#: The period of the search for records that a wrong clock stamped, in seconds.
STAMPS_PERIOD_S = 60.0

#: The earliest version of Cyme with which this one forms a cluster.
EARLIEST_PEER = (0, 7)

#: A branch asks with this call whether the last worker of an instance has ended. It starts the next
#: worker if it gets no answer, so even a refused branch is asked and answered.
_NEVER_REFUSED = "uptimes_here"

#: Extra seconds to wait after a call's deadline, for the tick that settles the call.
CALL_END_MARGIN_S = 1.0

EXAMINATIONS_MAX = 8
WRITES_MAX = 64

#: The rate limit of events about branches. The burst is for a cluster that is forming.
EVENTS_AT_ONCE_MAX = 500
EVENTS_PER_S = 2.0

#: The seconds that each part has to stop, which includes sending the last messages.
PART_STOP_TIMEOUT_S = 1.0


class Driver:
    """Drives the node.

    ``cluster`` is the cluster's tag in every message. ``remember`` saves the addresses of known
    branches, and may block. ``on_halt`` ends the branch, and is called at most once.

    Attributes:
        faults: The number of messages that were dropped because they violated the protocol.
    """

    def __init__(
        self,
        settings: NodeSettings,
        *,
        cluster: bytes,
        links: Links,
        records: RecordStore,
        journal: Journal,
        clock: Clock,
        remember: Callable[[Remember], None],
        on_halt: Callable[[str], None],
    ) -> None:
        self.node = Node(settings, records.records())
        self.keeps = self.node.ownership.keeps
        self._joins = settings.joins
        self._has_greeted_itself = self._has_met_another = False
        self._beat_at: dict[str, float] = {}  # the last heartbeat at each endpoint it listens to
        self.faults = 0
        self._cluster = cluster
        self._links = links
        self._records = records
        self._journal = journal
        self._clock = clock
        self._wall_ahead_s = clock.wall() - clock.monotonic()
        self._on_halt = on_halt
        self._supervisor: Supervisor | None = None
        self._examine: Callable[[Instance], tuple[Availability, str]] | None = None
        self._actions: deque[NodeAction] = deque()
        self._performing = False
        self._log = RateLimitedLog(logger, clock)
        self._merger = RecordMerger(records, self.node.on_not_merged, self._log)
        self._addresses = KnownAddresses(remember, self._log)
        self._examinations = Pool(EXAMINATIONS_MAX)
        self._writes = Pool(WRITES_MAX)
        self._rpc = RpcServer(self._on_performed, clock)
        self.serve = self._rpc.begin
        self._calls: dict[str, AsyncResult[Settle]] = {}
        self._taken: dict[str, AsyncResult[str]] = {}
        self._why_not: dict[str, str] = {}
        self._ticking: gevent.Greenlet | None = None
        self._joined = Signalled()
        self._halted = ""
        self._has_stopped_workers = False
        self._ticked_at = float("-inf")
        self._rate_limit = RateLimit(EVENTS_AT_ONCE_MAX, EVENTS_PER_S)
        self._performers = self._table_of_performers()
        self._clocks = ClockDifferences()
        self._stamping = PeriodicTask(
            self._stamp_anew, period_s=STAMPS_PERIOD_S, what="renewing the timestamps of records"
        )

    # --- lifecycle ------------------------------------------------------------------------------

    def start(self) -> None:
        self._records.listen(self._on_applied)
        self._records.listen_forgotten(self.node.on_forgotten)
        self._links.start(self)
        self._ticked_at = self.now()
        self.do(self.node.start(self._ticked_at))
        self._merger.start()
        self._addresses.start()
        self._stamping.start()
        self._ticking = gevent.spawn(self._tick)

    def attach(
        self, supervisor: Supervisor, examine: Callable[[Instance], tuple[Availability, str]]
    ) -> None:
        """Set the supervisor, and the function that checks whether a takeover is allowed."""
        self._supervisor = supervisor
        self._examine = examine

    def wait_joined(self, timeout_s: float) -> str:
        """Wait until the branch has joined; return why it must halt, or an empty string."""
        self._tick_once()  # a branch that expects no other has joined with it
        self._joined.wait(timeout_s)
        if self._joins and not self._halted and not self.node.cluster.members.present():
            logger.warning(
                "no other branch answers at %s yet; this branch keeps trying. Check that a branch "
                "runs there with the same --cluster and secret, and that its ports are open to "
                "this machine",
                ", ".join(self._joins),
            )
        return self._halted

    def leave(self, timeout_s: float) -> None:
        self.do(self.node.leave(self.now()))
        self._rpc.finish(timeout_s)

    def note_workers_stopped(self) -> None:
        """Have ``stop`` report that no worker is left, so that the others take over at once."""
        self._has_stopped_workers = True

    def stop(self) -> None:
        self.do(self.node.left(self.now(), has_stopped_workers=self._has_stopped_workers))
        if self._ticking is not None:
            self._ticking.kill(timeout=PART_STOP_TIMEOUT_S)
        for stop in (self._stamping.stop, self._merger.stop, self._rpc.stop):
            stop(PART_STOP_TIMEOUT_S)
        self._examinations.kill(timeout=PART_STOP_TIMEOUT_S)
        self._writes.kill(timeout=PART_STOP_TIMEOUT_S)
        self._addresses.stop(PART_STOP_TIMEOUT_S)
        self._links.stop(PART_STOP_TIMEOUT_S)

    # --- requests from other parts --------------------------------------------------------------

    def now(self) -> float:
        """Return the monotonic time. If the machine has slept, notify the node first."""
        now = self._clock.monotonic()
        wall_ahead_s = self._clock.wall() - now
        slept_s = wall_ahead_s - self._wall_ahead_s
        self._wall_ahead_s = wall_ahead_s
        if slept_s >= STALL_S:
            self.do(self.node.on_slept(now, slept_s))
        return now

    def clock_fault(self) -> str:
        """Return how the clock here differs from those of other branches; empty if it does not."""
        return self._clocks.fault(self.node.cluster.me, self.now())

    def clock_behind_s(self, branch: BranchId) -> float:
        return self._clocks.behind_s(branch, self.now())

    def not_joined(self) -> str:
        """Return why this branch has met no other in spite of ``--join``; else an empty string."""
        self._has_met_another |= bool(self.node.cluster.members.present())
        # All machines may have the same settings, so one of the addresses may be this branch's.
        others = set(self._joins) - {self.node.cluster.profile.calls_at}
        own_addresses = 1 if self._has_greeted_itself else 0
        if self._has_met_another or len(others) <= own_addresses:
            return ""
        return f"no other branch answers at {', '.join(sorted(others))}"

    def unheard(self) -> list[BranchId]:
        """Return the present branches whose heartbeats this branch expects, and does not get."""
        now = self.now()
        silent = {
            each for each, at in self._beat_at.items() if now - at > HEARTBEATS_MISSING_AFTER_S
        }
        present = self.node.cluster.members.present() if silent else ()
        return [each.id for each in present if each.statement.profile.heartbeats_at in silent]

    def is_unfenced(self) -> bool:
        # Call now() first, because it may raise the fence.
        is_ticking = self.now() - self._ticked_at < TICK_AGE_S_MAX
        return is_ticking and not self.node.cluster.fenced

    def returned_at(self) -> float:
        """Return when the last stall ended; the present if no tick has noticed it yet."""
        now = self.now()
        tick_late_s = now - self._ticked_at - TICK_S
        return now if tick_late_s >= STALL_S else self.node.cluster.fence.raised_at

    def on_status(self, instance: str, status: InstanceStatus) -> None:
        self.do(self.node.on_status(self.now(), instance, status))

    def on_standby(self, instance: Instance, running: bool, why: str) -> None:
        if not running:
            self._why_not[instance.name] = why
        self.do(self.node.on_standby(self.now(), instance, running=running, why=why))

    def call(self, branch: BranchId, method: str, arguments: bytes, *, timeout_s: float) -> Settle:
        id_ = secrets.token_hex(16)
        if refusal := self._refusal(branch, method):
            return Settle(id_, ok=False, value=encode_error(refusal))
        result = self._calls[id_] = AsyncResult()
        try:
            self.do(
                self.node.call(
                    self.now(),
                    call=id_,
                    target=branch,
                    method=method,
                    arguments=arguments,
                    timeout_s=timeout_s,
                )
            )
            settled: Settle = result.get(timeout=timeout_s + CALL_END_MARGIN_S)
        except gevent.Timeout:
            return Settle(id_, ok=False, value=None, why="it did not answer", in_doubt=True)
        finally:
            self._calls.pop(id_, None)
        return settled

    def take(self, instance: Instance, *, timeout_s: float) -> str:
        """Move an instance here from its living owner; return why that failed, or an empty string.

        Raises:
            gevent.Timeout: The move has not finished in time. It continues.
        """
        result = self._taken.setdefault(instance.name, AsyncResult())
        self.do(self.node.take(self.now(), instance))
        why_not: str = result.get(timeout=timeout_s)
        return why_not

    def do(self, actions: Sequence[NodeAction]) -> None:
        self._actions.extend(actions)
        if self._performing:
            return
        self._performing = True
        try:
            while self._actions:
                action = self._actions.popleft()
                self._performers[type(action)](action)
        finally:
            self._performing = False

    # --- the inlet ------------------------------------------------------------------------------

    def on_published(self, frames: Sequence[bytes]) -> None:
        self._take(None, frames)

    def on_directed(self, link: bytes, frames: Sequence[bytes]) -> None:
        self._take(link, frames)

    def _take(self, link: bytes | None, frames: Sequence[bytes]) -> None:
        try:
            message = wire.unpack(frames, cluster=self._cluster, published=link is None)
        except ProtocolError as exc:
            self.faults += 1
            self._log.warn("a message was dropped", exc.detail)
            return
        if isinstance(message, Heartbeat) and message.wall_ms:
            ahead_s = self._clock.wall() - message.wall_ms / 1000
            self._clocks.note(message.sender.branch, self.now(), ahead_s)
        if link is None and (member := self.node.cluster.members.get(message.sender.branch)):
            endpoint = member.statement.profile.heartbeats_at
            if endpoint in self._beat_at:
                self._beat_at[endpoint] = self._clock.monotonic()
        if isinstance(message, Hello) and message.profile.nonce == self.node.cluster.profile.nonce:
            self._has_greeted_itself = True
        if link is not None and isinstance(message, Call):
            self._take_call(link, message)
        else:
            self.do(self.node.on_message(self.now(), link, message))

    def _take_call(self, link: bytes, call: Call) -> None:
        if refusal := self._refusal(call.sender.branch, call.method):
            me = self.node.cluster.local.sender
            answer = Answer(sender=me, id=call.id, ok=False, value=encode_error(refusal))
            self.do([SendBack(link, answer)])
        else:
            self.do(self.node.on_message(self.now(), link, call))

    def _refusal(self, branch: BranchId, method: str) -> OwnerUnreachable | None:
        """Return the error for a call to or from a branch whose version is too old."""
        member = self.node.cluster.members.get(branch)
        version = "" if member is None else member.statement.profile.version
        if method == _NEVER_REFUSED or not is_before(version, EARLIEST_PEER):
            return None
        why = (
            f"Upgrade or stop branch {branch!r}: it runs Cyme {version}, and branch "
            f"{self.node.cluster.me!r} works only with 0.7 or later."
        )
        self._log.warn("a branch is refused", why)
        return OwnerUnreachable(why)

    def on_found(self, endpoint: str) -> None:
        self.do(self.node.on_found(self.now(), endpoint))

    # --- changes of records ---------------------------------------------------------------------

    def _on_applied(self, records: Sequence[Record], here: bool) -> None:
        self.do(self.node.on_applied(self.now(), records, here=here))
        for record in records:
            if isinstance(record, Instance) and record.owner == self._records.branch_id:
                self._settle_take(record.name, "")

    def _stamp_anew(self) -> None:
        """Restamp the records written while this clock was far ahead, once it is right again."""
        if self._records.is_stamped_ahead() and self._clocks.agree(self.now()):
            self._records.stamp_anew(WRITE_TIMEOUT_S)

    # --- actions --------------------------------------------------------------------------------

    def _table_of_performers(self) -> dict[type, Callable[[Any], None]]:
        links = self._links
        log = self._log
        return {
            Publish: self._publish,
            Send: lambda action: self._send(partial(links.send, action.endpoint), action.message),
            SendBack: lambda action: self._send(partial(links.reply, action.link), action.message),
            Listen: self._listen,
            MergeRecords: lambda action: self._merger.take(action.records),
            Write: lambda action: run_in(self._writes, log, self._write, action.instance),
            Examine: lambda action: run_in(
                self._examinations, log, self._find_out, action.instance
            ),
            Prepare: lambda action: self._prepare(action.instance),
            Abandon: self._abandon,
            Settle: self._settle,
            Perform: self._rpc.take,
            ReportEvent: self._record,
            Halt: lambda action: self._halt(action.reason),
            Remember: self._addresses.take,
        }

    def _publish(self, publish: Publish) -> None:
        self._send(self._links.publish, self._timed(publish.message))

    def _listen(self, listen: Listen) -> None:
        now = self._clock.monotonic()
        self._beat_at = {each: self._beat_at.get(each, now) for each in listen.endpoints}
        self._links.listen(listen.endpoints)

    def _send(self, send: Callable[[Sequence[bytes]], None], message: Message) -> None:
        try:
            frames = wire.pack(message, cluster=self._cluster)
        except CymeError as exc:
            self._log.warn("a message could not be sent", exc.detail)
        else:
            send(frames)

    def _timed(self, message: Published) -> Published:
        """Add this branch's wall-clock time to a heartbeat."""
        if isinstance(message, Heartbeat):
            return replace(message, wall_ms=int(self._clock.wall() * 1000))
        return message

    def _record(self, event: ReportEvent) -> None:
        """Record an event. Other branches cause the events about branches, so limit their rate."""
        if event.instance is None and not self._rate_limit.take(self.now()):
            self._log.warn("one or more events were dropped", f"{event.kind}, {event.reason}")
            return
        self._journal.record(
            event.kind, event.reason, app=event.app, instance=event.instance, **event.data
        )

    def _on_performed(self, call: str, ok: bool, value: bytes, reads: bool) -> None:
        self.do(self.node.on_performed(self.now(), call, ok=ok, value=value, reads=reads))

    def _halt(self, reason: str) -> None:
        if not self._halted:
            self._halted = reason
            self._joined.set()
            self._on_halt(reason)

    def _settle(self, settle: Settle) -> None:
        result = self._calls.pop(settle.call, None)
        if result is not None:
            result.set(settle)

    def _settle_take(self, instance: str, why_not: str) -> None:
        self._why_not.pop(instance, None)
        result = self._taken.pop(instance, None)
        if result is not None:
            result.set(why_not)

    def _prepare(self, instance: Instance) -> None:
        if self._supervisor is None:
            gevent.spawn(self.on_standby, instance, False, "this branch is still starting")
        else:
            self._supervisor.prepare(instance)

    def _abandon(self, abandon: Abandon) -> None:
        name = abandon.instance.name
        self._settle_take(name, self._why_not.get(name, abandon.why))
        if self._supervisor is not None:
            self._supervisor.abandon(name)

    def _write(self, instance: Instance) -> None:
        try:
            self._records.commit([instance], WRITE_TIMEOUT_S)
        except CymeError as exc:
            self._log.warn("a change of ownership could not be stored", exc.detail)
            self.do(self.node.on_not_written(self.now(), instance))

    def _find_out(self, instance: Instance) -> None:
        verdict = Availability.BROKER_AWAY
        why = "this branch is still starting"
        if self._examine is not None:
            verdict, why = self._examine(instance)
        self.do(self.node.on_examined(self.now(), instance, verdict, why))

    # --- time -----------------------------------------------------------------------------------

    def _tick(self) -> None:
        while True:
            # Ticks fall on the same moments as the other periodic work, and share its wake-ups.
            gevent.sleep(TICK_S - remainder(self._clock.wall(), TICK_S))
            try:
                if self.now() - self._ticked_at > LAG_S_MAX + TICK_S:
                    gevent.sleep(READ_AFTER_STALL_S)
                self._tick_once()
            except Exception:  # top of a greenlet; the ticks must continue
                logger.exception("a tick of the cluster failed")

    def _tick_once(self) -> None:
        could_act = self.is_unfenced()
        now = self.now()
        is_whole_second = abs(remainder(self._clock.wall(), 1.0)) < TICK_S / 2
        self.do(self.node.on_tick(now, is_whole_second=is_whole_second))
        self._ticked_at = now
        if self.node.joined:
            self._joined.set()
        if self._supervisor is not None and not could_act and self.is_unfenced():
            self._supervisor.nudge()
