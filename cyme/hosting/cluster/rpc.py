"""Performs the calls of other branches, a limited number at a time: bytes in, bytes out."""

from __future__ import annotations

from collections.abc import Callable

from gevent.pool import Pool

from cyme.base.clock import Clock
from cyme.errors import NotSupported, Overloaded, Unavailable
from cyme.hosting.cluster.codec.call_errors import encode_error
from cyme.hosting.cluster.codec.calls import decode_arguments, encode
from cyme.hosting.cluster.protocol.actions import Perform
from cyme.peers.remote import CALLS

PERFORMING_MAX = 256


class RpcServer:
    """Performs calls in greenlets. It refuses calls before ``begin`` and after ``finish``.

    ``answer`` receives each call's id, whether it succeeded, its encoded result or error, and
    whether it was read-only.
    """

    def __init__(self, answer: Callable[[str, bool, bytes, bool], None], clock: Clock) -> None:
        self._answer = answer
        self._clock = clock
        self._use_cases: Callable[..., object] | None = None
        self._writes = Pool(PERFORMING_MAX)
        # Reads have their own pool, because they may wait for long and must not delay writes.
        self._reads = Pool(PERFORMING_MAX)

    def begin(self, use_cases: Callable[..., object]) -> None:
        self._use_cases = use_cases

    def finish(self, timeout_s: float) -> None:
        """Refuse further calls, and wait up to ``timeout_s`` for the writes in progress."""
        self._use_cases = None
        self._writes.join(timeout=timeout_s)

    def stop(self, timeout_s: float) -> None:
        self._writes.kill(timeout=timeout_s)
        self._reads.kill(timeout=timeout_s)

    def take(self, asked: Perform) -> None:
        """Begin to perform a call, or answer at once that there are too many."""
        described = CALLS.get(asked.method)
        reads = described is not None and not described.writes
        background = self._reads if reads else self._writes
        if background.full():
            busy = Overloaded("The branch is handling too many calls. Try again.")
            self._answer(asked.call, False, encode_error(busy), reads)
        else:
            background.spawn(self._serve, asked, reads)

    def _serve(self, asked: Perform, reads: bool) -> None:
        try:
            value = encode(self._perform(asked))
            ok = True
        except Exception as exc:  # noqa: BLE001 - the error is returned to the caller
            ok = False
            value = encode_error(exc)
        self._answer(asked.call, ok, value, reads)

    def _perform(self, asked: Perform) -> object:
        if self._use_cases is None:
            raise Unavailable("The branch is starting or stopping.")
        described = CALLS.get(asked.method)
        if described is None:
            raise NotSupported(f"This branch does not know the call {asked.method!r}.")
        given = decode_arguments(asked.arguments, described.arguments, described.required)
        left_s = max(0.0, asked.deadline - self._clock.monotonic())
        return self._use_cases(asked.method, given, timeout_s=left_s)
