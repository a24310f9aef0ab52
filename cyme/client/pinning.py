"""Connects to a branch that is known only by the fingerprint of its cluster's authority.

As with the join tokens of k3s and kubeadm, the first connection is not verified, and fetches only
the authority's certificate. If that has the fingerprint, TLS verifies a second connection with it.
Only that connection carries a secret.

The addresses in a token may be months old, so they are all tried at about the same time.
"""

from __future__ import annotations

import hashlib
import queue
import ssl
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, replace
from typing import TypeVar

from cyme.base.text.urls import CLUSTER_SERVER_NAME, is_address
from cyme.client.addresses import BranchAddress, address_of
from cyme.client.calls import Calls
from cyme.client.connections import Connections, hosts_of
from cyme.client.errors import ClientError, ConnectionFailed, Timeout
from cyme.client.replies.cluster import LoginInfo

#: The time that a server has to show the authority, in seconds.
PROOF_S = 8.0
#: Each address is tried this many seconds after the one before it.
STAGGER_S = 0.25
#: The most records of a name that are tried, and how often: a load balancer may pick a dead
#: machine.
RECORDS_MAX = 16
ATTEMPTS_BY_NAME = 3

#: OpenSSL's codes for a certificate that is not valid yet, and for one that has expired.
_OUT_OF_DATE = frozenset({9, 10})

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class Pinned:
    """A verified branch."""

    address: BranchAddress
    authority: str  # the certificate, as PEM
    calls: Calls
    earlier: tuple[str, ...] = ()  # the certificates from before changes of the secret

    def redeem(self, secret: str) -> LoginInfo:
        """Use up an invitation; return its ``name`` and ``role``, a ``token`` and the ``urls``."""
        return self.calls.read(LoginInfo, "POST", "/cluster/login/", members={"secret": secret})


def fingerprint_of(certificate: str) -> str:
    return hashlib.sha256(ssl.PEM_cert_to_DER_cert(certificate)).hexdigest()


@contextmanager
def pinned(urls: Sequence[str], fingerprint: str) -> Iterator[Pinned]:
    """Yield the first branch that proves its identity, or raise the reason of the first URL."""

    def fetch(address: BranchAddress) -> str:
        with _explaining(address), closing(_connections(address, None)) as connections:
            shown = {fingerprint_of(each): each for each in _shown(connections)}
            # Encoding it anew drops any further certificate in the text.
            return ssl.DER_cert_to_PEM_cert(ssl.PEM_cert_to_DER_cert(shown[fingerprint]))

    def verify(address: BranchAddress) -> Pinned:
        # The connection stays open, because a load balancer may send the next one elsewhere.
        connections = opened.enter_context(closing(_connections(address, known)))
        with _explaining(address):
            authority, *earlier = _shown(connections)
        return Pinned(address, authority, Calls(connections), tuple(earlier))

    known = _at_any(urls, fetch)
    with ExitStack() as opened:
        yield _at_any(urls, verify)


def _at_any(urls: Sequence[str], ask: Callable[[BranchAddress], T]) -> T:
    """Return the first answer from any address of some URLs."""

    def ask_records(url: str) -> T:
        address = address_of(url)
        try:
            hosts = hosts_of(address)[:RECORDS_MAX]
        except (OSError, UnicodeError) as exc:
            raise _unreachable(address, "the name has no address") from exc
        hosts *= 1 if is_address(address.host) else ATTEMPTS_BY_NAME
        return _first(lambda host: ask(replace(address, via=host)), hosts)

    try:
        return _first(ask_records, urls)
    except ConnectionFailed as exc:
        if len(urls) == 1:
            raise
        others = ", ".join(urls[1:])
        raise ConnectionFailed(f"{exc.detail} No branch answers at {others} either.") from exc


def _first(ask: Callable[[str], T], places: Sequence[str]) -> T:
    """Return the first answer, or raise the error of the first place."""
    outcomes: queue.Queue[T | None] = queue.Queue(len(places))
    errors: dict[int, Exception] = {}
    done = threading.Event()

    def attempt(index: int) -> None:
        try:
            if not done.wait(index * STAGGER_S):
                outcomes.put(ask(places[index]))
        except Exception as exc:  # noqa: BLE001 - top of a thread; the caller raises it
            errors[index] = exc
            outcomes.put(None)

    for index in range(len(places)):
        # Each ends by its own timeout, and the command must not wait for a dead address.
        threading.Thread(target=attempt, args=(index,), daemon=True).start()
    for _ in places:
        if (answer := outcomes.get()) is not None:
            done.set()
            return answer
    raise errors[0]


@contextmanager
def _explaining(address: BranchAddress) -> Iterator[None]:
    try:
        yield
    except ConnectionFailed as exc:
        raise _explained(address, exc) from exc
    except Timeout as exc:
        raise _unreachable(address, "it does not answer") from exc
    except (ClientError, ValueError, TypeError, KeyError, AttributeError) as exc:
        raise _stranger(address) from exc


def _shown(connections: Connections) -> list[str]:
    """Return the certificates of a server's authorities, the current one first."""
    shown = Calls(connections, timeout_s=PROOF_S, retries=0).value("GET", "/cluster/authority/")
    return [str(each) for each in (shown["certificate"], *shown.get("earlier", ()))]


def _connections(address: BranchAddress, authority: str | None) -> Connections:
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    if authority is None:
        tls.check_hostname = False
        tls.verify_mode = ssl.CERT_NONE
    else:
        tls.load_verify_locations(cadata=authority)
    return Connections([address], {}, tls=tls, server_name=CLUSTER_SERVER_NAME)


def _explained(address: BranchAddress, error: ConnectionFailed) -> ConnectionFailed:
    match cause := error.__cause__:
        case ssl.SSLCertVerificationError() if cause.verify_code in _OUT_OF_DATE:
            return ConnectionFailed(
                f"The clocks of this machine and of {address.host} differ by more than a day, so "
                "its certificate is not valid here. Correct the wrong clock, and try again."
            )
        case OSError() if not (isinstance(cause, ssl.SSLError) or error.was_sent):
            return _unreachable(address, (cause.strerror or "it does not answer").lower())
    return _stranger(address)


def _unreachable(address: BranchAddress, why: str) -> ConnectionFailed:
    return ConnectionFailed(
        f"This machine cannot connect to the TCP port {address.port} of {address.host}: {why} "
        "(direction: from this machine to the cluster). Check that the branch runs, and that the "
        "firewall allows it. Any other branch can create a new token."
    )


def _stranger(address: BranchAddress) -> ConnectionFailed:
    return ConnectionFailed(
        f"The server at {address.url} is not a branch of the cluster that created the token, so "
        "the token was not sent. Another program may use that address, or a load balancer may "
        "end TLS there. Create a new token on a branch of the cluster."
    )
