"""Reports to the other branches that a branch's workers have stopped, after the branch has ended.

A branch that stops its workers reports that itself. But it may have been stopped or dead when its
machine began to shut down, or its last messages may have been lost.
"""

from __future__ import annotations

import time
from contextlib import closing, suppress
from pathlib import Path

import zmq

from cyme.branch.cluster_memory import ClusterMemory
from cyme.branch.hosting.membership.keys import open_keyring
from cyme.branch.settings import Settings
from cyme.errors import OwnerUnreachable
from cyme.hosting.cluster.codec import wire
from cyme.hosting.cluster.protocol.messages import Farewell, Sender
from cyme.hosting.cluster.sockets.curve import Keys
from cyme.models.records import BranchId

#: The wait for a confirmation, in seconds. It exceeds the silence after which the others believe
#: that a killed branch has ended.
FAREWELL_TIMEOUT_S = 5.0
FAREWELL_PERIOD_S = 0.5

#: One branch that confirms is enough, because it informs the rest.
ASKED_MAX = 16


def say_farewell(directory: Path) -> None:
    """Send the farewell of the branch in a directory, if it knew other branches.

    Raises:
        CymeError: The secret cannot be read, or no branch has confirmed.
    """
    saved = ClusterMemory(directory).read()
    life = saved.life
    endpoints = [endpoint for endpoint, id_ in saved.branches.items() if id_ not in saved.gone]
    if life is None or not endpoints:
        return
    settings = Settings(cluster=life.cluster, cluster_secret=Path(life.secret_file))
    keys = Keys.derived(open_keyring(settings, directory).secret, life.cluster)
    farewell = Farewell(sender=Sender(BranchId(life.branch), saved.boot, 0), nonce=life.nonce)
    frames = wire.pack(farewell, cluster=wire.cluster_tag(life.cluster))
    with zmq.Context() as context, closing(context.socket(zmq.DEALER)) as socket:
        socket.setsockopt(zmq.LINGER, 0)
        socket.setsockopt(zmq.IMMEDIATE, 1)
        keys.secure_client(socket)
        for endpoint in endpoints[:ASKED_MAX]:
            socket.setsockopt(zmq.IPV6, "[" in endpoint)
            with suppress(zmq.ZMQError):
                socket.connect(endpoint)
        deadline = time.monotonic() + FAREWELL_TIMEOUT_S
        while time.monotonic() < deadline:
            socket.poll(int(FAREWELL_PERIOD_S * 1000), zmq.POLLOUT)
            with suppress(zmq.Again):
                for _ in endpoints[:ASKED_MAX]:  # the socket takes its connections in turn
                    socket.send_multipart(frames, zmq.NOBLOCK)
            if socket.poll(int(FAREWELL_PERIOD_S * 1000)):
                return
    raise OwnerUnreachable("No other branch has confirmed the shutdown of this one.")
