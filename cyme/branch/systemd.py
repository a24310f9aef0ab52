"""Tells a service manager how the branch is doing, as sd_notify(3) describes it.

The protocol is a datagram of ``NAME=value`` lines. Nobody answers, and a failure to send one
is no reason to end a branch.
"""

from __future__ import annotations

import logging
import os
import socket

import gevent

logger = logging.getLogger(__name__)

_SEND_TIMEOUT_S = 1.0


class ServiceManager:
    """The service manager that started this process, if one did.

    Its address is that in ``NOTIFY_SOCKET``, or empty. It may want a sign of life within
    ``watchdog_s``.
    """

    def __init__(self, address: str, watchdog_s: float | None) -> None:
        # An at sign stands for the NUL that begins an abstract address.
        self._address = "\0" + address[1:] if address.startswith("@") else address
        self._watchdog_s = watchdog_s

    def ready(self) -> None:
        """Say that the branch serves, and give signs of life until the process ends.

        They come from the loop that serves requests, so that they end when it hangs.
        """
        self._send(f"READY=1\nMAINPID={os.getpid()}\nSTATUS=Serving")
        if self._address and self._watchdog_s:
            gevent.spawn(self._live, self._watchdog_s / 3)

    def stopping(self, fate: str) -> None:
        self._send(f"STOPPING=1\nSTATUS=Stopping; {fate}")

    def _live(self, period_s: float) -> None:
        while True:
            self._send("WATCHDOG=1")
            gevent.sleep(period_s)

    def _send(self, message: str) -> None:
        if not self._address:
            return
        try:
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender:
                sender.settimeout(_SEND_TIMEOUT_S)
                sender.connect(self._address)
                sender.sendall(message.encode())
        except OSError as exc:
            logger.warning("cannot notify the service manager at NOTIFY_SOCKET: %s", exc)
