"""A machine's side of a join: it checks both directions, and only then fetches the secret."""

from __future__ import annotations

import base64
import secrets
import select
import socket
import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from typing import Any
from urllib.parse import urlsplit

from msgspec import Struct

from cyme.base.text.words import listed
from cyme.branch.settings import Address, Settings
from cyme.client.calls import Calls
from cyme.errors import AddressUnavailable, StartupError
from cyme.values import repr_without

CONNECT_TIMEOUT_S = 3.0
_ACCEPT_POLL_S = 0.05
_NONCE_BYTES = 16


class Admission(Struct, frozen=True):
    secret: bytes
    settings: Mapping[str, object]  # by their keys in a settings file
    branches: Mapping[str, str]  # the ids of some branches, by their endpoints for calls

    __repr__ = repr_without("secret", "settings")


def ask_to_join(calls: Calls, secret: str, settings: Settings) -> Admission:
    """Apply to a verified branch, for a branch that will have these settings."""
    bind = settings.bind
    addresses = (settings.address, bind, Address(bind.host, bind.port + 1))
    nonce = secrets.token_hex(_NONCE_BYTES)

    def ask(path: str) -> Any:
        applicant = {
            "secret": secret,
            "host": settings.advertise,
            "ports": [each.port for each in addresses],
            "nonce": nonce,
            "clock": time.time(),
        }
        return calls.value("POST", path, members=applicant, is_idempotent=True)

    with _answering(addresses, nonce):
        endpoints = ask("/cluster/join/check/")["endpoints"]
        try:
            _check_reachable(endpoints)
        except StartupError:  # a branch may have died since its answer
            endpoints = ask("/cluster/join/check/")["endpoints"]
            _check_reachable(endpoints)
        admitted = ask("/cluster/join/")
    branches = {calls_at: branch for branch, (calls_at, _) in endpoints.items()}
    return Admission(base64.b64decode(admitted["secret"]), admitted["settings"], branches)


@contextmanager
def _answering(addresses: Sequence[Address], nonce: str) -> Iterator[None]:
    """Listen on the future ports of the branch, and send the nonce to whoever connects."""
    done = threading.Event()

    def answer(listeners: Sequence[socket.socket]) -> None:
        while not done.is_set():
            for listener in select.select(listeners, [], [], _ACCEPT_POLL_S)[0]:
                with suppress(OSError), listener.accept()[0] as connection:
                    connection.sendall(nonce.encode())

    with ExitStack() as stack:
        listeners = [stack.enter_context(_listener(each)) for each in addresses]
        thread = threading.Thread(target=answer, args=(listeners,))
        thread.start()
        stack.callback(thread.join)
        stack.callback(done.set)
        yield


def _listener(address: Address) -> socket.socket:
    family = socket.AF_INET6 if ":" in address.host else socket.AF_INET
    try:
        listener = socket.create_server((address.host, address.port), family=family)
    except OSError as exc:
        raise AddressUnavailable(
            f"This machine cannot listen on the port {address.port}: "
            f"{(exc.strerror or '').partition(' (')[0].lower()}. Stop the program that uses it, or "
            "choose other ports with --address and --bind."
        ) from exc
    listener.setblocking(False)
    return listener


def _check_reachable(endpoints: Mapping[str, Sequence[str]]) -> None:
    targets = [endpoint for of_branch in endpoints.values() for endpoint in of_branch]
    with ThreadPoolExecutor(len(targets) or 1) as pool:
        accepts = dict(zip(targets, pool.map(_accepts, targets), strict=True))
    for branch, of_branch in sorted(endpoints.items()):
        if closed := [urlsplit(each) for each in of_branch if not accepts[each]]:
            ports = listed([str(each.port) for each in closed])
            raise StartupError(
                f"This machine cannot connect to the TCP port{'s' if len(closed) > 1 else ''} "
                f"{ports} of the branch {branch} at {closed[0].hostname} (direction: from this "
                "machine to the cluster). Allow that in the firewall."
            )


def _accepts(endpoint: str) -> bool:
    target = urlsplit(endpoint)
    try:
        socket.create_connection((target.hostname, target.port or 0), CONNECT_TIMEOUT_S).close()
    except (OSError, UnicodeError):
        return False
    return True
