"""The one way to ask other branches, to answer them, and to choose one of them.

Laws:

* A call is a method with the decorator ``@remote``. This branch runs its own calls directly.
* The branch that is asked does the work. It does not check again whether it is in charge, because
  its view of the cluster may differ from the caller's.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Mapping
from typing import Final, TypeVar, cast

from gevent import GreenletExit

from cyme.base.greenlets.gather import Results, for_all
from cyme.errors import CymeError, DeadlineExceeded, NotSupported, OwnerUnreachable, Unavailable
from cyme.models.branches import ABSENT, BranchInfo, BranchState, is_before
from cyme.models.cluster import Members
from cyme.models.records import BranchId
from cyme.peers.late_branches import note_late
from cyme.peers.ranking import ranking
from cyme.peers.remote import CALLS
from cyme.values import replace

logger = logging.getLogger(__name__)

#: The ``Retry-After`` for a request that needs an absent branch. A takeover may be done by then.
ABSENT_RETRY_AFTER_S: Final = 15.0
#: The fraction of a calling branch's timeout that is reserved for the reply, and its maximum in
#: seconds. The caller then learns why a call took too long before it times out itself.
ANSWER_PART: Final = 0.1
ANSWER_RESERVE_S_MAX: Final = 0.5
#: Maximum number of characters of an unknown call's name that the error quotes.
NAME_CHARS_MAX: Final = 64
#: A call without arguments that a branch answers at once.
_PING: Final = "vitals_here"

T = TypeVar("T")


class Peers:
    """The branches of the cluster, as the branch ``here`` calls them."""

    def __init__(self, members: Members, here: str) -> None:
        self.here = BranchId(here)
        #: The branches whose latest call got no answer.
        self.unanswered: set[BranchId] = set()
        self._members = members
        self._served: dict[str, object] = {}
        self._listeners: list[Callable[[object], None]] = []

    # --- who is there ----------------------------------------------------------------------------

    def info(self, branch: str) -> BranchInfo | None:
        return self._members.info(branch)

    def infos(self) -> list[BranchInfo]:
        """Return all known branches, including this one and those that are absent."""
        return [info for each in self._members.ids() if (info := self.info(each))]

    def counted(self) -> list[BranchInfo]:
        """Return the branches that are present or expected back, without those that are gone."""
        return [info for info in self.infos() if not info.is_gone]

    def others(self) -> list[BranchId]:
        """Return the other branches that have not failed or left."""
        return [info.id for info in self.infos() if info.id != self.here and not info.is_absent]

    def present(self) -> list[BranchId]:
        return [self.here, *self.others()]

    def is_absent(self, branch: str) -> bool:
        """Return whether a branch is unknown, has failed or has left."""
        info = self.info(branch)
        return info is None or info.is_absent

    def check_present(self, branch: BranchId, advice: str = "Start it, and try again.") -> None:
        if branch != self.here and self.is_absent(branch):
            info = self.info(branch)
            why = "is unknown" if info is None else f"has {ABSENT[info.state]}"
            raise OwnerUnreachable(
                f"This request needs branch {branch!r}, which {why}. Nothing was sent to it. "
                f"{advice}",
                retry_after_s=ABSENT_RETRY_AFTER_S,
            )

    def check_knows(self, branches: Iterable[BranchId], call: Callable[..., object]) -> None:
        """Raise ``NotSupported`` if a branch still runs a version that lacks a call."""
        since = CALLS[call.__name__].since
        if since is None:
            return
        for info in filter(None, map(self.info, branches)):
            if is_before(info.version, since):
                raise NotSupported(
                    f"Branch {info.id!r} still runs Cyme {info.version}, which cannot do this. "
                    "Finish the upgrade, and try again."
                )

    def check_answers(self, branch: BranchId, *, timeout_s: float) -> None:
        """Check that another branch answers, before a call that may take long."""
        try:
            self._forward(branch, _PING, {}, timeout_s)
        except DeadlineExceeded as exc:
            raise OwnerUnreachable(
                f"Branch {branch!r} does not answer, so nothing was changed. Try again."
            ) from exc

    # --- asking ----------------------------------------------------------------------------------

    def ask(
        self,
        branch: BranchId,
        call: Callable[..., T],
        /,
        *,
        timeout_s: float,
        **arguments: object,
    ) -> T:
        """Return the result of a call on a branch, or raise its error or ``OwnerUnreachable``."""
        if branch == self.here:
            return call(timeout_s=timeout_s, **arguments)
        self.check_present(branch)
        self.check_knows([branch], call)
        result = self._forward(branch, call.__name__, arguments, timeout_s)
        for listener in self._listeners:
            listener(result)
        return cast(T, result)

    def ask_all(
        self,
        branches: Iterable[BranchId],
        call: Callable[..., T],
        /,
        *,
        timeout_s: float,
        own: Callable[..., T] | None = None,
        **arguments: object,
    ) -> Results[BranchId, T]:
        """Ask several branches concurrently.

        ``late_branches`` learns of the present ones that do not answer.

        Args:
            own: Replaces the call on this branch, whose result need not fit into a message.
        """

        def ask(branch: BranchId) -> T:
            chosen = own if own and branch == self.here else call
            return self.ask(branch, chosen, timeout_s=timeout_s, **arguments)

        asked = list(branches)
        answers = for_all(asked, ask, timeout_s=timeout_s)
        late = set(asked) - answers.keys() - answers.errors.keys()
        late |= answers.failed_with(Unavailable) | answers.failed_with(DeadlineExceeded)
        note_late(each for each in late if each == self.here or not self.is_absent(each))
        return answers

    def _forward(
        self, branch: BranchId, call: str, arguments: Mapping[str, object], timeout_s: float
    ) -> object:
        try:
            result = self._members.forward(branch, call, arguments, timeout_s=timeout_s)
        except (OwnerUnreachable, GreenletExit):  # the latter: its caller has given up
            self.unanswered.add(branch)
            raise
        self.unanswered.discard(branch)
        return result

    def listen(self, listener: Callable[[object], None]) -> None:
        """Register a callback for every result that another branch returns."""
        self._listeners.append(listener)

    # --- choosing --------------------------------------------------------------------------------

    def ranking(
        self, key: str, able: Callable[[BranchInfo], bool] = lambda _: True
    ) -> list[BranchId]:
        """Return the able branches in their order for a key. No branch is asked."""
        return ranking(key, filter(able, self.infos()))

    def ranking_among(self, key: str, branches: Iterable[BranchInfo]) -> list[BranchId]:
        """Return some branches, even failed ones, in the order that they have among themselves."""
        return ranking(key, (replace(each, state=BranchState.ALIVE) for each in branches))

    def share_machine(self, one: BranchId, other: BranchId) -> bool:
        """Return whether two branches run on one machine, as far as their addresses show."""
        return len({info.machine if info else "" for info in map(self.info, (one, other))}) == 1

    def is_first(self, key: str, able: Callable[[BranchInfo], bool] = lambda _: True) -> bool:
        return self.ranking(key, able)[:1] == [self.here]

    def in_charge(
        self,
        key: str,
        check: Callable[[BranchId], object],
        suits: Callable[[BranchId], bool] = lambda _: True,
    ) -> BranchId:
        """Return the first live branch for a key that passes a check, or else this branch.

        So the next branch takes over within seconds and without an election. ``check`` asks another
        branch, and raises if that is silent or unable.
        """
        for branch in self.ranking(key, lambda info: info.is_alive and suits(info.id)):
            if branch == self.here:
                break
            try:
                check(branch)
            except CymeError as exc:
                logger.debug("branch %s is not in charge of the %s: %s", branch, key, exc.detail)
            else:
                return branch
        return self.here

    # --- answering -------------------------------------------------------------------------------

    def serve(self, *targets: object) -> None:
        """Answer other branches with the remote methods of some objects."""
        for target in targets:
            for cls in type(target).__mro__:
                self._served |= dict.fromkeys(CALLS.keys() & vars(cls), target)

    def unserved(self) -> set[str]:
        """Return the names of the remote methods that no object answers."""
        return CALLS.keys() - self._served.keys()

    def perform(self, method: str, arguments: Mapping[str, object], *, timeout_s: float) -> object:
        """Run a call for another branch, with its decoded arguments."""
        if method not in self._served:
            raise NotSupported(
                f"Branch {self.here!r} does not know the call {method[:NAME_CHARS_MAX]!r}. Run the "
                "same version of Cyme everywhere."
            )
        ours_s = timeout_s - min(ANSWER_RESERVE_S_MAX, timeout_s * ANSWER_PART)
        return getattr(self._served[method], method)(timeout_s=ours_s, **arguments)
