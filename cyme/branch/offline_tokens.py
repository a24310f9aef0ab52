"""The tokens as ``cyme-branch token`` manages them: by files, whether the branch runs or not."""

from __future__ import annotations

import time
from collections.abc import Iterable, Sequence
from pathlib import Path

import msgspec

from cyme.branch.directory import CLUSTER_TOKENS_FILE, ID_FILE, TOKENS_FILE
from cyme.branch.tokens import TokenFile
from cyme.errors import Conflict, DirectoryUnusable, NotFound
from cyme.models.access import FIRST_ADMIN, Role, TokenInfo, digest_of
from cyme.models.names import check_name
from cyme.models.records import BranchId
from cyme.store.token_secrets import new_secret
from cyme.watching.tokens.pending import changes_in, text_of
from cyme.watching.tokens.rules import ClusterToken, Purpose, TokenName, check_room, made_by, merged

#: The maker of a token for which nobody showed a token.
_MAKER = "local"


class DirectoryTokens:
    """The tokens of the cluster as a directory knows them, and the branch's own."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._own = TokenFile(directory / TOKENS_FILE)

    def create(self, name: str, role: Role) -> str:
        """Return a new token of the cluster. The name ``admin`` replaces a lost ``admin.token``."""
        if check_name("token", name) == FIRST_ADMIN:
            return self._own.create(name, role)
        secret = new_secret(role)
        now = time.time()
        token = ClusterToken(
            digest=digest_of(secret),
            name=name,
            role=role.stored,
            is_support=role is Role.SUPPORT,
            purpose=Purpose.ACCESS,
            issuer=self._branch(),
            created_at=now,
            makers=(_MAKER,),
        )

        def issued(pending: Sequence[str]) -> str:
            names = self._names(pending)
            named = names.get(name, TokenName(name))
            if named.valid(now) or self._is_own(name):
                raise Conflict(
                    f"There is a token named {name!r} already; choose another name, or revoke it "
                    f"first: cyme-branch token revoke {name}"
                )
            check_room(names.values(), named)
            return text_of(named.issued(token))

        self._own.add_pending(issued)
        return secret

    def valid(self) -> list[TokenInfo]:
        tokens = self._own.list()
        for name in self._names(self._own.pending()).values():
            valid = name.valid(time.time())
            tokens += (TokenInfo(it.name, it.full_role, it.created_at) for it in valid)
        return sorted(tokens, key=lambda each: each.name)

    def revoke(self, name: str) -> list[str]:
        """Revoke a name, and return the names of the valid tokens that it has made."""
        if was_own := self._is_own(name):  # first, because the list may be unreadable
            self._own.revoke(name)
        names = self._names(self._own.pending())
        now = time.time()
        if name in names and names[name].valid(now):
            self._leave(names[name].revoked(self._branch(), now))
        elif not was_own:
            raise NotFound.of("token", name, "To list the names: cyme-branch token list")
        return made_by(name, names.values(), now)

    def names(self) -> set[TokenName]:
        """Return the cluster's list as the branch will have it."""
        return set(self._names(self._own.pending()).values())

    def merge(self, changes: Iterable[TokenName]) -> None:
        """Leave the changes of another list for the branch."""
        for each in changes:
            self._leave(each)

    def _leave(self, change: TokenName) -> None:
        self._own.add_pending(lambda _: text_of(change))

    def _is_own(self, name: str) -> bool:
        return any(each.name == name for each in self._own.list())

    def _branch(self) -> BranchId:
        try:
            return BranchId((self._directory / ID_FILE).read_text(errors="replace").strip())
        except OSError:  # the branch has never started
            return BranchId(_MAKER)

    def _names(self, pending: Sequence[str]) -> dict[str, TokenName]:
        path = self._directory / CLUSTER_TOKENS_FILE
        try:
            stored = msgspec.json.decode(path.read_bytes(), type=tuple[TokenName, ...])
        except FileNotFoundError:
            stored = ()
        except (OSError, UnicodeError, msgspec.DecodeError) as exc:
            raise DirectoryUnusable(
                f"{path} cannot be read ({exc}). Restore it, or use 'cyme token' through another "
                "branch."
            ) from exc
        return {each.name: each for each in merged(stored, changes_in(pending), now=time.time())}
