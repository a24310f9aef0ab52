"""Use cases of the cluster's tokens. A secret is returned once, and only its hash is stored."""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from cyme.base.text.durations import duration_text
from cyme.controller.shared_list import SHARE_TIMEOUT_S
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import Conflict, CymeError, InvalidRequest, NotFound
from cyme.interpreter import app_users
from cyme.models.access import Caller, Role, TokenInfo, TokenMade, digest_of
from cyme.models.names import check_name
from cyme.models.records import BranchId
from cyme.peers.remote import remote
from cyme.store.token_secrets import check_secret, new_secret
from cyme.values import replace
from cyme.watching.tokens.of_branches import BranchTokens, check_manages_tokens, check_not_in_use
from cyme.watching.tokens.rules import (
    LIFE_S_MAX,
    REMEMBERED_S,
    ClusterToken,
    Purpose,
    State,
    TokenName,
    check_room,
    for_app,
    made_by,
    redeemed,
)
from cyme.watching.tokens.separation import warning_about
from cyme.watching.tokens.shared import SharedTokens

#: The period of ``step``, in seconds.
TOKEN_SHARING_PERIOD_S: Final = 1.0

_LOCAL: Final = Caller(Role.ADMIN, "local")
_CLUSTER: Final = Caller(Role.ADMIN, "the cluster")


