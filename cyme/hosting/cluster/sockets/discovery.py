"""Beacons, by which the branches of a cluster discover each other on a machine or network.

Each branch announces the endpoint of its ROUTER socket: a few times quickly at its start, then
every two seconds. A branch that hears a newcomer greets it there. The endpoint is not secret, and
is useless without the key. The HMAC prevents strangers from directing branches to other addresses.

A beacon is at most ``DATAGRAM_BYTES_MAX`` long::

    magic (4) | cluster tag (8) | nonce (8) | length (1) and endpoint | HMAC-SHA256 (32)

The tag is a hash of the cluster's name, so beacons of other clusters are skipped cheaply. Each
branch generates a nonce at its start, to recognize its own beacons.
"""

from __future__ import annotations

import hashlib
import hmac
import logging
import random
import secrets
import time
from collections.abc import Callable
from typing import Any

import gevent
from gevent.pool import Group

from cyme.base.greenlets.rate_limit import RateLimit
from cyme.hosting.cluster.sockets.channel import Traffic
from cyme.hosting.cluster.sockets.curve import Keys
from cyme.hosting.cluster.sockets.endpoints import ENDPOINT_CHARS_MAX, parsed
from cyme.hosting.cluster.sockets.multicast import DATAGRAM_BYTES_MAX, Multicast

logger = logging.getLogger(__name__)

#: The pauses before the first beacons, in seconds; then they come every ``BEACON_PERIOD_S``.
FIRST_S = (0.0, 0.2, 0.4)
BEACON_PERIOD_S = 2.0
JITTER = 0.2
#: With more branches than this, each sends beacons proportionally less often, because each
#: beacon wakes every branch. A new branch need not wait for those: the others hear its first ones.
CROWD = 2

#: A branch that was silent for this many periods is no longer counted.
FORGET_PERIODS = 5
#: The least time between two reports of one endpoint, which may be heard on several networks.
FOUND_PERIOD_S = 1.0

#: The most endpoints that are remembered.
HEARD_MAX = 1024
#: After this many datagrams the reader pauses for ``BREATH_S``, which limits the cost of a flood.
BURST_MAX = 64
BREATH_S = 0.02

REFRESH_PERIOD_S = 30.0
_STOP_S = 1.0
_WARN_PERIOD_S = 600.0

_MAGIC = b"CYB1"
_TAG_BYTES = 8
_NONCE_BYTES = 8
_CODE_BYTES = 32
_HEAD_BYTES = len(_MAGIC) + _TAG_BYTES + _NONCE_BYTES + 1
assert _HEAD_BYTES + ENDPOINT_CHARS_MAX + _CODE_BYTES <= DATAGRAM_BYTES_MAX


class Signature:
    def __init__(self, keys: Keys, cluster: str) -> None:
        self._key = keys.beacon
        tag = hashlib.blake2b(cluster.encode(), digest_size=_TAG_BYTES, person=b"cyme beacon")
        self._head = _MAGIC + tag.digest()
        self.nonce = secrets.token_bytes(_NONCE_BYTES)

    def beacon(self, endpoint: str) -> bytes:
        address = endpoint.encode("ascii")
        payload = self._head + self.nonce + bytes([len(address)]) + address
        return payload + self._code(payload)

    def is_of_cluster(self, datagram: bytes) -> bool:
        """Return whether a datagram claims to be a beacon of another branch of this cluster."""
        nonce = datagram[len(self._head) : _HEAD_BYTES - 1]
        return datagram.startswith(self._head) and nonce != self.nonce

    def endpoint(self, datagram: bytes) -> str | None:
        """Return the endpoint in a beacon; None if the beacon is invalid or wrongly signed."""
        payload = datagram[:-_CODE_BYTES]
        code = datagram[-_CODE_BYTES:]
        if len(payload) < _HEAD_BYTES or not hmac.compare_digest(code, self._code(payload)):
            return None
        address = payload[_HEAD_BYTES:]
        if len(address) != payload[_HEAD_BYTES - 1] or not address.isascii():
            return None
        endpoint = address.decode("ascii")
        return endpoint if parsed(endpoint) is not None else None

    def _code(self, payload: bytes) -> bytes:
        return hmac.digest(self._key, payload, "sha256")


