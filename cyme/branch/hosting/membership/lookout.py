"""Looks for the cluster at its lasting address, and at the APIs of the branches that are missing.

The API is the one port that a load balancer passes on, and the one that still answers after the
secret has changed. TLS proves that a server has this branch's authority or a later one. So no
stranger at an old address, and no machine with an earlier secret, can direct or end this branch.
"""

from __future__ import annotations

import logging
import random
import socket
import time
from collections.abc import Callable, Sequence
from http.client import HTTPException, HTTPResponse
from pathlib import Path
from urllib.parse import urlsplit

import gevent
import msgspec
from gevent import ssl
from gevent.event import Event
from gevent.pool import Group
from gevent.socket import create_connection, getaddrinfo
from msgspec import Struct

from cyme.base.greenlets.threads import in_thread
from cyme.base.text.urls import CLUSTER_SERVER_NAME
from cyme.branch.hosting.membership.address_file import read_hosts, write_hosts
from cyme.errors import SettingsError
from cyme.hosting.cluster.keyring import Keyring
from cyme.hosting.joining.cluster_address import ClusterAddress
from cyme.hosting.joining.rules import api_address
from cyme.peers.peers import Peers
from cyme.values import replace

logger = logging.getLogger(__name__)

LOOK_TIMEOUT_S = 2.0
#: The pause between two looks begins with the first of these, and grows to the second.
LOOK_PAUSE_S_MIN = 1.0
LOOK_PAUSE_S_MAX = 10.0
#: The most APIs that are remembered, and the most APIs or records of a name in one look.
APIS_MAX = 64
ASKED_MAX = 12

_REPLY_BYTES_MAX = 256 * 1024
#: Every branch accepts this host.
_REQUEST = b"GET /cluster/authority/ HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"


class _Answer(Struct, frozen=True):
    fingerprint: str
    endpoint: str | None = None


class Lookout:
    """Finds branches, and learns whether the cluster has changed its secret without this one.

    Attributes:
        guessed: Further addresses at which an API may be, while known branches have not appeared.
        unmet: Returns those branches.
        endpoint: This branch's own.
        greet: Greets a branch at an endpoint.
    """

    def __init__(
        self,
        *,
        keyring: Keyring,
        address: ClusterAddress,
        peers: Peers,
        directory: Path,
        guessed: Sequence[str],
        unmet: Callable[[], Sequence[str]],
        endpoint: str,
        greet: Callable[[str], None],
    ) -> None:
        self.keyring = keyring
        self.address = address
        self.peers = peers
        self.directory = directory
        self.guessed = guessed
        self.unmet = unmet
        self.endpoint = endpoint
        self.greet = greet
        self._apis: tuple[str, ...] = ()
        self._pause_s = LOOK_PAUSE_S_MIN
        self._due_at = 0.0

    def first_look(self) -> list[str]:
        """Return the endpoint of the first branch that answers, before this one does any work.

        Raises ``SettingsError`` if this branch is shut out, as ``step`` does.
        """
        self._apis = read_hosts(self.directory).apis
        return self._look([*self._apis, *self.guessed], is_one_enough=True)

    def step(self) -> None:
        """Remember the APIs of the others, and look for those that are missing if that is due."""
        others = [each for each in self.peers.infos() if each.id != self.peers.here]
        present = [api for it in others if not it.is_absent and (api := api_address(it))]
        absent = [api for it in others if it.is_absent and (api := api_address(it))]
        # Two machines that were away together must not take each other for the whole cluster.
        is_searching = not self.peers.others() or bool(self.unmet())
        apis = tuple(dict.fromkeys((*present, *absent, *(self._apis if is_searching else ()))))[
            :APIS_MAX
        ]
        if apis != self._apis:
            self._apis = apis
            in_thread(
                lambda: write_hosts(self.directory, replace(read_hosts(self.directory), apis=apis))
            )
        if time.monotonic() < self._due_at:
            return
        known = (*self._apis, *self.guessed) if is_searching else absent
        for endpoint in self._look([each for each in known if each not in present]):
            self.greet(endpoint)
        self._due_at = time.monotonic() + self._pause_s
        self._pause_s = min(self._pause_s + LOOK_PAUSE_S_MIN, LOOK_PAUSE_S_MAX)

    def _look(self, apis: Sequence[str], *, is_one_enough: bool = False) -> list[str]:
        distinct = list(dict.fromkeys(apis))
        asked = random.sample(distinct, min(len(distinct), ASKED_MAX))
        asked += filter(None, [self.address.current])
        if not asked:
            return []
        trusted = self.keyring.authority
        endpoints = []
        for api, seen in _answers(asked, trusted.certificate, is_one_enough=is_one_enough):
            if seen.fingerprint != trusted.fingerprint == self.keyring.fingerprint:
                self._follow(api, seen.fingerprint)
            if seen.endpoint is not None and seen.endpoint != self.endpoint:
                endpoints.append(seen.endpoint)
        return endpoints

    def _follow(self, api: str, fingerprint: str) -> None:
        offer = self.keyring.offer_of(fingerprint)
        if offer is None:
            raise SettingsError(
                f"The branch {self.peers.here} is shut out: the cluster at {api} has changed its "
                "secret without it. Run 'cyme invite --machine' in the cluster, and the "
                "'cyme-branch join' line that it prints on this machine. The branch keeps its data."
            )
        self.keyring.follow(offer)


def _answers(
    apis: Sequence[str], authority: str, *, is_one_enough: bool
) -> list[tuple[str, _Answer]]:
    """Ask each address of each API at the same time, and return the verified answers."""
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.load_verify_locations(cadata=authority)
    askers = Group()
    found = []
    done = Event()

    def ask(api: str, host: str, port: int) -> None:
        try:
            found.append((api, _asked(tls, host, port)))
        except (OSError, ValueError, HTTPException, msgspec.DecodeError) as exc:
            logger.debug("no branch of this cluster answers at %s: %s", api, exc)
        else:
            if is_one_enough:
                done.set()

    def resolve(api: str) -> None:
        try:
            target = urlsplit(f"//{api}")
            name = (target.hostname or "").encode("idna")
            port = target.port or 0
            hosts = [str(it[4][0]) for it in getaddrinfo(name, port, type=socket.SOCK_STREAM)]
        except (OSError, ValueError) as exc:
            logger.debug("%s has no address: %s", api, exc)
            return
        for host in random.sample(hosts, min(len(hosts), ASKED_MAX)):
            askers.spawn(ask, api, host, port)

    for api in apis:
        askers.spawn(resolve, api)
    ended = gevent.spawn(askers.join)
    try:
        gevent.wait([ended, done], timeout=LOOK_TIMEOUT_S, count=1)
    finally:
        askers.kill(timeout=LOOK_TIMEOUT_S)
        ended.kill()
    return found


def _asked(tls: ssl.SSLContext, host: str, port: int) -> _Answer:
    with (
        create_connection((host, port), LOOK_TIMEOUT_S) as plain,
        tls.wrap_socket(plain, server_hostname=CLUSTER_SERVER_NAME) as connection,
        HTTPResponse(connection) as response,
    ):
        connection.sendall(_REQUEST)
        response.begin()
        return msgspec.json.decode(response.read(_REPLY_BYTES_MAX), type=_Answer)
