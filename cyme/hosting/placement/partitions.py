"""Tells a branch that this one cannot reach from a branch that is gone.

A silent branch runs if a third branch reaches it, or if it leaves *signs* at a broker. A branch
leaves signs only while it misses others, so a healthy cluster pays nothing for these checks.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from hashlib import sha256
from typing import Final

from cyme.base.greenlets.gather import for_all
from cyme.base.text.words import listed
from cyme.brokers.interfaces import Inspections
from cyme.brokers.monitors import Brokers
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import OwnerUnreachable
from cyme.models.branches import BranchState
from cyme.models.records import BranchId, Broker
from cyme.peers.remote import remote
from cyme.watching.reachability.brokers import REACH_TIMEOUT_S, WITNESSES_MAX
from cyme.watching.reachability.rules import is_outnumbered, is_shared

#: The most brokers that get signs, and the most branches that one check looks for in each way.
BROKERS_MAX: Final = 2
BRANCHES_MAX: Final = 32

_MISSED: Final = frozenset({BranchState.SUSPECT, BranchState.FAILED})


class Partitions(UseCases):
    def __init__(
        self,
        context: Context,
        brokers: Brokers,
        inspections: Inspections,
        unheard: Callable[[], Collection[BranchId]],
    ) -> None:
        super().__init__(context)
        self._brokers = brokers
        self._inspections = inspections
        self._unheard = unheard
        self._reasons: Mapping[BranchId, str] = {}

    def parted(self) -> dict[BranchId, str]:
        """Return the branches that run behind a partition, each with the evidence."""
        return {branch: reason for branch, reason in self._reasons.items() if reason}

    def check(self) -> None:
        doubted = self._doubted()
        infos = {it.id: it for it in self._peers.infos() if it.id != self._peers.here}
        present = [it for it in infos if it in doubted and not infos[it].is_absent]
        reasons: dict[BranchId, str] = {}
        if present:  # asking them takes seconds, and the other side should not wait for the signs
            self._reasons = {**self._reasons, **self._of_failed()}
            reasons = for_all(
                present[:BRANCHES_MAX], self._of_present, timeout_s=4 * REACH_TIMEOUT_S
            )
        self._reasons = reasons | self._of_failed()

    def _doubted(self) -> set[BranchId]:
        return {*self._peers.unanswered, *self._unheard()}

    # --- a branch that is still in the cluster ---------------------------------------------------

    def _of_present(self, branch: BranchId) -> str:
        """Return what does not pass between this branch and another; empty without evidence."""
        here = self._peers.here
        if self.reaches_branch_here(branch, timeout_s=REACH_TIMEOUT_S):
            if branch in self._unheard():
                return f"{here} gets no heartbeats of {branch}, but its calls arrive"
            return ""
        others = self._peers.ranking(branch, lambda it: it.is_alive and it.id not in {here, branch})
        call = self.reaches_branch_here
        info = self._peers.info(branch)
        answers = self._peers.ask_all(
            others[:WITNESSES_MAX], call, to=branch, timeout_s=REACH_TIMEOUT_S
        )
        witnesses = sorted(each for each, reaches in answers.items() if reaches)
        if info is None:
            return ""
        fault = f"{here} cannot reach {branch} at {info.address}"
        if not witnesses:
            is_heard = not answers and info.heard_s < REACH_TIMEOUT_S
            return f"{fault}, but hears from it" if is_heard else ""
        back = self._peers.ask_all(
            witnesses[:1], call, to=here, by=branch, timeout_s=REACH_TIMEOUT_S
        )
        fault = f"{fault}, but {listed(witnesses)} can"
        if any(back.values()):
            return f"{fault}, and {branch} reaches {here}: only one direction is closed"
        return fault

    @remote(writes=False)
    def reaches_branch_here(
        self, to: BranchId, by: BranchId | None = None, *, timeout_s: float
    ) -> bool:
        """Return whether a branch answers this one, or else the branch ``by``."""
        try:
            if by is not None:
                return self._peers.ask(by, self.reaches_branch_here, to=to, timeout_s=timeout_s)
            self._peers.check_answers(to, timeout_s=timeout_s)
        except OwnerUnreachable:
            return False
        return True

    # --- a branch that counts as failed ----------------------------------------------------------

    def _of_failed(self) -> dict[BranchId, str]:
        """Leave signs for the branches that report this one, and look for the signs of others.

        A sign names its reader. Otherwise a branch that missed a third one, and then died, would
        seem to run. A branch that hears nobody is slow to count others as failed, so it leaves its
        signs as soon as it misses them.
        """
        infos = self._peers.infos()
        doubted = self._doubted()
        # Machines that died earlier must not crowd out those behind a partition.
        infos.sort(key=lambda it: (it.is_gone, -it.since))
        failed = [it for it in infos if it.state is BranchState.FAILED]
        missed = [it for it in infos if it.state in _MISSED or (it.is_alive and it.id in doubted)]
        if not missed:
            return {}
        here = self._peers.here
        sign = self._sign
        readers = {
            reader
            for some in (missed, [it for it in missed if not it.is_gone], missed[:WITNESSES_MAX])
            for reader in self._peers.ranking_among(f"branch {here}", some)[:WITNESSES_MAX]
        }
        own = [sign(here, each) for each in sorted(readers)]
        reported = [it.id for it in failed if self._peers.is_first(f"branch {it.id}")]
        by_sign = {sign(each, here): each for each in reported[:BRANCHES_MAX]}
        return {
            by_sign[seen]: (
                f"{here} and {by_sign[seen]} cannot reach each other, but both use the broker "
                f"{broker.masked_url}"
            )
            for broker in self._brokers_for_signs()
            for seen in self._inspections.swap_signs(
                broker, own, list(by_sign), timeout_s=REACH_TIMEOUT_S
            )
        }

    def _sign(self, writer: str, reader: str) -> str:
        return sha256(repr((self._members.view().name, writer, reader)).encode()).hexdigest()[:16]

    def _brokers_for_signs(self) -> list[Broker]:
        usable = [it for it, view in self._brokers.views() if view.up and it.kind.has_identity]
        return sorted(usable, key=lambda each: each.masked_url)[:BROKERS_MAX]

    # --- which side decides ----------------------------------------------------------------------

    def must_yield(self, involved: Collection[str]) -> bool:
        """Return whether the other side of a partition may go on with the work of some branches."""
        here = self._peers.here
        infos = self._peers.infos()
        failed = {it.id for it in infos if it.state is BranchState.FAILED and it.id in involved}
        if not failed:
            return False
        counted = [it for it in self._peers.counted() if it.state is not BranchState.LEFT]
        # The branches behind a cut do not count as failed at the same moment.
        alive = [it.id for it in counted if it.is_alive and it.id != here]
        answering = for_all(
            alive[:BRANCHES_MAX],
            lambda each: self._peers.check_answers(each, timeout_s=REACH_TIMEOUT_S),
            timeout_s=REACH_TIMEOUT_S,
        )
        ours = {here, *answering, *(alive[BRANCHES_MAX:] if answering else ())}
        silent = {it.id for it in counted} - ours
        if len(ours) > len(silent | failed):
            return False
        if brokers := [it for it in self._brokers_for_signs() if not it.is_embedded]:
            return is_outnumbered(ours, self._with_signs(silent | failed, ours, brokers))
        has_lost_broker = any(it.up is False and is_shared(at) for at, it in self._brokers.views())
        return has_lost_broker or len(ours) < len(silent)

    def _with_signs(
        self, writers: Collection[BranchId], readers: Collection[BranchId], brokers: list[Broker]
    ) -> set[BranchId]:
        """Return the branches that run, as their signs for this side show."""
        infos = [it for it in self._peers.infos() if it.id in readers]
        by_sign = {
            self._sign(each, self._peers.ranking_among(f"branch {each}", infos)[0]): each
            for each in writers
        }
        return {
            by_sign[seen]
            for broker in brokers
            for seen in self._inspections.swap_signs(
                broker, [], list(by_sign), timeout_s=REACH_TIMEOUT_S
            )
        }
