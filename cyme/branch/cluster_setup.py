"""A branch's way into its cluster: the secret, the sockets, the memory of earlier lives."""

from __future__ import annotations

import ipaddress
import secrets
import socket
from collections.abc import Callable

from gevent.threadpool import ThreadPool

from cyme.branch.base import Base
from cyme.branch.binding import url_of
from cyme.build import build_version
from cyme.cluster.codec import wire
from cyme.cluster.driver import Driver
from cyme.cluster.members import ClusterMembers
from cyme.cluster.memory_file import ClusterMemory, Remembered
from cyme.cluster.protocol.messages import Hello, Sender
from cyme.cluster.protocol.node import NodeSettings
from cyme.cluster.protocol.ownership_policy import OwnershipPolicy
from cyme.cluster.secret import ensure_secret, read_secret
from cyme.cluster.sockets.links import ZmqLinks
from cyme.errors import DuplicateBranch, ProtocolError, SettingsError, TooLarge
from cyme.models.member import Profile
from cyme.models.records import BranchId
from cyme.settings import Settings, shared_dir

#: The start waits so long for other branches, in seconds; more than the node takes at most.
JOIN_TIMEOUT_S = 10.0

#: Up to so many branches poll their workers as often as they were told.
BRANCHES_UNSTRETCHED = 10

_NONCE_BYTES = 8
_SEED_BITS = 64


class ClusterSetup:
    """A branch's part in its cluster: its sockets, the other branches, and what drives both.

    Args:
        served_at: Where it serves HTTP, or None.
        on_halt: Ends the branch, if another one of its id has its place.
    """

    def __init__(
        self, base: Base, served_at: socket.socket | None, on_halt: Callable[[str], None]
    ) -> None:
        settings = base.settings
        memory = ClusterMemory(base.directory)
        # One after the other, and in a native thread, so that no disk holds the hub.
        writing = ThreadPool(1)
        self._name, self._place = settings.cluster, base.place
        self._on_halt, self._has_joined = on_halt, False
        self.links = ZmqLinks(
            settings.bind.host,
            settings.bind.port,
            advertise=settings.advertise,
            secret=secret_of(settings),
            cluster=settings.cluster,
        )
        self.links.open()
        tag = wire.cluster_tag(settings.cluster)
        node = node_settings(base, self.links, memory.begin_life(), served_at)
        check_profile(node, tag)
        self.driver = Driver(
            node,
            cluster=tag,
            links=self.links,
            records=base.records,
            journal=base.journal,
            clock=base.clock,
            remember=lambda known: writing.apply(memory.keep_branches, (known,)),
            on_halt=self._halt,
        )
        self.members = ClusterMembers(
            self.driver,
            name=settings.cluster,
            records=base.records,
            clock=base.clock,
            keep_drained=lambda drained: writing.apply(memory.keep_drained, (drained,)),
        )

    def wait_joined(self) -> None:
        """Wait until the branch has met the others, or nobody answered.

        Raises ``DuplicateBranch`` if another branch of the same id is alive.
        """
        halted = self.driver.wait_joined(JOIN_TIMEOUT_S)
        if halted:
            raise DuplicateBranch(halted)
        self._has_joined = True

    def _halt(self, why: str) -> None:
        """End the branch; one that never was in the cluster may come back with another id."""
        if not self._has_joined:
            self._place.forget_new_id()
        self._on_halt(why)

    def stretch(self) -> float:
        """Return by how much to stretch the polls, which all workers of a broker hear."""
        return max(1.0, self.members.alive() / BRANCHES_UNSTRETCHED)

    def described(self) -> str:
        """Return a few words for the banner: the name, the address, who is there."""
        others = self.members.alive() - 1
        told = {0: "no other branch yet", 1: "1 other branch"}.get(others, f"{others} others")
        return f"{self._name}, {told} (at {self.links.calls_at})"


def check(settings: Settings) -> None:
    """Refuse a cluster that other machines can reach without a secret that keeps strangers out."""
    if settings.cluster_secret is None and is_exposed(settings):
        raise SettingsError(
            f"--bind {settings.bind} can be reached from other machines, and anyone who joins a "
            "cluster can run code on all its machines. Create a secret, copy it to every machine "
            "and pass it to each branch:\n  cyme-branch secret cyme.secret\n  cyme-branch --bind "
            f"{settings.bind} --cluster-secret cyme.secret"
        )


def secret_of(settings: Settings) -> bytes:
    """Return the secret of the cluster; that of a cluster on this machine is made if need be."""
    if settings.cluster_secret is not None:
        return read_secret(settings.cluster_secret.absolute())
    return ensure_secret(shared_dir(settings) / f"{settings.cluster}.secret")


def node_settings(
    base: Base, links: ZmqLinks, known: Remembered, served_at: socket.socket | None
) -> NodeSettings:
    """Return what the node of this branch is told."""
    settings = base.settings
    return NodeSettings(
        branch=BranchId(base.branch_id),
        boot=known.boot,
        profile=Profile(
            calls_at=links.calls_at,
            heartbeats_at=links.heartbeats_at,
            nonce=secrets.token_hex(_NONCE_BYTES),
            url=url_of(served_at, settings),
            port=None if served_at is None else served_at.getsockname()[1],
            loglevel=settings.loglevel,
            logfile=None if base.log is None else str(base.log),
            numc=settings.numc,
            sup_interval_s=settings.sup_interval_s,
            instances_max=settings.capacity,
            version=build_version(),
            labels=tuple(sorted(dict(settings.labels).items())),
            drained=known.drained,
        ),
        seed=secrets.randbits(_SEED_BITS),
        joins=tuple(f"tcp://{peer}" for peer in settings.join),
        known=known.branches,
        policy=OwnershipPolicy(takeover_s=settings.takeover_s),
        size_of=wire.size_of,
    )


def check_profile(node: NodeSettings, tag: bytes) -> None:
    """Refuse to say of this branch what others would not take, as it is too long or no address."""
    sender = Sender(node.branch, node.boot, 0)
    hello = Hello(sender=sender, profile=node.profile, checked=False)
    try:
        wire.unpack(wire.pack(hello, cluster=tag), cluster=tag, published=False)
    except (ProtocolError, TooLarge) as exc:
        raise SettingsError(
            f"Other branches would refuse this branch's description of itself: {exc.detail} "
            "Shorten the path of the log, or name another address with --advertise."
        ) from exc


def is_exposed(settings: Settings) -> bool:
    """Tell whether the cluster's sockets can be reached from other machines."""
    host = settings.bind.host
    try:
        return not ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host != "localhost"
