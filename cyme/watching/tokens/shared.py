"""The tokens of the cluster, as one branch knows them."""

from __future__ import annotations

import logging
from collections.abc import Collection, Iterable
from contextlib import suppress
from datetime import UTC, datetime
from functools import cached_property, partial
from itertools import chain
from pathlib import Path
from typing import Final

from msgspec import Struct

from cyme.base.clock import Clock
from cyme.base.greenlets.gather import Results
from cyme.base.greenlets.threads import in_thread
from cyme.base.text.words import duration, listed
from cyme.controller.shared_list import SHARE_TIMEOUT_S, SharedList
from cyme.errors import (
    REPEAT,
    Conflict,
    CymeError,
    NotAuthenticated,
    NotFound,
    Unavailable,
)
from cyme.models.access import TokenInfo
from cyme.models.cluster import Members
from cyme.models.records import BranchId
from cyme.peers.peers import Peers
from cyme.peers.remote import remote
from cyme.store.interfaces import TokenKeeping
from cyme.values import replace
from cyme.watching.tokens.catch_up import CatchUp, Standing
from cyme.watching.tokens.outlived import OutlivedFile
from cyme.watching.tokens.pending import changes_in
from cyme.watching.tokens.rules import (
    USE_PERIOD_S,
    ClusterToken,
    Purpose,
    State,
    TokenName,
    hash_in,
    merged,
    state_of,
    valid_in,
    without_support,
)

logger = logging.getLogger(__name__)

#: A new revocation also ends an own token that a clock dates up to this many seconds after it.
_SLACK_S: Final = 86_400.0

_NOUNS: Final = {Purpose.ACCESS: "token", Purpose.LOGIN: "invitation", Purpose.JOIN: "join token"}
_USES: Final = {
    Purpose.ACCESS: "an access token, for requests",
    Purpose.LOGIN: "an invitation, for 'cyme login'",
    Purpose.JOIN: "a join token, for 'cyme-branch join'",
}
_ASK: Final = "Ask an administrator for a new one."


class TokenList(Struct, frozen=True):
    """The answer of a branch to an exchange."""

    names: tuple[TokenName, ...]
    standing: Standing
    has_details: bool = True  # without this mark, Cyme 0.7 expects that fields were dropped
    has_support: bool = False  # Cyme 0.7 drops that field of a token

    def kept_of(self, names: tuple[TokenName, ...]) -> tuple[TokenName, ...]:
        """Return what the branch that has answered can keep of a list."""
        return names if self.has_support else without_support(names)


