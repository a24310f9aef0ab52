"""The sockets of a branch: PUB and SUB for broadcasts, ROUTER and DEALER for direct messages."""

from __future__ import annotations

import errno
import logging
import time
from collections.abc import Callable, Collection, Sequence

import gevent
import zmq
from gevent.threadpool import ThreadPool

from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.base.greenlets.rate_limit import RateLimit
from cyme.base.text.urls import is_loopback
from cyme.errors import AddressUnavailable
from cyme.hosting.cluster.interfaces import Inlet
from cyme.hosting.cluster.sockets.channel import (
    FRAMES_MAX,
    Context,
    Socket,
    SocketChannel,
    SocketMonitor,
    Traffic,
    connect,
    is_sendable,
    new_socket,
)
from cyme.hosting.cluster.sockets.curve import Admission, Keys, Refusals, is_served
from cyme.hosting.cluster.sockets.dealers import Dealers
from cyme.hosting.cluster.sockets.discovery import Beacon, Signature
from cyme.hosting.cluster.sockets.endpoints import (
    PORT_MAX,
    Addresses,
    advertised_host,
    bindable_address,
    endpoint_of,
    parsed,
)
from cyme.hosting.cluster.sockets.multicast import Multicast

logger = logging.getLogger(__name__)

TEND_PERIOD_S = 1.0

#: The seconds allowed for closing, in addition to the time for pending messages.
_END_S = 1.0

#: A child process may keep a closed port for a moment. The branch waits this many seconds for it.
REBIND_TIMEOUT_S = 10.0
_REBIND_POLL_S = 0.05
#: The time for pending messages before the secret changes. Their senders repeat the rest.
_SWITCH_LINGER_S = 0.1

#: A link is this prefix and the id of a ROUTER's peer, or else the endpoint of a DEALER.
_ROUTER_LINK = b"R"

#: The most branches that are subscribed to.
ENDPOINTS_MAX = 256

_WARN_PERIOD_S = 60.0


class ZmqLinks:
    """Implements ``Links`` over ZeroMQ and UDP, on the hub that opens it.

    The ROUTER socket binds ``port``, and the PUB socket the next port. With 0, both take free
    ports. An empty host, ``*``, ``0.0.0.0`` and ``::`` mean all addresses of this machine. Other
    branches connect to ``advertise``, or to the bound address if that is None.
    """

    def __init__(
        self,
        bind_host: str,
        port: int,
        *,
        secret: bytes,
        cluster: str,
        advertise: str | None = None,
        beacon: bool = True,
    ) -> None:
        self._host = bind_host
        self._port = port
        self._keys = Keys.derived(secret, cluster)
        self._cluster = cluster
        self._advertise = advertise
        self._with_beacon = beacon
        self._bound: Bound | None = None
        self._beacon: Beacon | None = None
        self._address = ""
        self._inlet: Inlet  # set by start()
        self._listened: Collection[str] = ()
        self._quiet_until = 0.0
        self.calls_at = self.heartbeats_at = ""
        self._warning = RateLimit(1, 1 / _WARN_PERIOD_S)
        self.traffic = Traffic()

    def open(self) -> None:
        """Bind the sockets, so that the endpoints are known; nothing is read yet.

        Raises:
            AddressUnavailable: The address cannot be bound, or the advertised host is invalid. The
                message gives the remedy.
        """
        if self._bound is not None:
            return
        if self._port >= PORT_MAX:
            raise AddressUnavailable(
                f"The cluster needs two consecutive ports, and {self._port} is the last port. "
                "Choose a lower one with --bind."
            )
        self._address = bindable_address(self._host)
        if is_loopback(self._address) and not is_loopback(self._host):
            # Debian's /etc/hosts maps the machine's own name to a loopback address.
            logger.warning(
                "%s resolves to %s on this machine, which other machines cannot reach: give "
                "--bind the machine's address, or 0.0.0.0",
                self._host,
                self._address,
            )
        host = self._advertise or advertised_host(self._address)
        if parsed(endpoint_of(host, PORT_MAX)) is None:
            raise AddressUnavailable(
                f"Other branches cannot connect to {host!r}. Give --advertise the address or name "
                "under which they reach this machine."
            )
        ports = (self._port, self._port and self._port + 1)
        self._bound = Bound(self._address, ports, keys=self._keys, traffic=self.traffic)
        self.calls_at, self.heartbeats_at = (endpoint_of(host, port) for port in self._bound.ports)
        logger.info("the cluster %s reaches this branch at %s", self._cluster, self.calls_at)

    def start(self, inlet: Inlet) -> None:
        """Start reading and sending beacons; open the sockets first if necessary."""
        self.open()
        assert self._bound is not None, "it is open"
        self._inlet = inlet
        self._bound.start(inlet)
        if self._with_beacon:
            self._beacon = Beacon(
                Multicast(self._address),
                Signature(self._keys, self._cluster),
                endpoint=self.calls_at,
                found=inlet.on_found,
                traffic=self.traffic,
            )
            self._beacon.start()

    def stop(self, timeout_s: float) -> None:
        if self._beacon is not None:
            self._beacon.stop()
            self._beacon = None
        if self._bound is not None:
            bound = self._bound
            self._bound = None
            bound.stop(timeout_s)

    def change_secret(self, secret: bytes) -> None:
        """End all connections, and open the same ports with the keys of another secret.

        Raises:
            AddressUnavailable: Another program has taken a port meanwhile.
        """
        assert self._bound is not None, "it is started"
        ports = self._bound.ports
        deadline = time.monotonic() + REBIND_TIMEOUT_S
        self.stop(_SWITCH_LINGER_S)
        self._keys = Keys.derived(secret, self._cluster)
        while True:
            try:
                self._bound = Bound(self._address, ports, keys=self._keys, traffic=self.traffic)
                break
            except AddressUnavailable:
                if time.monotonic() > deadline:
                    raise
                gevent.sleep(_REBIND_POLL_S)
        self._bound.expect_refusals(self._quiet_until)
        self.start(self._inlet)
        self.listen(self._listened)

    def finds_secret(self, secret: bytes, endpoints: Collection[str], timeout_s: float) -> bool:
        """Return whether a branch at one of some endpoints uses a secret within a time."""
        others = [each for each in endpoints if each != self.calls_at]
        targets = self._bound.numeric(others) if self._bound else []
        return is_served(Keys.derived(secret, self._cluster), targets, timeout_s)

    def expect_other_keys(self, for_s: float) -> None:
        """Do not warn of connections with another key for a time, as a rotation causes them."""
        self._quiet_until = time.monotonic() + for_s
        if self._bound is not None:
            self._bound.expect_refusals(self._quiet_until)

    def publish(self, frames: Sequence[bytes]) -> None:
        bound = self._bound_for(frames)
        if bound is not None and not bound.published.send(frames):
            self.traffic.dropped += 1

    def send(self, endpoint: str, frames: Sequence[bytes]) -> None:
        bound = self._bound_for(frames)
        if bound is not None:
            bound.dealers.send(endpoint, frames)

    def reply(self, link: bytes, frames: Sequence[bytes]) -> None:
        bound = self._bound_for(frames)
        if bound is not None:
            bound.reply(link, frames)

    def listen(self, endpoints: Collection[str]) -> None:
        self._listened = endpoints
        if self._bound is not None:
            self._bound.listener.listen(endpoints)

    def _bound_for(self, frames: Sequence[bytes]) -> Bound | None:
        """Return the sockets if they are open and the message is sendable; else count a drop."""
        if self._bound is not None and is_sendable(frames):
            return self._bound
        self.traffic.dropped += 1
        if self._bound is not None and self._warning.take(time.monotonic()):
            logger.error(
                "a message of %d frames and %d bytes is too large, and was not sent",
                len(frames),
                sum(map(len, frames)),
            )
        return None


