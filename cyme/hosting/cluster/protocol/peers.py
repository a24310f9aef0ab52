"""The other branches: joins them, and notices when one arrives, falls silent, returns or leaves."""

from __future__ import annotations

from collections.abc import Iterable
from random import Random

from cyme.hosting.cluster.protocol.actions import (
    Link,
    Listen,
    NodeAction,
    Remember,
    ReportEvent,
    Send,
    SendBack,
)
from cyme.hosting.cluster.protocol.calls import CallTable
from cyme.hosting.cluster.protocol.cluster_state import ClusterState
from cyme.hosting.cluster.protocol.departures import newly_gone
from cyme.hosting.cluster.protocol.failure_detector import SILENCE_S, FailureDetector, LocalHealth
from cyme.hosting.cluster.protocol.gossip import GossipOutbox
from cyme.hosting.cluster.protocol.identity import Identity
from cyme.hosting.cluster.protocol.item_table import is_plausible
from cyme.hosting.cluster.protocol.joining import Joining
from cyme.hosting.cluster.protocol.membership import GONE_S, Member, MembershipChange
from cyme.hosting.cluster.protocol.messages import (
    Farewell,
    Hello,
    Message,
    Ping,
    PingRequest,
    Pong,
    Welcome,
)
from cyme.hosting.cluster.protocol.ownership_policy import OwnershipPolicy
from cyme.hosting.cluster.protocol.peer_selection import Rings
from cyme.hosting.cluster.protocol.pings import CONFRONT_S, Pings
from cyme.hosting.cluster.protocol.sync import SyncSchedule
from cyme.models.branches import BranchState
from cyme.models.member import PRESENT, Statement
from cyme.models.records import BranchId
from cyme.values import replace

#: The range of the random pause between pings to one of the failed branches, in seconds.
TRY_FAILED_S = (2.4, 3.6)

#: The latest failures are the likeliest to be a partition. This many of them get half of those
#: pings, and this many gone branches are still greeted after a restart.
LATEST_TRIED = 2
GONE_REMEMBERED_MAX = 16

#: A farewell raises the incarnation by this much, beyond any last statement that was missed here.
FAREWELL_STEP = 1_000

#: The number of other branches that are asked to ping a silent branch.
HELPERS = 3

#: The period of the search for absent branches that can be forgotten, in seconds.
FORGET_PERIOD_S = 60.0


