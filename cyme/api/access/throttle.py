"""Slows down the guessing of passwords.

After many wrong passwords, each further one waits before it is checked, whether it is right or
wrong. A quicker answer to the right one would reveal it.

Laws:

* A wrong password only makes a right one wait. A request that gets no turn within
  ``TURN_TIMEOUT_S`` is asked to try again.
* Each address waits in a line of its own, so a flood delays only those who share its address.
* A browser that has logged in under a name does not wait again for that name. Its proof is a
  *device cookie* (https://owasp.org/www-community/Slow_Down_Online_Guessing_Attacks_with_Device_Cookies).
"""

from __future__ import annotations

import hmac
import ipaddress
import secrets
import time
from collections import Counter
from collections.abc import Callable, Mapping
from typing import Any

import gevent
from gevent.lock import Semaphore

from cyme.api.http.problems import Refusal
from cyme.api.sessions import LIFE_S_MAX, cookies_in
from cyme.base.greenlets.rate_limit import RateLimit

#: So many wrong passwords at once, or at this rate, slow nothing down.
WRONG_AT_ONCE_MAX = 10
WRONG_PER_S = 1 / 6

#: Beyond that, each check takes this many seconds, and an address gets this many at a time.
CHECK_S = 1.0
CHECKS_AT_ONCE = 4
#: The throttle lasts this many seconds after the last wrong password beyond the rate.
THROTTLED_S = 30.0
#: A request waits at most this many seconds for its turn.
TURN_TIMEOUT_S = 60.0

_KEY_BYTES = 32
#: One customer gets a whole network of IPv6 with this prefix.
_IPV6_PREFIX_BITS = 64


class PasswordThrottle:
    def __init__(self, branch: str, monotonic: Callable[[], float] = time.monotonic) -> None:
        self._monotonic = monotonic
        self._cookie_name = f"cyme-device-{branch}"
        self._key = secrets.token_bytes(_KEY_BYTES)
        self._wrong = RateLimit(WRONG_AT_ONCE_MAX, WRONG_PER_S)
        self._throttled_until = float("-inf")
        self._lines: dict[str, Semaphore] = {}
        self._waiting: Counter[str] = Counter()

    def note_wrong(self) -> None:
        now = self._monotonic()
        if not self._wrong.take(now):
            self._throttled_until = now + THROTTLED_S

    def wait(self, name: str, env: Mapping[str, Any]) -> None:
        """Return when the password of a request may be checked."""
        if self._monotonic() >= self._throttled_until or self._is_known(name, env):
            return
        source = _source_of(env)
        line = self._lines.setdefault(source, Semaphore(CHECKS_AT_ONCE))
        self._waiting[source] += 1
        try:
            _take_turn(line)
        finally:
            self._waiting[source] -= 1
            if not self._waiting[source]:
                del self._waiting[source], self._lines[source]

    def cookie_for(self, name: str, env: Mapping[str, Any]) -> str:
        """Return the ``Set-Cookie`` header after a right password; empty if the browser has it."""
        if self._is_known(name, env):
            return ""
        attributes = f"Path=/; Max-Age={int(LIFE_S_MAX)}; HttpOnly; SameSite=Strict"
        return f"{self._cookie_name}={self._proof_of(name)}; {attributes}"

    def _is_known(self, name: str, env: Mapping[str, Any]) -> bool:
        proof = self._proof_of(name).encode()
        shown = cookies_in(env, self._cookie_name)
        return any(hmac.compare_digest(proof, each.encode(errors="replace")) for each in shown)

    def _proof_of(self, name: str) -> str:
        return hmac.new(self._key, name.encode(), "sha256").hexdigest()


def _take_turn(line: Semaphore) -> None:
    if not line.acquire(timeout=TURN_TIMEOUT_S):
        raise Refusal(
            429,
            "Too many wrong passwords come from your address. Try again, or use a token.",
            {"Retry-After": "10"},
        )
    try:
        gevent.sleep(CHECK_S)
    finally:
        line.release()


def _source_of(env: Mapping[str, Any]) -> str:
    """Return the peer's address or network. ``X-Forwarded-For`` could be made up."""
    try:
        address = ipaddress.ip_address(str(env.get("REMOTE_ADDR", "")).partition("%")[0])
    except ValueError:  # a Unix socket
        return ""
    if isinstance(address, ipaddress.IPv4Address) or address.ipv4_mapped:
        return str(address)
    return str(ipaddress.ip_network((address, _IPV6_PREFIX_BITS), strict=False))
