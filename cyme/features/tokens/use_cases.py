"""Use cases of the cluster's tokens. A secret is returned once, and only its hash is stored.

A branch that is too old for the list gets a copy of each new token as one of its own. The other
branches remove that copy when the token is revoked or expires.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from dataclasses import replace
from typing import Final

from cyme.controller.shared_list import SHARE_TIMEOUT_S
from cyme.controller.use_cases import UseCases
from cyme.errors import Conflict, InvalidRequest, NotFound
from cyme.features.tokens.of_branches import BranchTokens, check_manages_tokens, check_not_in_use
from cyme.features.tokens.rules import (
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
from cyme.features.tokens.separation import warning_about
from cyme.features.tokens.shared import SharedTokens
from cyme.greenlets.gather import for_all
from cyme.models.access import Caller, Role, TokenInfo, TokenMade, digest_of
from cyme.models.names import check_name
from cyme.models.records import BranchId
from cyme.peers.remote import remote
from cyme.store.token_secrets import check_secret, new_secret
from cyme.text.durations import duration_text

#: The period of ``step``, in seconds.
TOKEN_SHARING_PERIOD_S: Final = 1.0

_LOCAL: Final = Caller(Role.ADMIN, "local")
_CLUSTER: Final = Caller(Role.ADMIN, "the cluster")


class ClusterTokens(UseCases):
    _shared: SharedTokens
    _own: BranchTokens

    def __post_init__(self) -> None:
        super().__post_init__()
        #: The endings that each life of a branch has been searched for copies of.
        self._searched: dict[tuple[BranchId, int], object] = {}

    def authenticate(self, own: Callable[[str], Caller | None], secret: str) -> Caller | None:
        """Return the caller of a token of the cluster or of the branch; None if it is unknown.

        Raises the errors of ``check`` for a token that the cluster has or may have.
        """
        self._take_pending()
        digest = digest_of(secret)
        if self._shared.has(digest):  # this comes first, because the branch may have a copy
            token = self._shared.check(digest, Purpose.ACCESS)
            return Caller(token.role, token.name, app=token.app)
        if (caller := own(secret)) is not None:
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
        shared = {
            (it.name, *place)
            for name in self._shared.names()
            for it in name.tokens
            for place in (*it.copies, *((branch, it.created_at) for branch in it.listed_at))
        }
        own = [
            (branch, it)
            for branch in sorted(answers)
            for it in answers[branch]
            if (it.name, branch, it.created_at) not in shared
        ]
        return own, sorted(set(self._members.ids()) - answers.keys())

    def made_by(self, name: str) -> list[str]:
        """Return the names of the valid tokens that a name has made, also through others."""
        return made_by(name, self._shared.names(), self._clock.wall())

    def warning_about(self, app: str | None) -> str:
        """Return why a token for an app does not protect the other apps; empty if it does."""
        if app is None:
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

    @remote(writes=True)
    def put_token_here(
        self, name: str, role: Role, *, secret: str | None = None, caller: Caller
    ) -> TokenMade:
        """Serve a branch of an earlier version. In the other direction, this call makes a copy."""
        return self.issue_at(self._peers.here, name, role, secret=secret, caller=caller)

    def _new(self, name: str, role: Role, digest: str, caller: Caller) -> ClusterToken:
        self._check_room(check_name("token", name))
        self._shared.share()  # a revocation that this branch has not seen would cover the token
        now = self._clock.wall()
        return ClusterToken(
            digest=digest,
            name=name,
            role=role,
            purpose=Purpose.ACCESS,
            issuer=self._peers.here,
            created_at=now,
            makers=self._shared.named(caller.name).as_maker(now),
        )

    def _add(self, token: ClusterToken, caller: Caller) -> None:
        name = token.name
        places = set(token.listed_at)
        with self._shared.writing:
            self._check_room(name)
            taken = [each.listed_at for each in self._shared.named(name).valid(token.created_at)]
            if self._shared.own_named(name):
                taken.append((self._peers.here,))
            if any(not (places and each and places.isdisjoint(each)) for each in taken):
                raise Conflict(
                    f"There is a token named {name!r} already; choose another name, or revoke it "
                    f"first: cyme token revoke {name}"
                )
            self._shared.change(self._shared.named(name).issued(token))
        self._record_creation(token, caller)

    def _record_creation(self, token: ClusterToken, caller: Caller) -> None:
        name = token.name
        role = token.role.label
        end = token.expires_at
        life = "" if end is None else f" for {duration_text(round(end - token.created_at, 3))}"
        whose = f"the app {token.app}" if token.app else "the cluster"
        action = f"{token.purpose} token {name!r} of {whose} with the role {role} created{life}"
        self._writes.record("token.created", caller, action, name=name, role=role)

    def _record_revocation(self, name: str, caller: Caller) -> None:
        action = f"token {name!r} of the cluster revoked"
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
        made = new_secret(invitation.role)
        decider = invitation.issuer
        if self._peers.is_absent(decider):
            self._shared.share()  # the issuer may have reported a use to only one branch
            current = {self._peers.here, *self._shared.others()}.difference(self._shared.lacking())
            ranked = self._peers.ranking(invitation.digest, lambda it: it.id in current)
            decider = next(iter(ranked), self._peers.here)
        digest = for_app(digest_of(made), invitation.app)
        name = self._peers.ask(
            decider,
            self.redeem_invitation_here,
            invitation=invitation.digest,
            digest=digest,
            timeout_s=2 * SHARE_TIMEOUT_S,
        )
        # The second version has the fields that an earlier Cyme drops.
        again = [
            redeemed(invitation, digest, it.created_at) for it in name.tokens if it.digest == digest
        ]
        self._shared.take([name, *again])
        return self._offered(made)

    @remote(writes=True)
    def redeem_invitation_here(self, invitation: str, digest: str) -> TokenName:
        with self._shared.writing:
            token = self._shared.check(invitation, Purpose.LOGIN)
            self._shared.change(redeemed(token, digest, self._clock.wall()))
        name = token.name
        role = token.role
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
        is_known = own is not None or not all(map(token_name.is_revoked, token_name.tokens))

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
            if not answers and not silent and all(map(token_name.is_revoked, token_name.tokens)):
                raise NotFound.of("token", name, "To list the names: cyme token list")
            store()
        too_old = self._shared.share()
        return sorted(silent | set(self._shared.lacking()).difference(too_old))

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
            self._shared.change(
                *(self._shared.named(it).revoked(self._peers.here, now) for it in made)
            )
        for each in made:
            self._record_revocation(each, caller)
        too_old = self._shared.share()
        return made, sorted(set(self._shared.lacking()).difference(too_old).union(unconfirmed))

    def lacking(self, secret: str) -> list[BranchId]:
        """Return the branches that do not have a new token yet, without those that are gone."""
        copies = self._shared.token(digest_of(secret)).copies
        lacking = {each.id for each in self._peers.counted()}.intersection(self._shared.lacking())
        return sorted(lacking.difference(branch for branch, _ in copies))

    def step(self) -> None:
        """Exchange the list, and remove the copies of tokens that have ended."""
        self._take_pending()
        branches = {self._peers.here, *self._shared.share()}
        lives = {each.id: (each.id, each.boot) for each in self._peers.infos()}
        now = self._clock.wall()
        names = self._shared.names()
        copied = [(name, each) for name in names for each in name.tokens if each.copies]
        endings = (names, [name.state(each, now) for name, each in copied])
        self._searched = {
            lives[it]: self._searched.get(lives[it]) for it in branches & lives.keys()
        }
        due = [life for life, searched in self._searched.items() if names and searched != endings]
        for life in for_all(due, lambda life: self._end_copies(life[0]), timeout_s=SHARE_TIMEOUT_S):
            self._searched[life] = endings

    def _end_copies(self, branch: BranchId) -> None:
        ask = self._peers.ask
        own = self._own
        for each in ask(branch, own.tokens_here, caller=_CLUSTER, timeout_s=SHARE_TIMEOUT_S):
            name = self._shared.named(each.name)
            now = self._clock.wall()
            # This branch has dealt with each revocation when it arrived.
            if name.ends_own(branch, each, now, only_known=branch == self._peers.here):
                ask(
                    branch,
                    own.revoke_token_here,
                    name=each.name,
                    caller=_CLUSTER,
                    timeout_s=SHARE_TIMEOUT_S,
                )

    def _offered(self, secret: str) -> TokenMade:
        """Send a new token to the other branches, and copy it to those that are too old."""
        token = self._shared.token(digest_of(secret))
        ask = self._peers.ask
        own = self._own

        def copy(branch: BranchId) -> float:
            self._end_copies(branch)  # an expired one may still have the name
            given = {"name": token.name, "role": token.role, "secret": secret}
            ask(branch, self.put_token_here, **given, caller=_CLUSTER, timeout_s=SHARE_TIMEOUT_S)
            theirs = ask(branch, own.tokens_here, caller=_CLUSTER, timeout_s=SHARE_TIMEOUT_S)
            return next((each.created_at for each in theirs if each.name == token.name), 0.0)

        too_old = self._shared.share()
        # A copy would be good for all apps.
        if too_old and token.purpose is Purpose.ACCESS and token.app is None:
            copies = tuple(sorted(for_all(too_old, copy, timeout_s=SHARE_TIMEOUT_S).items()))
            self._shared.take([TokenName(token.name, (replace(token, copies=copies),))])
            self._shared.share()
        return TokenMade(
            name=token.name,
            role=token.role,
            token=secret,
            expires_at=token.expires_at,
            app=token.app,
        )

    def _check_room(self, name: str) -> None:
        check_room(self._shared.names(), self._shared.named(name))