class PeerTracker:
    """Tracks the other branches, and appends the resulting actions to ``actions``.

    Attributes:
        identity: Handles the statements about this branch.
    """

    def __init__(
        self,
        cluster: ClusterState,
        *,
        policy: OwnershipPolicy,
        joining: Joining,
        pings: Pings,
        outbox: GossipOutbox,
        syncs: SyncSchedule,
        calls: CallTable,
        random: Random,
        actions: list[NodeAction],
    ) -> None:
        self._cluster = cluster
        self._me = cluster.local
        self._members = cluster.members
        self._policy = policy
        self._joining = joining
        self._pings = pings
        self._outbox = outbox
        self._syncs = syncs
        self._calls = calls
        self._random = random
        self._actions = actions
        self._health = LocalHealth()
        self._detector = FailureDetector(self._health)
        self._rings = Rings(self._me.id)
        self.identity = Identity(
            cluster,
            joining=joining,
            health=self._health,
            pings=pings,
            outbox=outbox,
            actions=actions,
        )
        self._changed = False
        self._listening: frozenset[str] = frozenset()
        self._remembered = Remember(dict(joining.known), joining.gone)
        self._next_try = 0.0
        self._next_forget = 0.0

    # --- time -----------------------------------------------------------------------------------

    def start(self, now: float) -> None:
        self._joining.start(now)
        self._next_try = now + self._random.uniform(*TRY_FAILED_S)
        self.identity.announce()
        self._greet(now)

    def on_tick(self, now: float) -> None:
        self.identity.on_tick(now)
        self._greet(now)
        if self._joining.is_over(now) and not self.identity.checking:
            self._join()
        self._detect(now)
        for member in newly_gone(now, self._cluster, self._policy):
            self._mark_gone(member, member.since)
            if not member.statement.is_final:
                self._report(member.id, "gone", "no longer counts, unless it returns")
        if now >= self._next_try:
            self._next_try = now + self._random.uniform(*TRY_FAILED_S)
            if failed := self._members.failed():
                member = self._random.choice(self._random.choice([failed, failed[:LATEST_TRIED]]))
                self._actions += self._pings.confront(now, member.statement)
        if now >= self._next_forget:
            self._next_forget = now + FORGET_PERIOD_S
            self._drop(self._members.forget_gone(now))

    def _drop(self, forgotten: Iterable[BranchId]) -> None:
        for branch in forgotten:
            self._cluster.table.drop(("branch", branch))
            self._changed = True

    def _mark_gone(self, member: Member, since: float) -> None:
        self._members.mark_gone(member, since)
        self._joining.forget(member.id)
        self._changed = True

    def forgive(self, now: float, late_s: float) -> None:
        self._health.worse()
        self._detector.forgive(now)
        for suspicion in self._members.suspects.values():
            suspicion.delay(late_s)

    def follow_changes(self, now: float) -> None:
        """If the members have changed, update the subscriptions and the saved addresses."""
        if not self._changed:
            return
        self._changed = False
        self._outbox.note_receivers(max(1, len(self._members.present())))
        chosen = self._rings.chosen()
        self._detector.watch(now, chosen)
        members = [member for id_ in chosen if (member := self._members.get(id_)) is not None]
        listening = frozenset(member.statement.profile.heartbeats_at for member in members)
        if listening != self._listening:
            self._listening = listening
            self._actions.append(Listen(listening))
        remembered = self._to_remember()
        if remembered != self._remembered:
            self._remembered = remembered
            self._actions.append(remembered)

    def _to_remember(self) -> Remember:
        """Return the addresses for the next life. A reused address belongs to its latest branch."""
        # Skip entries without an id, because such a branch cannot be recognized at a new address.
        known = [(endpoint, id_) for endpoint, id_ in self._joining.known.items() if id_]
        members = [*self._members.present(), *self._members.failed()]
        gone = {each.id for each in members if each.is_gone} | {
            id_ for _, id_ in known if id_ in self._joining.gone and not self._members.get(id_)
        }
        pairs = [*((each.calls_at, each.id) for each in members), *known]
        latest_gone = [pair for pair in pairs if pair[1] in gone][:GONE_REMEMBERED_MAX]
        branches: dict[str, str] = {}
        for endpoint, id_ in [pair for pair in pairs if pair[1] not in gone] + latest_gone:
            branches.setdefault(endpoint, id_)
        return Remember(branches, frozenset(gone.intersection(branches.values())))

    def _detect(self, now: float) -> None:
        probed, suspected = self._detector.due(now)
        for branch in suspected:
            self._declare(now, branch, BranchState.SUSPECT)
        for branch in probed:
            self._probe(now, branch)
        for member in self._members.overdue(now):
            self._declare(now, member.id, BranchState.FAILED)

    def _probe(self, now: float, branch: BranchId) -> None:
        about = self._members[branch].statement
        self._actions += self._pings.confront(now, about)
        helpers = [member for member in self._members.present() if member.id != branch]
        for helper in self._random.sample(helpers, min(HELPERS, len(helpers))):
            number = self._pings.ping(now, branch).number
            request = PingRequest(sender=self._me.sender, number=number, about=about)
            self._actions.append(Send(helper.calls_at, request))

    def _declare(self, now: float, branch: BranchId, state: BranchState) -> None:
        statement = replace(self._members[branch].statement, state=state, by=self._me.id)
        change = self._take(now, statement)
        if change.disputed and branch in self._members.suspects:
            self._members.suspects[branch].delay(CONFRONT_S)

    # --- statements -----------------------------------------------------------------------------

    def take(
        self, now: float, statement: Statement, link: Link | None = None, *, gossiped: bool = False
    ) -> bool:
        """Handle a statement, and gossip it unless it arrived as gossip.

        Returns:
            Whether the statement is plausible, and so may be passed on.
        """
        if statement.branch == self._me.id:
            return self.identity.take(now, statement, link)
        member = self._members.get(statement.branch)
        if not is_plausible(None if member is None else member.statement, statement):
            return False
        if member is None and statement.state in PRESENT:
            self._drop(self._members.make_room())
        gone_s = statement.gone_s
        statement = statement if gone_s is None else replace(statement, gone_s=None)
        if member is not None or gone_s is None or statement.state in PRESENT:
            self._take(now, statement, gossiped=gossiped)
        elif self._members.take(now, statement).taken:
            # It went before this branch came, so its failure is no event here.
            self._cluster.table.put(statement)
            self._mark_gone(self._members[statement.branch], now - min(gone_s, GONE_S))
        return True

    def on_farewell(self, now: float, link: Link, farewell: Farewell) -> None:
        """Announce that the workers of an ended life have stopped, and confirm that."""
        member = self._members.get(farewell.sender.branch)
        is_that_life = member is not None and member.statement.profile.nonce == farewell.nonce
        if member is not None and is_that_life and not member.statement.is_final:
            if member.present and now - member.direct_at <= SILENCE_S:
                return  # the sender may have a copy of the directory; if not, it asks again
            left = replace(member.statement, state=BranchState.LEFT, by=member.id)
            incarnation = left.incarnation + FAREWELL_STEP
            self._take(now, replace(left, incarnation=incarnation, has_stopped_workers=True))
        self._actions.append(SendBack(link, self._pings.pong(0)))

    def delete(self, now: float, branch: str) -> None:
        """Declare that an absent branch is permanently gone; a present branch is not affected."""
        member = self._members.get(branch)
        if member is None:  # only the last life may have known it
            self._joining.forget(branch)
            self._changed = True
        if member is None or member.present or member.statement.deletes:
            return
        incarnation = member.statement.incarnation + 1
        left = replace(member.statement, state=BranchState.LEFT, incarnation=incarnation)
        self._take(now, replace(left, by=self._me.id))

    def _take(
        self, now: float, statement: Statement, *, gossiped: bool = False
    ) -> MembershipChange:
        change = self._members.take(now, statement)
        if change.disputed:
            self._actions += self._pings.confront(now, statement)
        if change.taken:
            self._cluster.table.put(change.after)
            self._on_change(now, change.before, change.after)
        if change.is_news and not gossiped:
            self._outbox.enqueue(statement)
        return change

    def _on_change(self, now: float, before: Statement | None, after: Statement) -> None:
        branch = after.branch
        self._changed = True
        if after.state in PRESENT:
            self._rings.add(branch)
        else:
            self._rings.remove(branch)
            self._actions += self._calls.on_gone(now, branch)
        if before is not None and before.boot != after.boot:
            self._actions += self._calls.on_life(now, branch, after.boot)
        if before is not None and before.state not in PRESENT and after.state in PRESENT:
            self._syncs.soon(branch)
        if after.state is BranchState.SUSPECT:
            self._actions += self._pings.confront(now, after)
        if after.deletes or after.state in PRESENT:
            self._joining.forget(branch)
        if before is None or _status(before) != _status(after):
            self._report(branch, *_event(before, after))

    def _report(self, branch: BranchId, kind: str, reason: str) -> None:
        data = {"branch": branch}
        self._actions.append(
            ReportEvent(f"branch.{kind}", f"branch {branch!r} {reason}", data=data)
        )

    # --- messages -------------------------------------------------------------------------------

    def heard(self, now: float, link: Link | None, message: Message) -> None:
        """Record that a message's sender is alive, and ping it if it is unknown or absent."""
        branch = message.sender.branch
        boot = message.sender.boot
        if self._members.heard(now, branch, boot):
            self._detector.heard(now, branch)
        if link is None or isinstance(message, Pong):
            return
        member = self._members.get(branch)
        if member is None or member.statement.boot < boot:
            about = None
            asks = not isinstance(message, Hello | Welcome)
        else:
            about = member.statement
            asks = member.statement.boot == boot and not member.present
        if asks and self._pings.may_confront(now, branch):
            self._actions.append(SendBack(link, self._pings.ping(now, branch, about)))

    def on_found(self, endpoint: str) -> None:
        present = {member.calls_at for member in self._members.present()}
        if endpoint not in present | {self._me.profile.calls_at}:
            self._actions.append(Send(endpoint, self._hello()))

    def on_message(self, now: float, link: Link, message: Message) -> None:
        match message:
            case Ping() if message.target == self._me.id:
                if message.about is not None and message.about.branch == self._me.id:
                    self.identity.take(now, message.about, link)
                pong = self._pings.pong(message.number)
                is_stale = self._cluster.fence.is_stale
                self._actions.append(SendBack(link, replace(pong, is_stale=is_stale)))
            case PingRequest():
                self._on_ping_request(now, link, message)
            case Pong():
                self._on_pong(now, link, message)
            case Hello():
                self._on_hello(now, link, message)
            case Welcome():
                self._on_welcome(now, link, message)

    def _on_ping_request(self, now: float, link: Link, request: PingRequest) -> None:
        """Ping a branch on behalf of the sender, which gets the answer under its own number."""
        about = request.about
        member = self._members.get(about.branch)
        if member is not None:  # a request must not make this branch contact unknown addresses
            ping = self._pings.ping(now, member.id, about, link=link, number=request.number)
            self._actions.append(Send(member.calls_at, ping))

    def _on_pong(self, now: float, link: Link, pong: Pong) -> None:
        sent = self._pings.take(pong.number, pong.about.branch)
        self.take(now, pong.about, link)
        if sent is None:
            return
        if pong.about.branch == self._me.id:
            self.identity.on_seen(pong.about)
        member = self._members.get(pong.about.branch)
        if member is not None and member.statement.life == pong.about.life:
            self._detector.heard(now, member.id)
            self._members.heard_of(now, member.id)
        self._cluster.fence.answered(pong.number, is_stale=pong.is_stale)
        if sent.link is not None:
            answer = replace(pong, sender=self._me.sender, number=sent.number)
            self._actions.append(SendBack(sent.link, answer))

    # --- joining --------------------------------------------------------------------------------

    def _hello(self) -> Hello:
        checked = self.identity.checked
        return Hello(sender=self._me.sender, profile=self._me.profile, checked=checked)

    def _greet(self, now: float) -> None:
        if self._joining.is_due(now):
            present = [member.calls_at for member in self._members.present()]
            for endpoint in self._joining.greetings(now, present):
                if endpoint != self._me.profile.calls_at:
                    self._actions.append(Send(endpoint, self._hello()))

    def _on_hello(self, now: float, link: Link, hello: Hello) -> None:
        newcomer = Statement(
            branch=hello.sender.branch,
            boot=hello.sender.boot,
            incarnation=hello.sender.incarnation,
            state=BranchState.ALIVE,
            by=hello.sender.branch,
            profile=hello.profile,
        )
        member = self._members.get(newcomer.branch)
        statements: tuple[Statement, ...] = () if member is None else (member.statement,)
        # If another branch may have the newcomer's id, report that branch to the newcomer.
        contested = any(
            each.life != newcomer.life
            and (each.boot >= newcomer.boot or (each.state in PRESENT and not hello.checked))
            for each in statements
        )
        if not contested:
            self.take(now, newcomer)
            if not self._joining.joined:
                self._joining.greet_again(now)  # its answer admits this branch
            # Notify a deleted branch of its deletion, because others run its instances now.
            statements = (self._me.statement, *(each for each in statements if each.deletes))
        welcome = Welcome(sender=self._me.sender, admitted=not contested, statements=statements)
        self._actions.append(SendBack(link, welcome))

    def _on_welcome(self, now: float, link: Link, welcome: Welcome) -> None:
        for statement in welcome.statements:
            plausible = self.take(now, statement, link)
            if plausible and statement.branch == self._me.id and not welcome.admitted:
                self.identity.challenge(now, statement, link)
        if not welcome.admitted or self._joining.joined or self.identity.checking:
            return
        self._join()
        member = self._members.get(welcome.sender.branch)
        if member is not None:
            self._actions += self._syncs.begin_first(now, member)

    def _join(self) -> None:
        self._joining.finish()
        self.identity.announce()


def _status(statement: Statement) -> tuple[object, ...]:
    return (statement.state, statement.life, statement.deletes, statement.has_stopped_workers)


def _event(before: Statement | None, after: Statement) -> tuple[str, str]:
    where = after.profile.calls_at
    if after.deletes:
        return "deleted", f"was deleted permanently through {after.by!r}"
    if after.has_stopped_workers:
        return "left", "stopped on request, with all its workers"
    if after.state is BranchState.ALIVE and (before is None or before.deletes):
        return "joined", f"is in the cluster, at {where}"
    return {
        BranchState.ALIVE: ("returned", f"is back at {where}"),
        BranchState.SUSPECT: ("suspect", f"is silent, according to {after.by!r}"),
        BranchState.FAILED: ("failed", f"has failed, according to {after.by!r}; it was at {where}"),
        BranchState.LEAVING: ("leaving", "is about to stop"),
        BranchState.LEFT: ("left", "stopped on request"),
    }[after.state]
