"""Connects to a branch that is known only by the fingerprint of its cluster's authority.

As with the join tokens of k3s and kubeadm, the first connection is not verified, and fetches only
the authority's certificate. If that has the fingerprint, TLS verifies a second connection with it.
Only that connection carries a secret.
"""

from __future__ import annotations

import hashlib
import ssl
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass

from cyme.client.addresses import BranchAddress, address_of
from cyme.client.calls import Calls
from cyme.client.connections import Connections
from cyme.client.errors import ClientError, ConnectionFailed, Timeout
from cyme.client.info import Info
from cyme.text.urls import CLUSTER_SERVER_NAME

#: The time that a server has to show the authority, in seconds.
PROOF_S = 8.0

#: OpenSSL's codes for a certificate that is not valid yet, and for one that has expired.
_OUT_OF_DATE = frozenset({9, 10})


@dataclass(frozen=True, slots=True)
class Pinned:
    """A verified branch."""

    address: BranchAddress
    authority: str  # the certificate, as PEM
    calls: Calls

    def redeem(self, secret: str) -> Info:
        """Use up an invitation; return its ``name`` and ``role``, a ``token`` and the ``urls``."""
        return self.calls.info("POST", "/cluster/login/", members={"secret": secret})


@contextmanager
def pinned(urls: Sequence[str], fingerprint: str) -> Iterator[Pinned]:
    """Yield the first branch that proves its identity, or raise the reason of the first URL."""
    reasons = []
    for address in map(address_of, urls):
        try:
            authority = _proved(address, fingerprint)
        except ConnectionFailed as exc:
            reasons.append(exc)
            continue
        with closing(_connections(address, authority)) as connections:
            yield Pinned(address, authority, Calls(connections))
        return
    raise reasons[0]


def _proved(address: BranchAddress, fingerprint: str) -> str:
    """Return the authority's certificate, if it has the fingerprint and has signed the server's."""
    try:
        certificate = ssl.PEM_cert_to_DER_cert(_shown(address, None))
        if hashlib.sha256(certificate).hexdigest() != fingerprint:
            raise _stranger(address)
        authority = ssl.DER_cert_to_PEM_cert(certificate)
        _shown(address, authority)
    except ConnectionFailed as exc:
        raise _explained(address, exc) from exc
    except Timeout as exc:
        raise _unreachable(address, "it does not answer") from exc
    except (ClientError, ValueError, TypeError, KeyError, AttributeError) as exc:
        raise _stranger(address) from exc
    return authority


def _shown(address: BranchAddress, authority: str | None) -> str:
    with closing(_connections(address, authority)) as connections:
        calls = Calls(connections, timeout_s=PROOF_S, retries=0)
        return str(calls.value("GET", "/cluster/authority/")["certificate"])


def _connections(address: BranchAddress, authority: str | None) -> Connections:
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    if authority is None:
        tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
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
        "the token was not sent. Another program may use that address, or the cluster's secret "
        "has changed. Create a new token on a branch of the cluster."
    )
