"""Lists and revokes the tokens of one branch, through any branch.

Those are its own tokens, and the tokens of the cluster that were made through its route. Programs
from before the cluster had tokens expect to find them there, and use one name on several branches.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from cyme.base.greenlets.threads import in_thread
from cyme.controller.branches import Branches
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import Conflict, Forbidden, NotFound, Remedy
from cyme.models.access import Caller, Role, TokenInfo, require
from cyme.models.records import BranchId
from cyme.peers.remote import remote
from cyme.store.interfaces import TokenKeeping
from cyme.values import replace
from cyme.watching.tokens.rules import ENDED, TokenName, valid_in
from cyme.watching.tokens.shared import SharedTokens

#: A name with more ended tokens is revoked as a whole, so that the list can forget them.
ENDED_MAX: Final = 20


class BranchTokens(UseCases):
    def __init__(
        self, context: Context, branches: Branches, token_store: TokenKeeping, shared: SharedTokens
    ) -> None:
        super().__init__(context)
        self._branches = branches
        self._token_store = token_store
        self._shared = shared

    def of(self, branch: str, *, caller: Caller, timeout_s: float) -> tuple[TokenInfo, ...]:
        """Return the tokens of a branch, without their secrets."""
        check_manages_tokens(caller)
        id_ = self._branches.get(branch).id
        theirs = self._peers.ask(id_, self.tokens_here, caller=caller, timeout_s=timeout_s)
        return self._with_listed(id_, *theirs)  # its list may be behind

    @remote(writes=False)
    def tokens_here(self, *, caller: Caller) -> tuple[TokenInfo, ...]:
        check_manages_tokens(caller)
        return self._with_listed(self._peers.here, *in_thread(self._token_store.list))

    def revoke(
        self, branch: str, name: str, *, force: bool = False, caller: Caller, timeout_s: float
    ) -> None:
        """Revoke a token of a branch. Revoking the caller's own token needs ``force``."""
        check_manages_tokens(caller)
        id_ = self._branches.get(branch).id
        check_not_in_use(name, caller, force=force or id_ != self._branches.branch_id)

        def end_own() -> None:
            self._peers.ask(
                id_, self.revoke_token_here, name=name, caller=caller, timeout_s=timeout_s
            )

        self._end(id_, name, caller, end_own)
        self._shared.share()

    @remote(writes=True)
    def revoke_token_here(self, name: str, *, caller: Caller) -> None:
        check_manages_tokens(caller)

        def end_own() -> None:
            in_thread(lambda: self._token_store.revoke(name))
            self._record(name, caller)

        self._end(self._peers.here, name, caller, end_own)

    def is_own(self, name: str, role: Role, secret: str) -> bool:
        return self._token_store.authenticate(secret) == Caller(role, name)

    def _with_listed(self, branch: BranchId, *own: TokenInfo) -> tuple[TokenInfo, ...]:
        by_name = {}
        for token in valid_in(self._shared.names(), self._clock.wall()):
            if branch in token.listed_at:
                by_name[token.name] = TokenInfo(token.name, token.full_role, token.created_at)
        for info in own:
            by_name[info.name] = info
        return tuple(by_name[name] for name in sorted(by_name))

    def _end(
        self, branch: BranchId, name: str, caller: Caller, end_own: Callable[[], None]
    ) -> None:
        """End the tokens of a name that a branch lists, and then its own token of that name."""
        with self._shared.writing:
            named = self._shared.named(name)
            now = self._clock.wall()
            valid = named.valid(now)
            ending = [each for each in valid if branch in each.listed_at]
            if ending:
                change = TokenName(name, tuple(replace(each, became=ENDED) for each in ending))
                if ending == valid and len(named.tokens) > ENDED_MAX:
                    change = named.revoked(self._peers.here, now)
                self._shared.change(change)
                self._record(name, caller)
        try:
            end_own()
        except NotFound:
            # A program that has copied a token to each branch also revokes it on each.
            places = (it.listed_at for it in named.tokens if not named.is_revoked(it))
            was_copied_here = any(branch in each and len(each) > 1 for each in places)
            if not ending and not was_copied_here:
                raise

    def _record(self, name: str, caller: Caller) -> None:
        self._writes.record("token.revoked", caller, f"token {name!r} revoked", name=name)


def check_manages_tokens(caller: Caller) -> None:
    require(caller, Role.ADMIN, "manage tokens")
    if caller.app is not None:
        raise Forbidden("The token of an app cannot manage tokens.")


def check_not_in_use(name: str, caller: Caller, *, force: bool) -> None:
    """Refuse to revoke the caller's own token, unless that is forced."""
    if name == caller.name and not force:
        remedy = Remedy("force")
        raise Conflict(
            f"This request uses the token {name!r}. Use another token to revoke it, or {remedy}."
        ).suggesting(remedy)
