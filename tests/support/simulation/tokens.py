"""The tokens of the cluster on simulated branches, with the real rules and the real membership.

A revocation is *binding* from the moment that all branches which are not behind have it. Before
that, a branch that is cut off cannot know it. Afterwards no branch may accept the token again.
A branch that has outlived a running one was cut off. It counts as such while it is down too.
An exchange takes no time, and needs a way in both directions.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from random import Random
from typing import TYPE_CHECKING

from cyme.hosting.cluster.protocol.fence import STALL_S
from cyme.hosting.cluster.protocol.node import TICK_S
from cyme.models.access import Role
from cyme.models.branches import BranchInfo
from cyme.models.member import Statement
from cyme.models.records import BranchId
from cyme.watching.tokens.catch_up import CatchUp
from cyme.watching.tokens.rules import ClusterToken, Purpose, TokenName, merged
from tests.support.simulation.watch import Violation

if TYPE_CHECKING:
    from tests.support.simulation.life import Life
    from tests.support.simulation.world import World

TOKEN_SHARING_PERIOD_S = 1.0

_NAMES = ("ann", "bob", "ci")
#: Requests begin when the branches have met, and a period has one with this probability.
_FIRST_REQUEST_S = 6.0
_REQUEST_CHANCE = 0.3


@dataclass(slots=True, eq=False)
class _Keeper:
    """The tokens of one life."""

    life: Life
    names: tuple[TokenName, ...]
    catch_up: CatchUp
    _statements: Sequence[Statement] = ()
    _judged: object = None
    _digests: tuple[set[str], set[str]] = field(init=False)
    _infos: Sequence[BranchInfo] = ()

    def observe(self) -> None:
        life = self.life
        cluster = self.life.node.cluster
        is_stalled = life.now - life.ticked_at - TICK_S >= STALL_S
        if (statements := cluster.statements()) != self._statements:
            self._statements = statements
            self._infos = [
                BranchInfo(id=it.branch, state=it.state, boot=it.boot) for it in statements
            ]
        returned_at = life.now if is_stalled else cluster.fence.raised_at
        self.catch_up.observe(returned_at, self._infos, life.node.remembered())
        self.catch_up.decide(is_whole=True, is_empty=not self.names)
        disk = life.machine.disk
        outlived = self.catch_up.outlived
        if not disk.full:
            disk.outlived = outlived
        elif disk.outlived - outlived:
            disk.outlived = frozenset()

    def take(self, names: tuple[TokenName, ...]) -> None:
        if names is not self.names:
            after = names if names == self.names else merged(self.names, names, now=0.0)
            self.names = names if after == names else after  # the same object compares at once
        if not self.life.machine.disk.full:
            self.life.machine.disk.tokens = self.names

    def named(self, name: str) -> TokenName:
        return next((each for each in self.names if each.name == name), TokenName(name))

    def digests(self) -> tuple[set[str], set[str]]:
        """Return the digests of the valid tokens, and those of the revoked ones."""
        if self._judged is not self.names:
            valid = {each.digest for name in self.names for each in name.valid(0.0)}
            all_digests = {each.digest for name in self.names for each in name.tokens}
            self._judged = self.names
            self._digests = (valid, all_digests - valid)
        return self._digests


class SimulatedTokens:
    """Creates and revokes tokens at random until ``until``, and checks the invariants.

    Attributes:
        binding: The digests of the tokens whose revocation is binding.
    """

    def __init__(self, world: World, random: Random, until: float) -> None:
        self.binding: set[str] = set()
        self._world = world
        self._random = random
        self._until = until
        self._keepers: dict[Life, _Keeper] = {}
        #: The running branches that each machine has outlived.
        self._mistakes: dict[str, frozenset[BranchId]] = {}
        world.timeline.after(TOKEN_SHARING_PERIOD_S, self._step)

    def no_revoked_token_is_accepted(self, keeper: _Keeper) -> None:
        revived = keeper.digests()[0] & self.binding
        # A copy of a branch answers in its name without its knowledge, until one of them halts.
        if revived and keeper.catch_up.has_caught_up and not self._has_twins():
            raise Violation("no revoked token is accepted", f"{keeper.life.name}: {min(revived)}")

    def all_accept_the_same_tokens(self) -> None:
        """Check a cluster that has settled. It needs all its branches to catch up for certain."""
        keepers = list(self._keepers.values())
        if len({each.names for each in keepers}) > 1:
            raise Violation("all accept the same tokens", "the lists differ")
        waiting = [each.life.name for each in keepers if each.catch_up.awaited()]
        if waiting and len(keepers) == len(self._world.machines):
            raise Violation("all accept the same tokens", f"{waiting[0]} has not caught up")

    def _has_twins(self) -> bool:
        return any(each.name != each.branch for each in self._world.machines.values())

    def _step(self) -> None:
        world = self._world
        random = self._random
        world.timeline.after(TOKEN_SHARING_PERIOD_S, self._step)
        self._keepers = {
            life: self._keepers.get(life)
            or _Keeper(
                life,
                life.machine.disk.tokens,
                CatchUp(BranchId(life.machine.branch), life.machine.disk.outlived),
            )
            for life in world.lives()
        }
        acting = [each for life, each in self._keepers.items() if life.acts and life.node.joined]
        for keeper in random.sample(acting, len(acting)):
            keeper.observe()
            self.no_revoked_token_is_accepted(keeper)
            self._share(keeper)
            self.no_revoked_token_is_accepted(keeper)
        is_asked = _FIRST_REQUEST_S < world.timeline.now < self._until
        if is_asked and acting and random.random() < _REQUEST_CHANCE:
            self._request(random.choice(acting), random.choice(_NAMES))
        for life, keeper in self._keepers.items():
            if life.paused and not keeper.catch_up.is_behind:  # a long pause puts it behind
                keeper.observe()
        ahead = [each for each in self._keepers.values() if not each.catch_up.is_behind]
        of_cut_off = self._revoked_at_cut_off(ahead)
        if any(not each.life.machine.disk.full for each in ahead):
            self.binding |= set.intersection(*(each.digests()[1] for each in ahead), *of_cut_off)
            world.watch.figures.revocations = len(self.binding)

    def _revoked_at_cut_off(self, ahead: Sequence[_Keeper]) -> list[set[str]]:
        """Return the revoked digests of each machine that has outlived a running one."""
        running = {each.life.machine.branch for each in ahead}
        revoked = []
        for name, machine in self._world.machines.items():
            earlier = self._mistakes.get(name, frozenset())
            suspects = {*earlier, *running} if machine.branch in running else earlier
            self._mistakes[name] = machine.disk.outlived & suspects
            if self._mistakes[name]:
                names = machine.disk.tokens
                revoked.append({it.digest for of in names for it in of.tokens if of.is_revoked(it)})
        return revoked

    def accepting(self) -> list[str]:
        """Return the running branches that accept tokens."""
        return sorted(it.life.name for it in self._keepers.values() if it.catch_up.has_caught_up)

    def _request(self, keeper: _Keeper, name: str) -> None:
        life = keeper.life
        token_name = keeper.named(name)
        if life.machine.disk.full:
            return
        here = BranchId(life.machine.branch)
        now = self._world.timeline.now + life.machine.skew_s
        if token_name.valid(now):
            keeper.take((token_name.revoked(here, now),))
        else:
            token = ClusterToken(
                digest=f"{name} of {life.name} at {self._world.timeline.now:.0f}",
                name=name,
                role=Role.ADMIN,
                purpose=Purpose.ACCESS,
                issuer=here,
                created_at=now,
            )
            keeper.take((token_name.issued(token),))
        self._share(keeper)

    def _share(self, keeper: _Keeper) -> None:
        life = keeper.life
        network = self._world.network
        answers = {}
        lacking = [
            each
            for each in self._keepers.values()
            if each.names is not keeper.names or not keeper.catch_up.has_caught_up
        ]
        if not lacking:
            return
        present = {each.calls_at: each.id for each in life.node.cluster.members.present()}
        for other in lacking:
            there = (life.name, other.life.name)
            back = (other.life.name, life.name)
            is_asked = other.life.calls_at in present and other.life.acts
            if not (is_asked and network.reaches(*there)):
                continue
            other.take(keeper.names)
            if network.reaches(*back) and self._random.random() >= network.weather.loss:
                other.observe()
                keeper.take(other.names)
                answers[present[other.life.calls_at]] = other.catch_up.standing(is_whole=True)
        keeper.catch_up.note(keeper.catch_up.returned_at, answers)
        keeper.observe()
