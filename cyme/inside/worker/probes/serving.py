"""Starts ``server`` in or beside a worker, if ``CYME_PROBE_ADDRESS`` names an address."""

from __future__ import annotations

import logging
import os
import socket
import subprocess
import sys
import threading
from pathlib import Path

from cyme.inside.worker.probes.health_file import HealthFile
from cyme.inside.worker.probes.server import Server

logger = logging.getLogger(__name__)

ADDRESS_VARIABLE = "CYME_PROBE_ADDRESS"

# The directory goes last, because an application's environment may shadow the standard library.
_PROGRAM = (
    "import sys; sys.path.append(sys.argv[1]); "
    f"from {__package__}.server import main; main(*sys.argv[2:])"
)


class Serving:
    """Owns the server, which lasts as long as the worker's process.

    Args:
        needs_process: Whether tasks run in this process, where C code can block all threads.
    """

    def __init__(self, file: HealthFile, *, needs_process: bool) -> None:
        self._file = file
        self._serve = self._in_process if needs_process else self._in_thread

    def start(self, **_: object) -> None:
        if not (address := os.environ.get(ADDRESS_VARIABLE, "").strip()):
            return
        try:
            self._serve(_listen(address))
        except (OSError, OverflowError, ValueError) as exc:
            logger.warning("Cyme: no probe is served at %s=%s: %s", ADDRESS_VARIABLE, address, exc)

    def _in_thread(self, listener: socket.socket) -> None:
        os.register_at_fork(after_in_child=listener.close)
        server = Server(listener, lambda: self._file.current)
        threading.Thread(target=server.serve, name="cyme-probes", daemon=True).start()

    def _in_process(self, listener: socket.socket) -> None:
        root = Path(__file__).absolute().parents[__name__.count(".")]
        arguments = map(str, (root, self._file.path, listener.fileno()))
        with listener:
            self._process = subprocess.Popen(  # noqa: S603 - Cyme's own program
                [sys.executable, "-I", "-S", "-c", _PROGRAM, *arguments],
                stdin=subprocess.PIPE,
                pass_fds=[listener.fileno()],
            )


def _listen(address: str) -> socket.socket:
    host, _, port = address.rpartition(":")
    if not port.isdecimal():
        raise ValueError("the value must be PORT or HOST:PORT")
    is_dual = not host and socket.has_dualstack_ipv6()
    family = socket.AF_INET6 if is_dual or ":" in host else socket.AF_INET
    return socket.create_server(
        (host.strip("[]"), int(port)), family=family, dualstack_ipv6=is_dual
    )