class Beacon:
    """Announces a branch, and listens for other branches.

    ``found`` is called with their endpoints, and must not block or raise.
    """

    def __init__(
        self,
        multicast: Multicast,
        signature: Signature,
        *,
        endpoint: str,
        found: Callable[[str], None],
        traffic: Traffic,
    ) -> None:
        self._multicast = multicast
        self._signature = signature
        self._datagram = signature.beacon(endpoint)
        self._found = found
        self._traffic = traffic
        self._heard: dict[str, float] = {}  # when each endpoint was last reported
        self._refreshed_at = float("-inf")
        self._works: bool | None = None
        self._greenlets = Group()
        self._warning = RateLimit(1, 1 / _WARN_PERIOD_S)

    def start(self) -> None:
        self._greenlets.spawn(self._speak)

    def stop(self) -> None:
        self._greenlets.kill(timeout=_STOP_S)
        self._multicast.close()

    # --- sending --------------------------------------------------------------------------------

    def _speak(self) -> None:
        for pause_s in FIRST_S:
            gevent.sleep(pause_s)
            self._announce()
        while True:
            chance = random.uniform(1 - JITTER, 1 + JITTER)  # noqa: S311 - not used for secrets
            gevent.sleep(self._period_s() * chance)
            self._announce()

    def _announce(self) -> None:
        try:
            self._tend()
            works = self._multicast.send(self._datagram) > 0
        except Exception:
            if self._warning.take(time.monotonic()):
                logger.exception("a beacon could not be sent; the branch keeps trying")
            return
        self._log_whether_it_works(works)

    def _tend(self) -> None:
        now = time.monotonic()
        if now > self._refreshed_at + REFRESH_PERIOD_S:
            self._refreshed_at = now
            for udp in self._multicast.refresh():
                self._greenlets.spawn(self._hear, udp)
        since = now - FORGET_PERIODS * self._period_s()
        self._heard = {endpoint: at for endpoint, at in self._heard.items() if at > since}

    def _log_whether_it_works(self, works: bool) -> None:
        if works is self._works:
            return
        if not works:
            logger.warning(
                "UDP multicast does not work here, so other branches are not found automatically: "
                "name one of them with --join"
            )
        elif self._works is False:
            logger.info("UDP multicast works: other branches are found automatically")
        self._works = works

    def _period_s(self) -> float:
        return BEACON_PERIOD_S * max(1.0, len(self._heard) / CROWD)

    # --- receiving ------------------------------------------------------------------------------

    def _hear(self, udp: Any) -> None:
        count = 0
        while udp.fileno() >= 0:
            try:
                datagram, source = udp.recvfrom(DATAGRAM_BYTES_MAX + 1)
                self._take(datagram, str(source[0]))
            except OSError as exc:
                logger.debug("a beacon could not be received: %s", exc)
                gevent.sleep(BEACON_PERIOD_S)
            except Exception:
                if self._warning.take(time.monotonic()):
                    logger.exception("a beacon could not be processed; the branch keeps listening")
            count += 1
            if count % BURST_MAX == 0:
                gevent.sleep(BREATH_S)

    def _take(self, datagram: bytes, source: str) -> None:
        if len(datagram) > DATAGRAM_BYTES_MAX or not self._signature.is_of_cluster(datagram):
            return
        endpoint = self._signature.endpoint(datagram)
        if endpoint is None:
            self._traffic.beacons_refused += 1
            if self._warning.take(time.monotonic()):
                logger.warning(
                    "a beacon from %s has this cluster's name but another secret; if that branch "
                    "belongs to this cluster, give it the same secret",
                    source,
                )
            return
        self._traffic.beacons_heard += 1
        self._note(endpoint, time.monotonic())

    def _note(self, endpoint: str, now: float) -> None:
        if now < self._heard.get(endpoint, float("-inf")) + FOUND_PERIOD_S:
            return
        if endpoint in self._heard or len(self._heard) < HEARD_MAX:
            self._heard[endpoint] = now
            self._found(endpoint)
