"""Decides which tokens of the cluster are valid, and merges the lists of branches.

Laws of the list:

* A revocation covers every token of its name whose issuer had not seen that revocation. So it wins
  over a concurrent creation, no clock takes part, and the name is free again afterwards.
* The token that an invitation becomes has seen only what the invitation had seen.
  If both sides of a partition redeem an invitation, the earlier token stays.
* The app of a token is a part of its digest.
* The details of a token, such as its makers, only grow.
* A token for support is a viewer's with a mark. Cyme 0.7 drops the mark, and a merge restores it.
* Only a crowded list forgets: revoked tokens, whose revocation stays, and names whose tokens all
  expired more than a week ago. The revocation of a token that never expires stays for ever.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Iterable, Sequence
from enum import StrEnum
from hashlib import sha256
from itertools import chain
from typing import Final

from msgspec import Struct

from cyme.errors import TooLarge
from cyme.models.access import FIRST_ADMIN, Role, TokenInfo
from cyme.models.records import BranchId
from cyme.values import replace

#: The most tokens and revocations, which must fit into one message, and where forgetting begins.
ENTRIES_MAX: Final = 1000
CROWDED: Final = 800
#: A full list has room for this many more tokens under names that were revoked.
REUSED_MAX: Final = 200
#: The names of all apps and makers must fit into that message too.
DETAIL_CHARS_MAX: Final = 100_000
REMEMBERED_S: Final = 7 * 86_400.0
LIFE_S_MAX: Final = 3650 * 86_400.0

#: The ``became`` of a token that was revoked without the others of its name.
ENDED: Final = "revoked"
#: A token names this many of its makers.
MAKERS_MAX: Final = 8

#: The status warns this long before the end of a token that was used within ``IN_USE_S``.
WARNING_S: Final = 7 * 86_400.0
IN_USE_S: Final = 35 * 86_400.0
#: A use is noted this often at most, because each note is a write on every branch.
USE_PERIOD_S: Final = 86_400.0

_TICK_S: Final = 0.001


class Purpose(StrEnum):
    """What a token is good for. Only ``ACCESS`` authenticates requests."""

    ACCESS = "access"
    LOGIN = "login"
    JOIN = "join"


#: A token whose whole life is no longer serves one occasion, so its end surprises nobody.
_OCCASION_S: Final = {Purpose.ACCESS: 600.0, Purpose.JOIN: 86_400.0, Purpose.LOGIN: math.inf}


class State(StrEnum):
    VALID = "valid"
    EXPIRED = "expired"
    USED = "used"
    REVOKED = "revoked"


class ClusterToken(Struct, frozen=True, kw_only=True):
    """A token without its secret. Moments are seconds since 1970 UTC.

    Attributes:
        role: Its ``Role.stored``. ``full_role`` tells support from a viewer.
        expires_at: None if it never expires.
        seen: The ids of the revocations of its name that its issuer knew.
        became: The digest of the token that an invitation was exchanged for, or ``ENDED``.
        copies: The branches that got it as a token of their own while they ran an early Cyme,
            each with the moment of creation that it reports.
        makers: The name of the token that made it, the name of that one's maker, and so on.
        invitation: The digest of the invitation that it came from.
        listed_at: The branches through whose route it was made, which also lists and revokes it.
        used_at: A recent use of a token that expires; 0 if no branch has seen one.
    """

    digest: str
    name: str
    role: Role
    purpose: Purpose
    issuer: BranchId
    created_at: float
    expires_at: float | None = None
    seen: tuple[str, ...] = ()
    became: str = ""
    copies: tuple[tuple[BranchId, float], ...] = ()
    makers: tuple[str, ...] = ()
    invitation: str = ""
    listed_at: tuple[BranchId, ...] = ()
    used_at: float = 0.0
    is_support: bool = False

    @property
    def full_role(self) -> Role:
        return Role.SUPPORT if self.is_support else self.role

    @property
    def app(self) -> str | None:
        """The only app that it is good for."""
        return self.digest.partition(":")[2] or None

    def is_about_to_expire(self, now: float) -> bool:
        """Return whether somebody relies on it, and it ends soon. Machines join only rarely."""
        if not self.used_at:
            return False
        end = _end(self.expires_at)
        is_in_use = self.purpose is Purpose.JOIN or now < self.used_at + IN_USE_S
        is_lasting = end > self.created_at + _OCCASION_S[self.purpose]
        return is_in_use and is_lasting and end <= now + WARNING_S


def hash_in(digest: str) -> str:
    return digest.partition(":")[0]


def for_app(digest: str, app: str | None) -> str:
    """Return the digest of a token that is good for one app, or with None for all."""
    return hash_in(digest) if app is None else f"{hash_in(digest)}:{app}"


class Revocation(Struct, frozen=True, order=True):
    """The latest revocation of a name on one branch. ``at`` grows, whatever the clock does.

    Attributes:
        until: When the last token that it covers expires; None for never.
    """

    branch: BranchId
    at: float
    until: float | None = None

    @property
    def id(self) -> str:
        return sha256(f"{self.branch}\n{self.at!r}".encode()).hexdigest()[:12]


class TokenName(Struct, frozen=True):
    """The tokens and revocations of one name."""

    name: str
    tokens: tuple[ClusterToken, ...] = ()
    revocations: tuple[Revocation, ...] = ()

    def is_revoked(self, token: ClusterToken) -> bool:
        return any(each.id not in token.seen for each in self.revocations)

    def state(self, token: ClusterToken, now: float) -> State:
        return state_of(token, now, is_revoked=self.is_revoked(token))

    def valid(self, now: float) -> list[ClusterToken]:
        return [each for each in self.tokens if self.state(each, now) is State.VALID]

    def issued(self, token: ClusterToken) -> TokenName:
        """Return the change that adds a token, which the revocations so far do not cover."""
        seen = tuple(each.id for each in self.revocations)
        return replace(self, tokens=(replace(token, seen=seen),))

    def revoked(self, branch: BranchId, now: float, own: TokenInfo | None = None) -> TokenName:
        """Return the change that revokes the name. ``own`` is the branch's token of that name."""
        earlier = [each.at for each in self.revocations]
        if own is not None:
            earlier.append(own.created_at)
        at = now
        if earlier:
            at = max(now, max(earlier) + _TICK_S)
        # Without a token in the list it is meant for copies, and those never expire.
        until = now if self.tokens and own is None else None
        return TokenName(self.name, revocations=(Revocation(branch, at, until),))

    def as_maker(self, now: float) -> tuple[str, ...]:
        """Return the makers of a token that this name makes."""
        makers = [self.name]
        for token in self.valid(now):
            makers += token.makers
        distinct = tuple(dict.fromkeys(makers))
        return distinct[:MAKERS_MAX]

    def ends_own(
        self,
        branch: BranchId,
        own: TokenInfo,
        now: float,
        *,
        slack_s: float = 0.0,
        only_known: bool = False,
    ) -> bool:
        """Return whether a branch's own token of this name is a copy that has to go.

        ``slack_s`` allows for a clock that was ahead when the copy was made. ``only_known`` spares
        all that no token lists as its copy. The first administrator's token has the same name on
        all branches, but is never a copy.
        """
        originals = {each for each in self.tokens if (branch, own.created_at) in each.copies}
        if originals:
            return originals.isdisjoint(self.valid(now))
        is_older = any(own.created_at <= each.at + slack_s for each in self.revocations)
        return is_older and not only_known and self.name != FIRST_ADMIN


