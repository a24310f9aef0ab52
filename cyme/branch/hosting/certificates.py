"""The certificate that a branch gets from its cluster's authority.

Every branch that serves TLS shows it to a client that asks for ``CLUSTER_SERVER_NAME``, as joins
and logins do. All other clients see the user's own certificate if there is one.

The handshake renews the certificate when it is due, so a renewal needs no timer and also follows a
corrected clock. Its key is never on a disk.
"""

from __future__ import annotations

import os
import ssl
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from msgspec import Struct

from cyme.api.browsers import LOOPBACK_HOSTS
from cyme.api.http.server import context_of
from cyme.base.text.urls import ANY_HOST, CLUSTER_SERVER_NAME
from cyme.branch.binding import host_names
from cyme.branch.settings import Settings
from cyme.hosting.cluster.authority import Authority
from cyme.hosting.cluster.sockets.endpoints import EVERYWHERE
from cyme.worker_protocol import linux

#: A certificate is valid for this long, and is renewed after half of that time, in seconds.
LIFE_S = 30 * 86_400.0
#: It is also valid for this long before its creation, for clients whose clocks are behind.
BACKDATED_S = 86_400.0


class Subject(Struct, frozen=True):
    """What a certificate is made of. ``chain`` leads to earlier authorities, the latest first."""

    authority: Authority
    hosts: tuple[str, ...]
    chain: tuple[str, ...] = ()


class BranchCertificate:
    """A certificate that renews itself when it is old, or when its subject has changed."""

    def __init__(
        self,
        subject: Callable[[], Subject],
        *,
        life_s: float = LIFE_S,
        wall: Callable[[], float] = time.time,
    ) -> None:
        self._subject = subject
        self._life_s = life_s
        self._wall = wall
        self._renew()

    def served_beside(self, own: ssl.SSLContext | None) -> ssl.SSLContext:
        """Return the context of the server. ``own`` is a result of ``tls_context``, or None."""
        first = own or self._context
        show_own: Any = own and own.sni_callback

        def choose(connection: Any, name: str | None, context: Any) -> None:
            if own is None or name == CLUSTER_SERVER_NAME:
                connection.context = self._current()
            else:
                show_own(connection, name, context)

        first.sni_callback = choose
        return first

    def _current(self) -> ssl.SSLContext:
        is_fresh = 0 <= self._wall() - self._issued_at < self._life_s / 2
        if not is_fresh or self._issued_for != self._subject():
            self._renew()
        return self._context

    def _renew(self) -> None:
        now = self._wall()
        subject = self._subject()
        hosts = (CLUSTER_SERVER_NAME, *subject.hosts)
        certificate, key = subject.authority.issue(hosts, now - BACKDATED_S, now + self._life_s)
        certificate += "".join(subject.chain)
        with _readable(certificate) as certificate_file, _readable(key) as key_file:
            self._context = context_of(certificate_file, key_file)
        self._issued_at = now
        self._issued_for = subject


def hosts_of(settings: Settings, bound: str, endpoint: str) -> list[str]:
    """Return the hosts of a certificate, given the API's address and the cluster's endpoint."""
    hosts = (*host_names(settings), bound, urlsplit(endpoint).hostname, *sorted(LOOPBACK_HOSTS))
    return [host for host in hosts if host and host not in {*EVERYWHERE, ANY_HOST}]


@contextmanager
def _readable(text: str) -> Iterator[Path]:
    """Yield the path of a pipe with a text, because ``ssl`` reads keys from paths only."""
    receiver, sender = os.pipe()
    try:
        with os.fdopen(sender, "w") as file:
            # A long chain must fit, because nobody reads yet.
            with suppress(AttributeError):  # a pipe of macOS grows by itself
                linux.resize_pipe(sender, len(text))
            file.write(text)
        yield Path(f"/dev/fd/{receiver}")
    finally:
        os.close(receiver)
