"""Connects a branch to its cluster: the secret, the sockets, and the state of earlier lives."""

from __future__ import annotations

import logging
import secrets
from collections.abc import Callable, Sequence
from contextlib import suppress
from urllib.parse import urlsplit

from gevent.threadpool import ThreadPool

from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.base.text.urls import authority_of, host_and_port, is_loopback
from cyme.branch.base import Base
from cyme.branch.binding import is_exposed
from cyme.branch.cluster_memory import ClusterMemory
from cyme.branch.directory import CLUSTER_ADDRESS_FILE, RESTORED_FILE
from cyme.branch.hosting.certificates import Subject
from cyme.branch.hosting.membership.keys import KeyFollower, open_keyring
from cyme.branch.hosting.membership.lookout import Lookout
from cyme.branch.lone_watch import has_neighbour
from cyme.branch.settings import Settings
from cyme.errors import (
    DuplicateBranch,
    ProtocolError,
    SettingsError,
    StartupError,
    StorageUnavailable,
    TooLarge,
)
from cyme.hosting.cluster.authority import is_successor
from cyme.hosting.cluster.codec import wire
from cyme.hosting.cluster.driver import Driver
from cyme.hosting.cluster.keyring import Keyring
from cyme.hosting.cluster.members import ClusterMembers
from cyme.hosting.cluster.protocol.fence import STALE_AFTER_S
from cyme.hosting.cluster.protocol.messages import Hello, Sender
from cyme.hosting.cluster.protocol.node import NodeSettings
from cyme.hosting.cluster.protocol.ownership_policy import OwnershipPolicy
from cyme.hosting.cluster.sockets.links import ZmqLinks
from cyme.hosting.joining.cluster_address import ClusterAddress
from cyme.hosting.joining.use_cases import Credentials
from cyme.models.branches import BranchInfo
from cyme.models.member import Profile
from cyme.models.records import BranchId
from cyme.peers.peers import Peers

logger = logging.getLogger(__name__)

#: The timeout for joining at the start, in seconds. It exceeds the node's own limit.
JOIN_TIMEOUT_S = 10.0

#: The period of the check whether the saved time of running is due again, in seconds.
RUNNING_PERIOD_S = 60.0

_SEED_BITS = 64


class ClusterSetup:
    """The cluster components of a branch: its sockets, the members and the driver.

    Args:
        info: The description of this branch.
        on_halt: Ends the branch with an error.
    """

    def __init__(
        self, base: Base, info: BranchInfo, peers: Peers, on_halt: Callable[[StartupError], None]
    ) -> None:
        settings = base.settings
        memory = base.memory
        # One native thread serializes the writes, and keeps the disk from blocking the hub.
        writing = ThreadPool(1)
        self._name = settings.cluster
        self._files = base.files
        self._on_halt = on_halt
        self._has_joined = False
        self._settings = settings
        self.keyring = open_keyring(settings, base.directory)
        self.links = ZmqLinks(
            settings.bind.host,
            settings.bind.port,
            advertise=settings.advertise,
            secret=self.keyring.secret,
            cluster=settings.cluster,
            beacon=not settings.without_multicast,
        )
        self.links.open()
        tag = wire.cluster_tag(settings.cluster)
        node = node_settings(base, self.links, info)
        try:
            check_profile(node, tag)
        except SettingsError:
            self.links.stop(0.0)
            raise
        self.driver = Driver(
            node,
            cluster=tag,
            links=self.links,
            records=base.records,
            journal=base.journal,
            clock=base.clock,
            remember=lambda it: writing.apply(memory.keep_branches, (it.branches, it.gone)),
            on_halt=self._halt,
        )
        self.members = ClusterMembers(
            self.driver,
            name=settings.cluster,
            records=base.records,
            clock=base.clock,
            keep_drained=lambda drained: writing.apply(memory.keep_drained, (drained,)),
        )

        def note_running() -> None:
            if not self.driver.node.cluster.fence.is_stale:
                writing.apply(_keep_running, (memory, base.clock.wall()))

        self.time_keeper = PeriodicTask(
            note_running, period_s=RUNNING_PERIOD_S, what="saving the time", is_due=True
        )
        published_in = base.directory if settings.serves_tls else None
        self.key_follower = KeyFollower(self.keyring, self.links, published_in, on_halt)
        self.address = ClusterAddress(base.directory / CLUSTER_ADDRESS_FILE, peers)
        port = node.profile.port or settings.address.port
        self._initial_address = settings.cluster_address and host_and_port(
            settings.cluster_address, port
        )
        hosts = (urlsplit(each).hostname or "" for each in (*node.joins, *node.known))
        self._lookout = Lookout(
            keyring=self.keyring,
            address=self.address,
            peers=peers,
            directory=base.directory,
            guessed=[
                authority_of(it, port)
                for it in hosts
                if settings.serves_tls and not is_loopback(it)
            ],
            endpoint=self.links.calls_at,
            unmet=self.members.remembered,
            greet=self.driver.on_found,
        )

    def start(self) -> None:
        """Begin to join; raise ``SettingsError`` if the cluster has shut this branch out."""
        self.address.load(self._initial_address)
        try:
            endpoints = self._lookout.first_look()
        except SettingsError:
            self.links.stop(0.0)
            raise
        self.driver.start()
        for endpoint in endpoints:
            self.driver.on_found(endpoint)

    def look_out(self) -> None:
        """Look for missing branches, and end this one if it is shut out."""
        try:
            self._lookout.step()
        except SettingsError as exc:
            self._on_halt(exc)

    def credentials(self) -> Credentials | None:
        return _credentials(self._settings, self.keyring) if self._settings.serves_tls else None

    def subject(self, hosts: Sequence[str]) -> Subject:
        """Return the subject of this branch's certificate, given its own hosts."""
        chain = tuple(each.signed for each in reversed(self.keyring.chain))
        return Subject(self.keyring.authority, (*hosts, *self.address.hosts()), chain)

    def address_warning(self) -> str:
        """Return why ``--cluster-address`` has no effect; empty if it has, or is not given."""
        if self._initial_address is None:
            return ""
        if not self._settings.serves_tls:
            return "--cluster-address leads only to branches that serve TLS; give --auto-tls"
        if self._initial_address == self.address.current:
            return ""
        return (
            "--cluster-address has no effect, because the cluster's address is "
            f"{self.address.current or 'removed'}; 'cyme cluster-address' changes it"
        )

    def wait_joined(self) -> None:
        """Wait until the branch has joined, or no other branch has answered in time.

        Raises ``DuplicateBranch`` if another branch of the same id is alive.
        """
        halted = self.driver.wait_joined(JOIN_TIMEOUT_S)
        if halted:
            raise DuplicateBranch(halted)
        self._has_joined = True

    def _halt(self, why: str) -> None:
        """End the branch. If it never joined, the next start may choose another id."""
        if not self._has_joined:
            self._files.forget_new_id()
        self._on_halt(DuplicateBranch(why))

    def described(self) -> str:
        """Return the cluster's name, size and address, for the banner."""
        others = self.members.alive() - 1
        peers = {0: "no other branch yet", 1: "1 other branch"}.get(others, f"{others} others")
        return f"{self._name}, {peers} (at {self.links.calls_at})"