def state_of(token: ClusterToken, now: float, *, is_revoked: bool) -> State:
    if is_revoked or token.became == ENDED:
        return State.REVOKED
    if token.became:
        return State.USED
    return State.EXPIRED if now >= _end(token.expires_at) else State.VALID


def valid_in(names: Iterable[TokenName], now: float) -> list[ClusterToken]:
    tokens = []
    for name in names:
        tokens += name.valid(now)
    return tokens


def redeemed(invitation: ClusterToken, digest: str, now: float) -> TokenName:
    """Return the change that exchanges an invitation for the token with a digest."""
    access = replace(
        invitation,
        digest=for_app(digest, invitation.app),
        purpose=Purpose.ACCESS,
        created_at=now,
        expires_at=None,
        invitation=invitation.digest,
    )
    return TokenName(invitation.name, (replace(invitation, became=access.digest), access))


def made_by(maker: str, names: Collection[TokenName], now: float) -> list[str]:
    """Return the names of the valid tokens that a name has made, also through other tokens."""
    tokens = valid_in(names, now)
    found = {maker}
    while True:
        made = {token.name for token in tokens if found.intersection(token.makers)}
        if made <= found:
            return sorted(found - {maker})
        found |= made


def without_support(names: Iterable[TokenName]) -> tuple[TokenName, ...]:
    """Return a list as Cyme 0.7 keeps it."""
    return tuple(
        replace(name, tokens=tuple(replace(token, is_support=False) for token in name.tokens))
        for name in names
    )