class ClusterTokens(UseCases):
    def __init__(self, context: Context, shared: SharedTokens, own: BranchTokens) -> None:
        super().__init__(context)
        self._shared = shared
        self._own = own
        #: The endings for which this branch's own tokens were last searched.
        self._searched: object = None

    def authenticate(self, own: Callable[[str], Caller | None], secret: str) -> Caller | None:
        """Return the caller of a token of the cluster or of the branch; None if it is unknown.

        Raises the errors of ``check`` for a token that the cluster has or may have.
        """
        self._take_pending()
        digest = digest_of(secret)
        if self._shared.has(digest):  # this comes first, because the branch may have a copy
            token = self._shared.check(digest, Purpose.ACCESS)
            return Caller(token.full_role, token.name, app=token.app)
        caller = own(secret)
        if caller is not None:
            return None if caller.name in self._shared.doomed else caller
        if self._shared.is_in_use():
            self._shared.check_caught_up()
        return None

    def check(self, secret: str, purpose: Purpose) -> ClusterToken:
        """Return a valid token; raise ``NotAuthenticated``, or ``Unavailable`` while behind."""
        return self._shared.check(digest_of(secret), purpose)

    def listed(self, *, caller: Caller) -> list[tuple[ClusterToken, State]]:
        """Return the valid tokens and those that have expired lately, by name."""
        check_manages_tokens(caller)
        now = self._clock.wall()
        return [
            (token, name.state(token, now))
            for name in self._shared.names()
            for token in name.valid(now - REMEMBERED_S)
        ]

    def of_branches(
        self, *, caller: Caller
    ) -> tuple[list[tuple[BranchId, TokenInfo]], list[BranchId]]:
        """Return the tokens that work on one branch only, and the branches that did not answer."""
        check_manages_tokens(caller)
        answers = self._peers.ask_all(
            self._peers.present(), self._own.tokens_here, caller=caller, timeout_s=SHARE_TIMEOUT_S
        )
        shared = self._reported_as_own()
        own = []
        for branch in sorted(answers):
            unshared = [
                it for it in answers[branch] if (it.name, branch, it.created_at) not in shared
            ]
            own += [(branch, info) for info in unshared]
        return own, sorted(set(self._members.ids()) - answers.keys())

    def _reported_as_own(self) -> set[tuple[str, BranchId, float]]:
        """Return the tokens of the list that branches report too: name, branch and creation."""
        reported = set()
        for name in self._shared.names():
            for token in name.tokens:
                for branch, created_at in token.copies:
                    reported.add((token.name, branch, created_at))
                for branch in token.listed_at:
                    reported.add((token.name, branch, token.created_at))
        return reported

    def made_by(self, name: str) -> list[str]:
        """Return the names of the valid tokens that a name has made, also through others."""
        return made_by(name, self._shared.names(), self._clock.wall())

    def warning_about(self, app: str | None) -> str:
        """Return why a token for an app does not protect the other apps; empty if it does."""
        if app is None or app_users.is_isolating():
            return ""
        record = self._records.app(app)
        instances = self._records.instances_of(app)
        return warning_about(
            app,
            record.spec if record else None,
            (it.spec for it in instances),
            is_root=os.geteuid() == 0,
        )

    def issue(
        self,
        name: str,
        role: Role,
        purpose: Purpose,
        *,
        life_s: float | None,
        app: str | None = None,
        caller: Caller,
    ) -> TokenMade:
        """Create a token, and offer it to the other branches. A valid token blocks its name."""
        check_manages_tokens(caller)
        if life_s is not None and not 0 < life_s <= LIFE_S_MAX:
            raise InvalidRequest.of(
                "expires", f"must be more than 0s and at most {duration_text(LIFE_S_MAX)}"
            )
        if app is not None:
            check_name("app", app)
        secret = new_secret(role)
        token = self._new(name, role, for_app(digest_of(secret), app), caller)
        expires_at = None if life_s is None else token.created_at + life_s
        self._add(replace(token, purpose=purpose, expires_at=expires_at), caller)
        return self._offered(secret)

    def issue_at(
        self, branch: BranchId, name: str, role: Role, *, secret: str | None = None, caller: Caller
    ) -> TokenMade:
        """Create a token that a branch also lists as its own, or import one by its ``secret``."""
        check_manages_tokens(caller)
        secret = new_secret(role) if secret is None else secret
        check_secret(secret, role)
        digest = digest_of(secret)
        token = self._new(name, role, digest, caller)
        here = self._peers.here
        is_own = self._own.is_own(name, role, secret)
        if not self._shared.has(digest):
            if is_own and branch == here:  # a program repeats an import from before the upgrade
                return TokenMade(name=name, role=role, token=secret, created=False)
            self._add(replace(token, listed_at=(branch,)), caller)
            if is_own:  # revoking the original must end it
                added = replace(self._shared.token(digest), listed_at=(here,))
                self._shared.change(TokenName(name, (added,)))
            return self._offered(secret)
        known = self._shared.token(digest)
        is_same = known.purpose is Purpose.ACCESS and known.app is None
        if not is_same or known not in self._shared.named(name).valid(self._clock.wall()):
            raise Conflict(f"That token is known already, as {known.name!r}, or has ended.")
        self._shared.change(TokenName(name, (replace(known, listed_at=(branch,)),)))
        self._shared.share()
        return TokenMade(name=name, role=role, token=secret, created=branch not in known.listed_at)

    def _new(self, name: str, role: Role, digest: str, caller: Caller) -> ClusterToken:
        self._check_room(check_name("token", name))
        self._shared.share()  # a revocation that this branch has not seen would cover the token
        now = self._clock.wall()
        return ClusterToken(
            digest=digest,
            name=name,
            role=role.stored,
            is_support=role is Role.SUPPORT,
            purpose=Purpose.ACCESS,
            issuer=self._peers.here,
            created_at=now,
            makers=self._shared.named(caller.name).as_maker(now),
        )

    def _add(self, token: ClusterToken, caller: Caller) -> None:
        name = token.name
        with self._shared.writing:
            self._check_room(name)
            if self._is_name_taken(token):
                raise Conflict(
                    f"There is a token named {name!r} already; choose another name, or revoke it "
                    f"first: cyme token revoke {name}"
                )
            self._shared.change(self._shared.named(name).issued(token))
        self._record_creation(token, caller)

    def _is_name_taken(self, token: ClusterToken) -> bool:
        """Tokens may share a name only if branches list each of them, and no branch lists two."""
        valid = self._shared.named(token.name).valid(token.created_at)
        places_of_others = [each.listed_at for each in valid]
        if self._shared.own_named(token.name):
            places_of_others.append((self._peers.here,))
        for places in places_of_others:
            if not places or not token.listed_at:
                return True
            if set(places).intersection(token.listed_at):
                return True
        return False

    def _record_creation(self, token: ClusterToken, caller: Caller) -> None:
        name = token.name
        role = token.full_role.label
        end = token.expires_at
        life = "" if end is None else f" for {duration_text(round(end - token.created_at, 3))}"
        whose = f"the app {token.app}" if token.app else "all apps"
        action = f"{token.purpose} token {name!r} of {whose} with the role {role} created{life}"
        self._writes.record("token.created", caller, action, name=name, role=role)

    def _record_revocation(self, name: str, caller: Caller) -> None:
        action = f"token {name!r} revoked"
        self._writes.record("token.revoked", caller, action, name=name)

    def _take_pending(self) -> None:
        for change in self._shared.take_pending():
            if change.tokens:
                self._record_creation(change.tokens[0], _LOCAL)
            else:
                self._record_revocation(change.name, _LOCAL)

    def redeem(self, secret: str) -> TokenMade:
        """Exchange an invitation for an access token.

        One branch decides, so that happens once: its issuer, or in its absence the first in rank.
        """
        invitation = self.check(secret, Purpose.LOGIN)
        made = new_secret(invitation.full_role)
        decider = self._decider_of(invitation)
        digest = for_app(digest_of(made), invitation.app)
        name = self._peers.ask(
            decider,
            self.redeem_invitation_here,
            invitation=invitation.digest,
            digest=digest,
            timeout_s=2 * SHARE_TIMEOUT_S,
        )
        # The second version has the fields that Cyme 0.7 drops.
        again = [
            redeemed(invitation, digest, it.created_at) for it in name.tokens if it.digest == digest
        ]
        self._shared.take([name, *again])
        return self._offered(made)

    def _decider_of(self, invitation: ClusterToken) -> BranchId:
        if not self._peers.is_absent(invitation.issuer):
            return invitation.issuer
        self._shared.share()  # the issuer may have reported a use to only one branch
        everyone = {self._peers.here, *self._shared.others()}
        up_to_date = everyone.difference(self._shared.lacking())
        ranked = self._peers.ranking(invitation.digest, lambda it: it.id in up_to_date)
        return next(iter(ranked), self._peers.here)

    @remote(writes=True)
    def redeem_invitation_here(self, invitation: str, digest: str) -> TokenName:
        with self._shared.writing:
            token = self._shared.check(invitation, Purpose.LOGIN)
            self._shared.change(redeemed(token, digest, self._clock.wall()))
        name = token.name
        role = token.full_role
        action = f"invitation with the role {role.label} used"
        self._writes.record("token.created", Caller(role, name), action, name=name, role=role.label)
        return self._shared.named(name)

    def revoke(self, name: str, *, force: bool = False, caller: Caller) -> list[BranchId]:
        """Revoke all tokens of a name, also those of single branches.

        Returns the branches that have not confirmed it. They learn it when they return.
        """
        check_manages_tokens(caller)
        check_name("token", name)
        check_not_in_use(name, caller, force=force)
        token_name = self._shared.named(name)
        own = self._shared.own_named(name)
        is_known = own is not None or _has_unrevoked(token_name)

        def store() -> None:
            with self._shared.writing:
                now = self._clock.wall()
                here = self._peers.here
                self._shared.change(self._shared.named(name).revoked(here, now, own))
            self._record_revocation(name, caller)

        if is_known:
            store()
        else:
            self._check_room(name)
        revoke = self._own.revoke_token_here
        present = self._peers.present()
        answers = self._peers.ask_all(
            present, revoke, name=name, caller=caller, timeout_s=SHARE_TIMEOUT_S
        )
        silent = self._shared.others() - answers.keys() - answers.failed_with(NotFound)
        if not is_known:
            self._shared.share()
            token_name = self._shared.named(name)
            if not answers and not silent and not _has_unrevoked(token_name):
                raise NotFound.of("token", name, "To list the names: cyme token list")
            store()
        return sorted(silent | self._share_revocations())

    def revoke_with_made(
        self, name: str, *, force: bool = False, caller: Caller
    ) -> tuple[list[str], list[BranchId]]:
        """Revoke a name, which may have ended before, and the tokens that it has made.

        The caller's token stays, with those that it has made. Returns the names of the others, and
        the branches that have not confirmed their end.
        """
        try:
            unconfirmed = self.revoke(name, force=force, caller=caller)
        except NotFound:
            if not self.made_by(name):
                raise
            unconfirmed = []
        with self._shared.writing:
            made = self.made_by(name)
            now = self._clock.wall()
            if caller.name in made:
                made = sorted(set(made) - {caller.name, *self.made_by(caller.name)})
            revocations = [self._shared.named(it).revoked(self._peers.here, now) for it in made]
            self._shared.change(*revocations)
        for each in made:
            self._record_revocation(each, caller)
        return made, sorted(self._share_revocations().union(unconfirmed))

    def _share_revocations(self) -> set[BranchId]:
        """Exchange the list, and return the branches that still lack it."""
        self._shared.share()
        return set(self._shared.lacking())

    def lacking(self) -> list[BranchId]:
        """Return the branches that do not have the latest list, without those that are gone."""
        counted = {each.id for each in self._peers.counted()}
        return sorted(counted.intersection(self._shared.lacking()))

    def step(self) -> None:
        """Exchange the list, and remove this branch's copies of tokens that have ended."""
        self._take_pending()
        self._shared.share()
        names = self._shared.names()
        # A copy ends when the list changes, or when its original expires.
        endings = (names, _states_of_copied(names, self._clock.wall()))
        if names and endings != self._searched:
            with suppress(CymeError):  # the file cannot be written; the next step tries again
                self._end_copies()
                self._searched = endings

    def _end_copies(self) -> None:
        for each in self._own.tokens_here(caller=_CLUSTER):
            name = self._shared.named(each.name)
            # This branch has dealt with each revocation when it arrived.
            if name.ends_own(self._peers.here, each, self._clock.wall(), only_known=True):
                self._own.revoke_token_here(name=each.name, caller=_CLUSTER)

    def _offered(self, secret: str) -> TokenMade:
        """Send a new token to the other branches."""
        token = self._shared.token(digest_of(secret))
        self._shared.share()
        return TokenMade(
            name=token.name,
            role=token.full_role,
            token=secret,
            expires_at=token.expires_at,
            app=token.app,
        )

    def _check_room(self, name: str) -> None:
        check_room(self._shared.names(), self._shared.named(name))


def _states_of_copied(names: tuple[TokenName, ...], now: float) -> list[State]:
    states = []
    for name in names:
        states += [name.state(token, now) for token in name.tokens if token.copies]
    return states


def _has_unrevoked(name: TokenName) -> bool:
    return any(not name.is_revoked(token) for token in name.tokens)
