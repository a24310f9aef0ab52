"""Use cases of invitations.

Laws:

* A caller without a valid invitation learns only the authority's certificate, which is public.
* The cluster's secret goes only to a machine that every asked branch has reached on every port.
"""

from __future__ import annotations

import secrets
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from gevent.socket import create_connection

from cyme.controller.use_cases import UseCases
from cyme.errors import Conflict
from cyme.features.joining.rules import (
    CallBack,
    api_address,
    api_addresses,
    clock_fault,
    port_fault,
)
from cyme.features.tokens.rules import Purpose
from cyme.features.tokens.use_cases import ClusterTokens
from cyme.greenlets.gather import for_all
from cyme.models.access import Caller, Role, TokenMade, require
from cyme.models.records import BranchId
from cyme.peers.remote import remote
from cyme.text.invitations import Guest, Invitation

#: An invitation is valid for this long unless its creator chooses another time, in seconds.
LIFE_S: Final = 86_400.0
#: A join token names this many branches, so that it outlasts the failure of the first.
NAMED_MAX: Final = 3
#: This many branches connect to a machine before it may join, each within this many seconds.
CALLERS_MAX: Final = 8
CALL_BACK_S: Final = 3.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Credentials:
    """What a branch that serves TLS gives to those that it admits."""

    certificate: str  # the authority's, as PEM
    fingerprint: str
    secret: bytes = field(repr=False)
    is_exposed: bool  # whether the branch was given an address for other machines' branches
    #: The settings that a new branch takes over, by their keys in a settings file.
    settings: Mapping[str, str] = field(repr=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class Applicant:
    """A machine that wants to join. Each of its ports answers a connection with the nonce."""

    host: str
    ports: tuple[int, ...]
    nonce: str
    clock: float


class Joining(UseCases):
    _tokens: ClusterTokens
    _credentials: Credentials | None  # None if the branch serves no TLS
    _endpoints: tuple[str, ...]  # where other branches reach this one

    def credentials(self) -> Credentials:
        if self._credentials is None:
            raise Conflict(
                f"The branch {self._peers.here} serves no TLS, so it cannot prove its identity to "
                "another machine. Ask another branch, or start this one with "
                "'0.0.0.0:8443 --auto-tls', as 'cyme-branch init' does."
            )
        return self._credentials

    def addresses(self) -> list[str]:
        return api_addresses(self._peers.infos(), self._peers.here)

    def invite_person(self, name: str, role: Role, *, life_s: float, caller: Caller) -> Invitation:
        require(caller, Role.ADMIN, "invite people")
        # Only this branch redeems it, because two branches could both accept its one use.
        fingerprint, addresses = self.credentials().fingerprint, self.addresses()[:1]
        made = self._tokens.issue(name, role, Purpose.LOGIN, life_s=life_s, caller=caller)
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
        alive = {api_address(info) for info in self._peers.infos() if info.is_alive}
        addresses = [each for each in self.addresses() if each in alive][:NAMED_MAX]
        name = name or f"join-{secrets.token_hex(3)}"
        made = self._tokens.issue(name, Role.ADMIN, Purpose.JOIN, life_s=life_s, caller=caller)
        fingerprint = self.credentials().fingerprint
        return name, Invitation(Guest.MACHINE, tuple(addresses), fingerprint, made.token)

    def log_in(self, secret: str) -> TokenMade:
        """Exchange a person's invitation for a token."""
        return self._tokens.redeem(secret)

    def examine(self, secret: str, applicant: Applicant) -> Mapping[BranchId, tuple[str, ...]]:
        """Check that a machine may join, and return the endpoints of the branches that reached it.

        A branch that does not answer is left out, so a dead machine does not prevent a join.
        """
        self._tokens.check(secret, Purpose.JOIN)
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

    def admit(self, secret: str, applicant: Applicant) -> Credentials:
        """Return the cluster's secret to a machine that this branch reaches."""
        credentials, token = self.credentials(), self._tokens.check(secret, Purpose.JOIN)
        result = {self._peers.here: self.call_back_here(applicant)}
        if fault := port_fault(applicant.host, result):
            raise Conflict(fault)
        action = f"the machine at {applicant.host} admitted to the cluster"
        caller = Caller(token.role, token.name)
        self._writes.record("branch.admitted", caller, action, host=applicant.host)
        return credentials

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
