"""Notifies a service manager of the branch's state, as sd_notify(3) describes.

Each notification is a datagram of ``NAME=value`` lines, and has no reply. A failure to send one
does not end the branch.
"""

from __future__ import annotations

import logging
import os
import socket

import gevent

logger = logging.getLogger(__name__)

_SEND_TIMEOUT_S = 1.0

#: A stopping branch asks for this much more time, again and again, in seconds.
EXTENSION_S = 60


class ServiceManager:
    """The service manager that started this process, if one did.

    ``address`` is the value of ``NOTIFY_SOCKET``, or empty. If ``watchdog_s`` is set, the manager
    expects a keep-alive within that period.
    """

    def __init__(self, address: str, watchdog_s: float | None) -> None:
        # An at sign stands for the NUL that begins an abstract address.
        self._address = "\0" + address[1:] if address.startswith("@") else address
        self._watchdog_s = watchdog_s

    def ready(self) -> None:
        """Report that the branch is ready, and send keep-alives until the process ends.

        The event loop that serves requests sends them, so they stop if it hangs.
        """
        self._send(f"READY=1\nMAINPID={os.getpid()}\nSTATUS=Serving")
        if self._address and self._watchdog_s:
            gevent.spawn(self._repeat, "WATCHDOG=1", self._watchdog_s / 3)

    def stopping(self, fate: str) -> None:
        """Report the stop, and extend its timeout until the process ends or its loop hangs.

        The manager would otherwise kill a branch that drains or waits for a long task. After QUIT,
        it would then start the branch again.
        """
        self._send(f"STOPPING=1\nSTATUS=Stopping; {fate}")
        if self._address:
            extension = f"EXTEND_TIMEOUT_USEC={EXTENSION_S * 1_000_000}"
            gevent.spawn(self._repeat, extension, EXTENSION_S / 3)

    def _repeat(self, message: str, period_s: float) -> None:
        while True:
            self._send(message)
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