def _credentials(settings: Settings, keyring: Keyring) -> Credentials:
    inherited = {
        "cluster": settings.cluster,
        "broker": settings.broker,
        "result-backend": settings.result_backend,
    }
    return Credentials(
        certificate=keyring.authority.certificate,
        fingerprint=keyring.fingerprint,
        earlier=tuple(each.earlier for each in keyring.chain),
        secret=keyring.secret,
        is_rotated=is_successor(keyring.secret),
        is_exposed=settings.cluster_secret is not None and settings.bind.port != 0,
        settings={key: value for key, value in inherited.items() if value is not None},
    )


def check(settings: Settings) -> None:
    """Refuse to expose the cluster to other machines without an explicit secret."""
    if settings.cluster_secret is None and is_exposed(settings):
        raise SettingsError(
            f"--bind {settings.bind} can be reached from other machines, and anyone who joins a "
            "cluster can run code on all its machines. 'cyme-branch init' sets a cluster up. Or "
            "create a secret, copy it to every machine and pass it to each branch:\n"
            "  cyme-branch secret cyme.secret\n"
            f"  cyme-branch --bind {settings.bind} --cluster-secret cyme.secret"
        )


def _keep_running(memory: ClusterMemory, now: float) -> None:
    with suppress(StorageUnavailable):  # at worst, the next start waits longer
        memory.keep_running(now)


def node_settings(base: Base, links: ZmqLinks, info: BranchInfo) -> NodeSettings:
    """Return the settings of this branch's node."""
    settings = base.settings
    remembered = base.memory.known
    assert remembered.life is not None
    return NodeSettings(
        branch=BranchId(base.branch_id),
        boot=remembered.boot,
        profile=Profile(
            calls_at=links.calls_at,
            heartbeats_at=links.heartbeats_at,
            nonce=remembered.life.nonce,
            url=info.url,
            port=info.port,
            loglevel=info.loglevel,
            logfile=info.logfile,
            sup_interval_s=info.sup_interval_s,
            instances_max=info.instances_max,
            version=info.version,
            labels=info.labels,
            drained=info.drained,
        ),
        seed=secrets.randbits(_SEED_BITS),
        joins=tuple(f"tcp://{peer}" for peer in settings.join),
        is_alone=settings.alone or _is_lone_watch(base),
        known=remembered.branches,
        gone=remembered.gone,
        is_stale=not settings.alone and 0 < remembered.ran_at < base.clock.wall() - STALE_AFTER_S,
        is_restored=remembered.boot == 1 and (base.directory / RESTORED_FILE).exists(),
        policy=OwnershipPolicy(takeover_s=settings.takeover_s),
        size_of=wire.size_of,
    )


def _is_lone_watch(base: Base) -> bool:
    """Return whether this is a watch that no beacon can reach, so that it need not wait for one."""
    settings = base.settings
    if not settings.watch or is_exposed(settings) or settings.cluster_secret is not None:
        return False
    return not has_neighbour(base)


def check_profile(node: NodeSettings, tag: bytes) -> None:
    """Refuse a profile that other branches would reject: too long, or with an invalid address."""
    sender = Sender(node.branch, node.boot, 0)
    hello = Hello(sender=sender, profile=node.profile, checked=False)
    try:
        wire.unpack(wire.pack(hello, cluster=tag), cluster=tag, published=False)
    except (ProtocolError, TooLarge) as exc:
        raise SettingsError(
            f"Other branches would refuse this branch's description of itself: {exc.detail} "
            "Shorten the path of the log, or name another address with --advertise."
        ) from exc
