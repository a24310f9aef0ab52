"""Use cases of the cluster's secret. The package has the argument."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from typing import Final

import gevent
from gevent.lock import Semaphore
from msgspec import Struct

from cyme.base.greenlets.gather import Results, for_all
from cyme.base.runtime.timers import timer_s
from cyme.base.text.words import listed
from cyme.controller.shared_list import SHARE_TIMEOUT_S
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import Conflict, StorageUnavailable, Unavailable
from cyme.hosting.joining.use_cases import Joining
from cyme.hosting.rotation.interfaces import Secrets
from cyme.hosting.rotation.rules import SecretOffer, SecretStanding, Succession, unsettled
from cyme.models.access import Caller, Role, require
from cyme.models.records import BranchId
from cyme.peers.remote import remote
from cyme.watching.diagnosis.rules.findings import Cause, Finding

#: The timeout for the branches to answer one step, and the time that they have to follow.
STEP_TIMEOUT_S: Final = 4.0
FOLLOWING_TIMEOUT_S: Final = 15.0
#: A branch that is only cut off has shown that by this many seconds after its failure.
SIGNS_AWAITED_S: Final = timer_s(12.0)

_SWITCH_POLL_S: Final = 0.1
_ACTION: Final = "change the cluster's secret"


class RotationPlan(Struct, frozen=True, kw_only=True):
    branches: list[BranchId]  # those that get the new secret
    shut_out: list[BranchId]
    join_tokens: list[str]
    is_unfinished: bool


class Rotated(Struct, frozen=True, kw_only=True):
    plan: RotationPlan
    unconfirmed: list[BranchId]  # they have the new secret, and have not been seen to use it
    stale_files: Mapping[BranchId, str]


class Rotation(UseCases):
    def __init__(
        self,
        context: Context,
        given: Secrets | None,  # None without a running branch
        joining: Joining,
        parted: Callable[[], Collection[BranchId]],
    ) -> None:
        super().__init__(context)
        self._given = given
        self._joining = joining
        self._parted = parted
        self._proposing = Semaphore()
        self._without_chain: set[BranchId] = set()

    def _secrets(self) -> Secrets:
        if self._given is None:
            raise Conflict("Only a running branch can change the cluster's secret.")
        return self._given

    def plan(self, *, caller: Caller) -> RotationPlan:
        """Return what a rotation would do now; raise ``Unavailable`` if that is not clear yet."""
        require(caller, Role.ADMIN, _ACTION)
        self.secret_standing_here()  # ``ask_all`` would report its error as silence
        self._check_unfenced()
        present = sorted(self._peers.present())
        standings = self._standings(present)
        # The evidence outlasts a restart for some seconds, and a present branch gets the offer.
        if parted := sorted({it for each in standings.values() for it in each.parted} - {*present}):
            raise Conflict(
                f"A partition separates {listed(parted)} from other branches. Nothing was changed. "
                "Repair the network first. To shut a branch out, run 'cyme delete branch' first."
            )
        failed_before = self._clock.wall() - SIGNS_AWAITED_S
        if why := unsettled(present, standings, self._peers.infos(), failed_before):
            raise Unavailable(f"The secret cannot change yet: {why}.")
        known = {*self._members.ids(), *self._members.remembered()}
        return RotationPlan(
            branches=present,
            shut_out=sorted(known.difference(present)),
            join_tokens=self._joining.join_tokens(caller=caller),
            is_unfinished=any(each.has_offer for each in standings.values()),
        )

    def rotate(self, shut_out: Collection[str], *, caller: Caller) -> Rotated:
        """Change the secret. ``shut_out`` names the absent branches that the caller gives up."""
        require(caller, Role.ADMIN, _ACTION)
        if self._proposing.locked():
            raise Unavailable("Another change of the secret is in progress.")
        with self._proposing:
            self.learn_chain()
            plan = self.plan(caller=caller)
            if unnamed := [each for each in plan.shut_out if each not in shut_out]:
                raise Conflict(
                    f"The change would also shut out {listed(unnamed)}. Nothing was changed. "
                    "Repeat it if you accept that."
                )
            if self._switch(plan.branches):
                out = f" (without {listed(plan.shut_out)})" if plan.shut_out else ""
                self._writes.record("secret.rotated", caller, f"the cluster's secret changed{out}")
            standings = self._standings(plan.branches, FOLLOWING_TIMEOUT_S)
            self._joining.end_join_tokens(plan.join_tokens, caller=caller)
        return Rotated(
            plan=plan,
            unconfirmed=[each for each in plan.branches if each not in standings],
            stale_files={id_: it.stale_file for id_, it in standings.items() if it.stale_file},
        )

    def _switch(self, branches: Collection[BranchId]) -> bool:
        """Offer a secret and switch to it; return False if a concurrent offer has won."""
        secrets = self._secrets()
        here = self._peers.here
        infos = map(self._peers.info, sorted(branches, key=lambda each: each != here))
        offer = secrets.propose(here, [it.address for it in infos if it and it.address])
        stored = self._peers.ask_all(
            branches, self.store_secret_here, offer=offer, timeout_s=STEP_TIMEOUT_S
        )
        lacking = sorted({*branches, *self._peers.present()} - stored.keys())
        if not lacking and secrets.decide(offer):
            return True
        for branch in sorted(stored.failed_with(StorageUnavailable)):
            raise Conflict(
                f"The branch {branch} cannot store the new secret, so the old one stays in use. "
                f"{stored.errors[branch].detail}"
            )
        with gevent.Timeout(STEP_TIMEOUT_S, False):
            while len(secrets.offers) > 1:
                gevent.sleep(_SWITCH_POLL_S)
        if secrets.fingerprint != offer.replaces:
            return False
        why = f"{listed(lacking)} did not confirm" if lacking else "another change has replaced"
        raise Unavailable(f"The old secret is still in use, because {why} the new one.")

    def _standings(
        self, branches: Collection[BranchId], timeout_s: float = STEP_TIMEOUT_S
    ) -> Results[BranchId, SecretStanding]:
        """Return the standings of the branches that use this branch's secret within a time."""

        def ask(branch: BranchId) -> SecretStanding:
            while True:
                standing = self._peers.ask(branch, self.secret_standing_here, timeout_s=timeout_s)
                if standing.fingerprint == self._secrets().fingerprint:
                    return standing
                gevent.sleep(_SWITCH_POLL_S)

        return for_all(branches, ask, timeout_s=timeout_s)

    def learn_chain(self) -> None:
        """Fetch the earlier authorities, without which a new branch would refuse old logins."""
        if self._secrets().lacks_chain:
            others = set(self._peers.others())
            chains = self._peers.ask_all(
                others - self._without_chain, self.authority_chain_here, timeout_s=SHARE_TIMEOUT_S
            )
            self._secrets().learn_chain(max(chains.values(), key=len, default=()))
            self._without_chain = others & {*self._without_chain, *chains}

    def findings(self) -> list[Finding]:
        """Report an unfinished rotation, unless its proposer can do that."""
        if self._given is None or not self._given.offers or self._proposing.locked():
            return []
        proposer = self._given.offers[-1].proposer
        return [] if proposer in self._peers.others() else [unfinished(proposer)]

    @remote(writes=False)
    def secret_standing_here(self) -> SecretStanding:
        return SecretStanding(
            fingerprint=self._secrets().fingerprint,
            present=tuple(self._peers.present()),
            parted=tuple(each for each in self._parted() if self._peers.info(each)),
            has_offer=bool(self._secrets().offers),
            stale_file=self._secrets().stale_file,
        )

    @remote(writes=True, is_idempotent=True)
    def store_secret_here(self, offer: SecretOffer) -> None:
        self._secrets().store(offer)

    @remote(writes=False)
    def authority_chain_here(self) -> tuple[Succession, ...]:
        return self._secrets().chain


def unfinished(proposer: str) -> Finding:
    return Finding(
        cause=Cause.ROTATION_UNFINISHED,
        reason=f"The change of the secret that {proposer} has begun is not finished.",
        advice="The old secret and the join tokens still work. Run 'cyme rotate-secret'.",
        observation="the old secret is still in use",
    )
