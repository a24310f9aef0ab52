"""Use cases of invitations.

Laws:

* A caller without a valid invitation learns only the certificates of the authorities and this
  branch's endpoint, which are public.
* The cluster's secret goes only to a machine that every asked branch has reached on every port.
"""

from __future__ import annotations

import secrets
from collections.abc import Callable, Iterable, Mapping
from typing import Final

from gevent.socket import create_connection
from msgspec import Struct

from cyme.base.greenlets.gather import for_all
from cyme.base.text.invitations import Guest, Invitation
from cyme.base.text.urls import host_and_port
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import Conflict, InvalidRequest, NotAuthenticated
from cyme.hosting.joining.cluster_address import ClusterAddress
from cyme.hosting.joining.rules import (
    CallBack,
    api_addresses,
    clock_fault,
    port_fault,
    sealed,
    unsealed,
)
from cyme.models.access import Caller, Role, TokenMade, require
from cyme.models.records import BranchId
from cyme.models.requests.joining import Applicant, lack_of_tls
from cyme.peers.remote import remote
from cyme.values import repr_without
from cyme.watching.tokens.rules import ClusterToken, Purpose, State
from cyme.watching.tokens.use_cases import ClusterTokens

#: An invitation names this many branches, so that it outlasts the failure of the first.
NAMED_MAX: Final = 3
#: This many branches connect to a machine before it may join, each within this many seconds.
CALLERS_MAX: Final = 8
CALL_BACK_S: Final = 3.0
REVOKING_TIMEOUT_S: Final = 10.0


class Credentials(Struct, frozen=True, kw_only=True):
    """What a branch that serves TLS gives to those that it admits."""

    certificate: str  # the authority's, as PEM
    fingerprint: str
    earlier: tuple[str, ...]  # the certificates of the authorities before it
    secret: bytes
    is_rotated: bool  # whether a rotation has made the secret
    is_exposed: bool  # whether the branch was given an address for other machines' branches
    #: The settings that a new branch takes over, by their keys in a settings file.
    settings: Mapping[str, str]

    __repr__ = repr_without("secret", "settings")


