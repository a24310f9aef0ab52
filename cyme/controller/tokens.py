"""Use cases of tokens. Any branch can manage the tokens of any other.

Each branch keeps its tokens in its directory. The secret of a token is returned once, to its
creator, and never appears in events or logs.
"""

from __future__ import annotations

from cyme.controller.branches import Branches
from cyme.controller.use_cases import UseCases
from cyme.errors import Conflict, Remedy
from cyme.greenlets.threads import in_thread
from cyme.models.access import Caller, Role, TokenInfo, TokenMade, require
from cyme.peers.remote import remote
from cyme.store.interfaces import TokenKeeping

_ACTION = "manage tokens"


class Tokens(UseCases):
    _branches: Branches
    _token_store: TokenKeeping

    def of(self, branch: str, *, caller: Caller, timeout_s: float) -> tuple[TokenInfo, ...]:
        """Return the tokens of a branch, without their secrets."""
        require(caller, Role.ADMIN, _ACTION)
        id_ = self._branches.get(branch).id
        return self._peers.ask(id_, self.tokens_here, caller=caller, timeout_s=timeout_s)

    @remote(writes=False)
    def tokens_here(self, *, caller: Caller) -> tuple[TokenInfo, ...]:
        require(caller, Role.ADMIN, _ACTION)
        return tuple(in_thread(self._token_store.list))

    def put(
        self,
        branch: str,
        name: str,
        role: Role,
        *,
        secret: str | None = None,
        caller: Caller,
        timeout_s: float,
    ) -> TokenMade:
        """Create a token on a branch. Its role must not be higher than the caller's.

        ``secret`` is the token itself, if another branch has created it already.
        """
        require(caller, Role.ADMIN, _ACTION)
        return self._peers.ask(
            self._branches.get(branch).id,
            self.put_token_here,
            name=name,
            role=role,
            secret=secret,
            caller=caller,
            timeout_s=timeout_s,
        )

    @remote(writes=True)
    def put_token_here(
        self, name: str, role: Role, *, secret: str | None = None, caller: Caller
    ) -> TokenMade:
        require(caller, Role.ADMIN, _ACTION)
        require(caller, role, f"create a token with the role {role.label}")
        made = in_thread(lambda: self._token_store.put(name, role, secret))
        if made.created:
            action = f"token {name!r} with the role {role.label} created"
            self._writes.record("token.created", caller, action, name=name, role=role.label)
        return made

    def revoke(
        self, branch: str, name: str, *, force: bool = False, caller: Caller, timeout_s: float
    ) -> None:
        """Revoke a token of a branch. Revoking the caller's own token needs ``force``."""
        require(caller, Role.ADMIN, _ACTION)
        id_ = self._branches.get(branch).id
        check_not_in_use(name, caller, force=force or id_ != self._branches.branch_id)
        self._peers.ask(id_, self.revoke_token_here, name=name, caller=caller, timeout_s=timeout_s)

    @remote(writes=True)
    def revoke_token_here(self, name: str, *, caller: Caller) -> None:
        require(caller, Role.ADMIN, _ACTION)
        in_thread(lambda: self._token_store.revoke(name))
        self._writes.record("token.revoked", caller, f"token {name!r} revoked", name=name)


def check_not_in_use(name: str, caller: Caller, *, force: bool) -> None:
    """Refuse to revoke the caller's own token, unless that is forced."""
    if name == caller.name and not force:
        remedy = Remedy("force")
        raise Conflict(
            f"This request uses the token {name!r}. Use another token to revoke it, or {remedy}."
        ).suggesting(remedy)
