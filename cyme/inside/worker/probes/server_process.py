"""Starts ``server`` beside a worker, if ``CYME_PROBE_ADDRESS`` names an address."""

from __future__ import annotations

import logging
import os
import socket
import subprocess
import sys
from pathlib import Path

logger = logging.getLogger(__name__)

ADDRESS_VARIABLE = "CYME_PROBE_ADDRESS"

# The directory goes last, because an application's environment may shadow the standard library.
_PROGRAM = (
    "import sys; sys.path.append(sys.argv[1]); "
    f"from {__package__}.server import main; main(*sys.argv[2:])"
)


def start_server(health_path: Path) -> subprocess.Popen[bytes] | None:
    """Return the process, which ends when its standard input closes."""
    if not (address := os.environ.get(ADDRESS_VARIABLE, "").strip()):
        return None
    root = Path(__file__).absolute().parents[__name__.count(".")]
    try:
        with _listen(address) as listener:
            arguments = map(str, (root, health_path, listener.fileno()))
            return subprocess.Popen(  # noqa: S603 - Cyme's own program
                [sys.executable, "-I", "-S", "-c", _PROGRAM, *arguments],
                stdin=subprocess.PIPE,
                pass_fds=[listener.fileno()],
            )
    except (OSError, OverflowError, ValueError) as exc:
        logger.warning("Cyme: no probe is served at %s=%s: %s", ADDRESS_VARIABLE, address, exc)
        return None


def _listen(address: str) -> socket.socket:
    host, _, port = address.rpartition(":")
    if not port.isdecimal():
        raise ValueError("the value must be PORT or HOST:PORT")
    is_dual = not host and socket.has_dualstack_ipv6()
    family = socket.AF_INET6 if is_dual or ":" in host else socket.AF_INET
    return socket.create_server(
        (host.strip("[]"), int(port)), family=family, dualstack_ipv6=is_dual
    )