class SubListener(SocketChannel):
    """The SUB socket. It connects to exactly the endpoints last passed to ``listen``."""

    def __init__(
        self,
        context: Context,
        keys: Keys,
        addresses: Addresses,
        take: Callable[[Sequence[bytes]], None],
        traffic: Traffic,
    ) -> None:
        self._addresses = addresses
        self._endpoints: frozenset[str] = frozenset()
        self._targets: set[str] = set()
        self._abandoned: set[str] = set()  # the targets that ZeroMQ does not try again
        socket = new_socket(context, zmq.SUB)
        keys.secure_client(socket)
        socket.subscribe(b"")
        super().__init__(socket, take, traffic=traffic, name="SUB")
        events = zmq.EVENT_DISCONNECTED | zmq.EVENT_CONNECT_RETRIED
        self.monitor = SocketMonitor(context, socket, events, self._on_event)

    def listen(self, endpoints: Collection[str]) -> None:
        self._endpoints = frozenset(sorted(endpoints)[:ENDPOINTS_MAX])
        self.aim()

    def aim(self) -> None:
        resolved = map(self._addresses.of, self._endpoints)
        wanted_targets = {target for target in resolved if target is not None}
        kept_targets = wanted_targets - self._abandoned
        self._abandoned.clear()
        for target in self._targets - kept_targets:
            self._socket.disconnect(target)
            self._targets.remove(target)
        for target in wanted_targets - self._targets:
            connect(self._socket, target)
            self._targets.add(target)

    def _on_event(self, event: int, target: str) -> None:
        # ZeroMQ has no event for giving up. A disconnect that no retry follows shows it.
        if event == zmq.EVENT_DISCONNECTED:
            self._abandoned.add(target)
        else:
            self._abandoned.discard(target)