class SharedTokens:
    """Keeps the tokens in a file, or in memory if ``path`` is None.

    Attributes:
        doomed: The names of the branch's own tokens that are revoked, but still in their file.
    """

    def __init__(
        self,
        path: Path | None,
        *,
        own: TokenKeeping,
        members: Members,
        peers: Peers,
        clock: Clock,
        outlived_path: Path | None = None,
    ) -> None:
        self.doomed: set[str] = set()
        self._own = own
        self._members = members
        self._peers = peers
        self._clock = clock
        self._outlived = OutlivedFile(outlived_path)
        self._parted: Collection[str] = ()
        #: The tokens whose latest use is not in the list yet. A request waits for no disk.
        self._used: dict[str, ClusterToken] = {}
        self._names: dict[str, TokenName] = {}
        self._by_digest: dict[str, tuple[ClusterToken, bool]] = {}  # and whether it is revoked
        #: The names with a new revocation that the own tokens have not been searched for.
        self._unswept: dict[str, float] = {}  # the slack of each
        self._is_indexed = False
        self._list = SharedList[TokenName](
            what="tokens",
            path=path,
            items_type=tuple[TokenName, ...],
            merged=lambda ours, theirs: merged(ours, theirs, now=clock.wall()),
            peers=peers,
            exchange=self._exchange,
            changed=self._index,
        )
        self.writing = self._list.writing

    @cached_property
    def _catch_up(self) -> CatchUp:
        return CatchUp(self._peers.here, self._outlived.read())

    def names(self) -> tuple[TokenName, ...]:
        self._list.load()
        return self._list.items

    def named(self, name: str) -> TokenName:
        self._list.load()
        return self._names.get(name, TokenName(name))

    def own_named(self, name: str) -> TokenInfo | None:
        """Return the branch's own token of a name. A fault of its file blocks no revocation."""
        with suppress(CymeError):
            return next((each for each in in_thread(self._own.list) if each.name == name), None)
        return None

    def is_in_use(self) -> bool:
        """Return whether the cluster has tokens, as far as this branch can know."""
        return bool(self.names()) or not self._is_whole()

    def has(self, digest: str) -> bool:
        self._list.load()
        return digest in self._by_digest

    def token(self, digest: str) -> ClusterToken:
        """Return a token that was just made. A crowded list forgets it if it is revoked."""
        if not self.has(digest):
            raise Conflict("The name of the token was revoked meanwhile. Create it again.")
        token, _ = self._by_digest[digest]
        return token

    def check(self, digest: str, purpose: Purpose) -> ClusterToken:
        """Return a valid token; raise ``NotAuthenticated``, or ``Unavailable`` while behind."""
        self._list.load()
        noun = _NOUNS[purpose]
        token, is_revoked = self._by_digest.get(hash_in(digest), (None, False))
        if token is None:
            self.check_caught_up()
            raise NotAuthenticated(f"The {noun} is unknown. Check that it was copied whole. {_ASK}")
        if token.purpose is not purpose:
            raise NotAuthenticated(f"This is {_USES[token.purpose]}. Use {_USES[purpose]}.")
        now = self._clock.wall()
        state = state_of(token, now, is_revoked=is_revoked)
        if state is State.VALID:
            self.check_caught_up()
            may_warn = token.expires_at is not None and purpose is not Purpose.LOGIN
            if may_warn and now >= token.used_at + USE_PERIOD_S:
                self._used[digest] = replace(token, used_at=now)
            return token
        fate = "was used already" if state is State.USED else "was revoked"
        if state is State.EXPIRED:
            fate = f"expired on {datetime.fromtimestamp(token.expires_at or 0, UTC):%F at %T} UTC"
        raise NotAuthenticated(f"The {noun} {token.name!r} {fate}. {_ASK}")

    def check_caught_up(self) -> None:
        """Raise ``Unavailable`` if this branch may have missed a revocation."""
        catch_up = self._catch_up
        is_same_stay = catch_up.returned_at == self._members.returned_at()
        if is_same_stay and catch_up.has_caught_up and not catch_up.lost:
            return
        self.check_whole()
        self._observe()
        awaited = catch_up.awaited()
        if not awaited:
            return
        absent = [each for each in awaited if self._peers.is_absent(each)]
        remedy = f"That takes a moment, so {REPEAT}."
        repeats = [REPEAT]
        if absent:
            delete = f"delete a branch that is gone for good: cyme delete branch {absent[0]}"
            remedy = f"Start {listed(absent)}, or {delete}."
            repeats = []
        elif unreadable := catch_up.unreadable():
            remedy = f"Branch {unreadable[0]} cannot read its file; see its log."
            repeats = []
        raise Unavailable(
            f"Branch {self._peers.here!r} was away and may have missed a revocation, so it accepts "
            f"no token of the cluster until it has the tokens of {listed(awaited)}. {remedy} The "
            "token in admin.token in its directory always works.",
            retry_after_s=1.0 if repeats else 5.0,
        ).suggesting(*repeats)

    def refusal(self, *, only_lasting: bool = False) -> str:
        """Return a clause about why this branch refuses valid tokens; empty if it does not."""
        if not self.is_in_use():
            return ""
        if not self._is_whole():
            return "it cannot read their file"
        self._observe()
        awaited = self._catch_up.awaited()
        unreadable = self._catch_up.unreadable()
        if only_lasting:
            silent = {*unreadable, *self._peers.unanswered}
            awaited = [it for it in awaited if it in silent or self._peers.is_absent(it)]
        return f"it was away, and {listed(awaited)} may know of a revocation" if awaited else ""

    def expiries(self, app: str | None = None) -> list[str]:
        """Return a clause for each token in use that expires soon, or for those of one app."""
        now = self._clock.wall()
        valid = valid_in(self.names(), now)
        with_latest_uses = [self._used.get(hash_in(token.digest), token) for token in valid]
        clauses = []
        for token in sorted(with_latest_uses, key=lambda it: it.expires_at or now):
            if token.is_about_to_expire(now) and app in {None, token.app}:
                noun = _NOUNS[token.purpose]
                left = duration((token.expires_at or now) - now)
                clauses.append(f"the {noun} {token.name}, which is in use, expires in {left}")
        return clauses

    def note_parted(self, branches: Collection[str]) -> None:
        """Note the branches that run behind a partition. This one does not outlive them."""
        self._parted = branches

    def keep_outlived(self) -> None:
        """Store which branches the next start need not wait for."""
        self._observe()
        if self._catch_up.outlived != self._outlived.stored:
            with self.writing:
                self._outlived.keep(self._catch_up.outlived)

    def has_unshared_changes(self) -> bool:
        """Return whether a command or a request has left work for the next round."""
        return bool(self._own.pending() or self._used or self._unswept)

    def take_pending(self) -> list[TokenName]:
        """Merge the changes of ``cyme-branch token``, and return those that are new."""
        if not self._own.pending() or not self._is_whole():
            return []
        with self.writing:
            texts = self._own.pending()
            before = self._names
            changes = changes_in(texts)
            self.take(changes)
            with suppress(CymeError):  # they stay pending until the list is on the disk
                self._list.merge(())  # raises unless the file can be written
                in_thread(partial(self._own.drop_pending, texts))
            return [it for it in changes if before.get(it.name) != self._names.get(it.name)]

    def check_whole(self) -> None:
        if not self._is_whole():
            raise Unavailable(
                f"Branch {self._peers.here!r} cannot read {self._list.path}, which may contain a "
                "revocation, and waits for a branch that has caught up. If there is none, restore "
                "the file or remove it, restart the branch, and repeat the latest revocations. The "
                "token in admin.token in its directory always works."
            )

    def change(self, *names: TokenName) -> None:
        """Store changes that this branch makes."""
        self.check_whole()
        self._list.merge(names)

    def share(self) -> None:
        """Exchange the tokens with the branches that lack them."""
        self._list.load()
        self._observe()
        if used := dict(self._used):
            self.take([TokenName(each.name, (each,)) for each in used.values()])
            self._used = {key: each for key, each in self._used.items() if key not in used}
        self._list.share(again=not self._catch_up.has_caught_up)
        self.keep_outlived()
        self._sweep()

    def others(self) -> set[BranchId]:
        """Return all other branches, also those that only an earlier life has met."""
        return {*self._members.ids(), *self._members.remembered()} - {self._peers.here}

    def lacking(self) -> list[BranchId]:
        """Return the known branches that have not confirmed the latest list."""
        return sorted(self.others() - self._list.confirmed())

    @remote(writes=False)  # merging twice changes nothing
    def merge_tokens_here(self, names: tuple[TokenName, ...]) -> TokenList:
        if self._is_whole():
            self.take(names)
        self.keep_outlived()  # before it vouches for a branch that has returned
        standing = self._catch_up.standing(is_whole=self._is_whole())
        return TokenList(self._list.items, standing, has_support=True)

    def _exchange(
        self, branches: list[BranchId], ours: tuple[TokenName, ...]
    ) -> Results[BranchId, tuple[TokenName, ...]]:
        asked_in = self._catch_up.returned_at
        answers = self._peers.ask_all(
            branches, self.merge_tokens_here, names=ours, timeout_s=SHARE_TIMEOUT_S
        )
        lists = Results[BranchId, tuple[TokenName, ...]]()
        lists.errors.update(answers.errors)
        standings: dict[BranchId, Standing] = {}
        # An unreadable file stays as it is until a list can replace it, also across restarts.
        if self._is_whole() or any(each.standing.has_caught_up for each in answers.values()):
            for branch, answer in answers.items():
                lists[branch] = answer.names
                standings[branch] = answer.standing
            if answers:
                self.take(chain.from_iterable(lists.values()))
            for branch, each in answers.items():
                if each.names == each.kept_of(self._list.items):
                    lists[branch] = self._list.items  # it has all that it can keep
        self._catch_up.note(asked_in, standings)
        return lists

    def take(self, names: Iterable[TokenName]) -> None:
        """Merge the changes of others. A revocation takes effect on a full disk too."""
        self._list.merge(names, must_write=False)
        self._sweep()

    def _is_whole(self) -> bool:
        self._list.load()
        return not self._list.is_unreadable

    def _observe(self) -> None:
        members = self._members
        self._catch_up.observe(
            members.returned_at(), self._peers.infos(), members.remembered(), self._parted
        )
        self._catch_up.decide(is_whole=self._is_whole(), is_empty=not self._list.items)

    def _index(self) -> None:
        before = self._names
        self._names = {each.name: each for each in self._list.items}
        by_digest = {}
        for name in self._names.values():
            for token in name.tokens:
                by_digest[hash_in(token.digest)] = (token, name.is_revoked(token))
        self._by_digest = by_digest
        for name in self._names.values():
            earlier = before.get(name.name, TokenName(name.name))
            earlier_ids = {each.id for each in earlier.revocations}
            if any(each.id not in earlier_ids for each in name.revocations):
                # The last life may have ended between storing a revocation and applying it.
                self._unswept[name.name] = _SLACK_S if self._is_indexed else 0.0
        self._is_indexed = True

    def _sweep(self) -> None:
        """Remove the copies of newly revoked tokens from this branch's own tokens."""
        if not self._unswept:
            return
        with self.writing:
            try:
                self.doomed = self._revoked_own_names()
                for name in self.doomed:
                    with suppress(NotFound):
                        in_thread(partial(self._own.revoke, name))
            except CymeError as exc:
                logger.debug("a revoked token stays in its file for now: %s", exc.detail)
            else:
                self.doomed = set()
                self._unswept = {}

    def _revoked_own_names(self) -> set[str]:
        here = self._peers.here
        now = self._clock.wall()
        names = set()
        for own in in_thread(self._own.list):
            slack_s = self._unswept.get(own.name)
            if slack_s is None:
                continue
            if self.named(own.name).ends_own(here, own, now, slack_s=slack_s):
                names.add(own.name)
        return names