def entries(names: Iterable[TokenName]) -> int:
    """Count tokens and revocations. An unused invitation keeps room for the token it becomes."""
    count = 0
    for name in names:
        count += len(name.revocations)
        for token in name.tokens:
            is_unused_invitation = token.purpose is Purpose.LOGIN and not token.became
            count += 2 if is_unused_invitation else 1
    return count


def _detail_chars(names: Iterable[TokenName]) -> int:
    chars = 0
    for name in names:
        for token in name.tokens:
            details = (token.app or "", *token.makers, *token.listed_at)
            chars += sum(map(len, details))
    return chars


def check_room(names: Collection[TokenName], name: TokenName) -> None:
    """Raise ``TooLarge`` unless the list has room for one more entry of a name."""
    entries_max = ENTRIES_MAX + REUSED_MAX if name.revocations else ENTRIES_MAX
    if entries(names) >= entries_max or _detail_chars(names) > DETAIL_CHARS_MAX:
        raise TooLarge(
            f"The cluster's list of up to {ENTRIES_MAX} tokens and revocations is full. Expired "
            "tokens make room after a week. A revoked name keeps its place, and can be used again."
        )


def merged(*lists: Iterable[TokenName], now: float) -> tuple[TokenName, ...]:
    """Return all that the lists know. Their order and repetition do not matter."""
    versions: dict[str, list[TokenName]] = {}
    for each in chain(*lists):
        versions.setdefault(each.name, []).append(each)
    names = [_joined(versions[name]) for name in sorted(versions)]
    if entries(names) > CROWDED:
        names = [_thinned(each, now - REMEMBERED_S) for each in names]
    return tuple(each for each in names if each.tokens or each.revocations)


def _joined(versions: Sequence[TokenName]) -> TokenName:
    """Merge what several lists know of one name."""
    tokens: list[ClusterToken] = []
    revocations: list[Revocation] = []
    for version in versions:
        tokens += version.tokens
        revocations += version.revocations
    name = TokenName(versions[0].name, _joined_tokens(tokens), _latest_of_each_branch(revocations))
    # Each revocation must stay until the last revoked token has expired.
    ends = [token.expires_at for token in name.tokens if name.is_revoked(token)]
    ends += [revocation.until for revocation in revocations]
    until = max(ends, key=_end, default=None)
    extended = tuple(replace(revocation, until=until) for revocation in name.revocations)
    return replace(name, revocations=extended)


def _joined_tokens(tokens: Iterable[ClusterToken]) -> tuple[ClusterToken, ...]:
    """Return each token once. Of those that came from one invitation, all but the first end."""
    by_digest: dict[str, ClusterToken] = {}
    for token in tokens:
        known = by_digest.setdefault(token.digest, token)
        if known != token:
            by_digest[token.digest] = _both(known, token)
    used_invitations = set()
    for token in sorted(by_digest.values(), key=lambda it: (it.created_at, it.digest)):
        if token.invitation in used_invitations:
            by_digest[token.digest] = replace(token, became=ENDED)
        elif token.invitation:
            used_invitations.add(token.invitation)
    return tuple(by_digest[digest] for digest in sorted(by_digest))


def _latest_of_each_branch(revocations: Iterable[Revocation]) -> tuple[Revocation, ...]:
    latest_last = sorted(revocations, key=lambda it: (it.branch, it.at))
    by_branch = {each.branch: each for each in latest_last}
    return tuple(by_branch.values())


def _both(one: ClusterToken, other: ClusterToken) -> ClusterToken:
    # Two branches may import one secret at the same time; the first import counts.
    return replace(
        min(one, other, key=lambda it: (it.created_at, it.issuer)),
        became=max(one.became, other.became),
        copies=tuple(sorted({*one.copies, *other.copies})),
        makers=max(one.makers, other.makers),
        invitation=max(one.invitation, other.invitation),
        listed_at=tuple(sorted({*one.listed_at, *other.listed_at})),
        used_at=max(one.used_at, other.used_at),
        is_support=one.is_support or other.is_support,
    )


def _thinned(name: TokenName, long_ago: float) -> TokenName:
    """Return a name without what a crowded list may forget."""
    tokens = tuple(
        each
        for each in name.tokens
        if _end(each.expires_at) > long_ago and (each.copies or not name.is_revoked(each))
    )
    is_needed = tokens or any(_end(each.until) > long_ago for each in name.revocations)
    return TokenName(name.name, tokens, name.revocations if is_needed else ())


def _end(moment: float | None) -> float:
    return math.inf if moment is None else moment