class Bound:
    """All sockets of a branch and the greenlets that read them.

    The publisher is PUB and not XPUB. The subscriptions are not needed, and XPUB would buffer
    everything that subscribers send until it is read.

    Attributes:
        ports: The ports of the ROUTER and the PUB socket.

    Raises:
        AddressUnavailable: A socket cannot be bound.
    """

    def __init__(self, host: str, ports: tuple[int, int], *, keys: Keys, traffic: Traffic) -> None:
        self._traffic = traffic
        self._inlet: Inlet  # set by start()
        self.tending = PeriodicTask(
            self._tend, period_s=TEND_PERIOD_S, what="maintaining the sockets"
        )
        self._context = zmq.Context()
        router, published = (_bindable(self._context, kind, keys) for kind in (zmq.ROUTER, zmq.PUB))
        router.router_handover = True
        router.router_mandatory = True
        try:
            self.ports = (_bind(router, host, ports[0]), _bind(published, host, ports[1]))
        except AddressUnavailable:
            self._context.destroy(linger=0)
            raise
        self._admission = Admission(self._context, keys)
        self._refusals = [Refusals(self._context, bound, traffic) for bound in (router, published)]
        self._router = SocketChannel(
            router, self._routed, traffic=traffic, name="ROUTER", frames_max=1 + FRAMES_MAX
        )
        self.published = SocketChannel(published, self._heard, traffic=traffic, name="PUB")
        self._addresses = Addresses(self._aim)
        self.listener = SubListener(
            self._context, keys, self._addresses, self._heard, traffic=traffic
        )
        self.dealers = Dealers(
            self._context, keys, self._addresses, self._came_back, traffic=traffic
        )
        self._monitors = [*self._refusals, self.listener.monitor]
        # PUB is not read.
        self._read = [self._admission, *self._monitors, self._router, self.listener]

    def start(self, inlet: Inlet) -> None:
        self._inlet = inlet
        for channel in self._read:
            channel.start()
        self.tending.start()

    def stop(self, timeout_s: float) -> None:
        """Close all sockets, and allow ``timeout_s`` for pending messages to be sent."""
        deadline = time.monotonic() + timeout_s
        self.tending.stop(_END_S)
        self._addresses.stop()
        for monitor in self._monitors:
            monitor.close()
        self.listener.close()
        self.dealers.close(timeout_s)
        for channel in (self._router, self.published):
            channel.close(timeout_s)
        self._admission.close()
        for channel in self._read:
            channel.join(_END_S)
        self._end_context(deadline + _END_S)

    def reply(self, link: bytes, frames: Sequence[bytes]) -> None:
        if not link.startswith(_ROUTER_LINK):
            self.dealers.send(link.decode(), frames)
        elif not self._router.send([link[len(_ROUTER_LINK) :], *frames]):
            self._traffic.dropped += 1

    def numeric(self, endpoints: Collection[str]) -> list[str]:
        """Return the numeric endpoints of those that are resolved."""
        return [target for each in endpoints if (target := self._addresses.of(each))]

    def expect_refusals(self, until: float) -> None:
        for refusals in self._refusals:
            refusals.expect(until)

    def _routed(self, frames: Sequence[bytes]) -> None:
        if len(frames) > 1:
            self._inlet.on_directed(_ROUTER_LINK + frames[0], frames[1:])

    def _came_back(self, endpoint: str, frames: Sequence[bytes]) -> None:
        self._inlet.on_directed(endpoint.encode(), frames)

    def _heard(self, frames: Sequence[bytes]) -> None:
        self._inlet.on_published(frames)

    def _tend(self) -> None:
        self._addresses.tend()
        self.dealers.tend()
        self.listener.aim()

    def _aim(self) -> None:
        self.dealers.aim()
        self.listener.aim()

    def _end_context(self, deadline: float) -> None:
        """Terminate the ZeroMQ context in a thread, because that call blocks."""
        threads = ThreadPool(1)
        ended = threads.spawn(self._context.term)
        ended.wait(max(0.0, deadline - time.monotonic()))
        if ended.ready():
            threads.kill()
        else:
            logger.warning("the sockets of the cluster could not be closed in time")


def _bindable(context: Context, kind: int, keys: Keys) -> Socket:
    socket = new_socket(context, kind)
    keys.secure_server(socket)
    return socket


def _bind(socket: Socket, host: str, port: int) -> int:
    socket.ipv6 = ":" in host
    address = endpoint_of(host, port) if port else endpoint_of(host, 0).removesuffix("0") + "*"
    try:
        socket.bind(address)
    except zmq.ZMQError as exc:
        raise AddressUnavailable(_why_not_bound(endpoint_of(host, port), exc)) from exc
    bound = socket.getsockopt(zmq.LAST_ENDPOINT)
    assert isinstance(bound, bytes), "it is a text"
    return int(bound.rpartition(b":")[2])


def _why_not_bound(address: str, error: zmq.ZMQError) -> str:
    match error.errno:
        case errno.EADDRINUSE:
            return (
                f"The cluster address {address} is in use by another program. Choose another port "
                "with --bind (the cluster needs two consecutive ports), or stop that program."
            )
        case errno.EACCES:
            return (
                f"{address} needs privileges that this user lacks. Choose a port over 1023 with "
                "--bind."
            )
        case errno.EADDRNOTAVAIL | errno.ENODEV:
            return f"{address} is not an address of this machine. Give --bind one of its addresses."
        case _:
            return f"{address} cannot be bound for the cluster ({error.strerror or error})."