class Joining(UseCases):
    def __init__(
        self,
        context: Context,
        tokens: ClusterTokens,
        credentials: Callable[[], Credentials | None],  # None if the branch serves no TLS
        endpoints: tuple[str, ...],  # where other branches reach this one
        address: ClusterAddress,
    ) -> None:
        super().__init__(context)
        self._tokens = tokens
        self._credentials = credentials
        self._endpoints = endpoints
        self._address = address

    def credentials(self) -> Credentials:
        if (credentials := self._credentials()) is None:
            raise lack_of_tls(self._peers.here)
        return credentials

    def authority(self) -> str | None:
        """Return the authority's certificate; None if the branch serves no TLS."""
        credentials = self._credentials()
        return None if credentials is None else credentials.certificate

    def endpoint(self) -> str | None:
        return next(iter(self._endpoints), None)

    def addresses(self) -> list[str]:
        """Return the address of this branch's API, the cluster's, and those of the others."""
        return self._with_lasting(api_addresses(self._peers.infos(), self._peers.here))

    def _named(self) -> list[str]:
        """Return the addresses for an invitation."""
        alive = (each for each in self._peers.infos() if each.is_alive)
        return self._with_lasting(api_addresses(alive, self._peers.here)[:NAMED_MAX])

    def _with_lasting(self, addresses: list[str]) -> list[str]:
        lasting = filter(None, [self._address.current])
        return list(dict.fromkeys((*addresses[:1], *lasting, *addresses[1:])))

    def set_address(self, text: str | None, *, caller: Caller) -> None:
        """Set or remove the cluster's lasting address."""
        require(caller, Role.ADMIN, "change the cluster's address")
        address = None
        if text is not None:
            self.credentials()  # nobody could verify a branch without TLS at that address
            here = self._peers.info(self._peers.here)
            try:
                address = host_and_port(text, (here and here.port) or 0)
            except ValueError as exc:
                raise InvalidRequest.of("address", str(exc)) from None
        if address != self._address.current:
            self._address.change(address, self._clock.wall())
            action = f"the cluster's address {f'set to {address}' if address else 'removed'}"
            self._writes.record("address.changed", caller, action, address=address)

    def join_tokens(self, *, caller: Caller) -> list[str]:
        """Return the names of the valid join tokens."""
        listed = self._tokens.listed(caller=caller)
        return sorted(
            {it.name for it, state in listed if it.purpose is Purpose.JOIN and state is State.VALID}
        )

    def end_join_tokens(self, names: Iterable[str], *, caller: Caller) -> None:
        """Take join tokens off the list. A new secret has made them useless already."""
        revoked = set(self.join_tokens(caller=caller)).intersection(names)
        for_all(
            revoked,
            lambda name: self._tokens.revoke(name, caller=caller),
            timeout_s=REVOKING_TIMEOUT_S,
        )

    def _checked(self, text: str) -> ClusterToken:
        credentials = self._credentials()
        secret = (
            unsealed(text, credentials.secret) if credentials and credentials.is_rotated else text
        )
        if secret is None:
            raise NotAuthenticated(
                "This join token has ended, because the cluster's secret has changed. "
                "'cyme invite --machine' prints a new one."
            )
        return self._tokens.check(secret, Purpose.JOIN)

    def invite_person(
        self, name: str, role: Role, *, life_s: float, app: str | None = None, caller: Caller
    ) -> Invitation:
        require(caller, Role.ADMIN, "invite people")
        fingerprint = self.credentials().fingerprint
        addresses = self._named()
        made = self._tokens.issue(name, role, Purpose.LOGIN, life_s=life_s, app=app, caller=caller)
        return Invitation(Guest.PERSON, tuple(addresses), fingerprint, made.token)

    def invite_machine(
        self, name: str | None, *, life_s: float, caller: Caller
    ) -> tuple[str, Invitation]:
        """Return the name under which a new join token can be revoked, and that token."""
        require(caller, Role.ADMIN, "invite machines")
        if not self.credentials().is_exposed:
            raise Conflict(
                f"The branch {self._peers.here} accepts branches of its own machine only. Stop it, "
                "and run 'cyme-branch init' with its options."
            )
        addresses = self._named()
        name = name or f"join-{secrets.token_hex(3)}"
        made = self._tokens.issue(name, Role.ADMIN, Purpose.JOIN, life_s=life_s, caller=caller)
        credentials = self.credentials()
        token = sealed(made.token, credentials.secret) if credentials.is_rotated else made.token
        return name, Invitation(Guest.MACHINE, tuple(addresses), credentials.fingerprint, token)

    def log_in(self, secret: str) -> TokenMade:
        """Exchange a person's invitation for a token."""
        return self._tokens.redeem(secret)

    def examine(self, secret: str, applicant: Applicant) -> Mapping[BranchId, tuple[str, ...]]:
        """Check that a machine may join, and return the endpoints of the branches that reached it.

        A branch that does not answer is left out, so a dead machine does not prevent a join.
        """
        self._checked(secret)
        here = self._peers.here
        if fault := clock_fault(applicant.clock - self._clock.wall(), here):
            raise Conflict(fault)
        results = self._peers.ask_all(
            self._peers.present()[:CALLERS_MAX],
            self.call_back_here,
            applicant=applicant,
            timeout_s=CALL_BACK_S + 1.0,
        )
        if fault := port_fault(applicant.host, results):
            raise Conflict(fault)
        return {branch: result.endpoints for branch, result in results.items()}

    def admit(self, secret: str, applicant: Applicant) -> tuple[Credentials, Caller]:
        """Return the cluster's secret to a machine that this branch reaches, and its token."""
        credentials = self.credentials()
        token = self._checked(secret)
        result = {self._peers.here: self.call_back_here(applicant)}
        if fault := port_fault(applicant.host, result):
            raise Conflict(fault)
        action = f"the machine at {applicant.host} admitted to the cluster"
        caller = Caller(token.role, token.name)
        self._writes.record("branch.admitted", caller, action, host=applicant.host)
        return credentials, caller

    @remote(writes=False)
    def call_back_here(self, applicant: Applicant) -> CallBack:
        reached = for_all(
            applicant.ports, lambda port: _answers(applicant, port), timeout_s=CALL_BACK_S
        )
        closed = tuple(port for port in applicant.ports if not reached.get(port))
        return CallBack(closed=closed, endpoints=self._endpoints)


def _answers(applicant: Applicant, port: int) -> bool:
    """Return whether a port leads to the applicant, and not to another machine at its address."""
    expected = applicant.nonce.encode()
    try:
        with (
            create_connection((applicant.host, port), CALL_BACK_S) as connection,
            connection.makefile("rb") as stream,
        ):
            return bool(stream.read(len(expected)) == expected)
    except (OSError, UnicodeError):
        return False
