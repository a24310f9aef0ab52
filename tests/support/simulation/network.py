"""A simulated network with faults.

Directed messages go through connections, which keep their order. A connection that breaks loses all
messages in transit in both directions, and is restored a moment later. A message to an unused
endpoint is dropped. A published message goes separately to each subscriber of the publisher's
endpoint, and may be lost, duplicated or reordered.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass, field
from random import Random
from typing import TYPE_CHECKING

from cyme.hosting.cluster.protocol.actions import Link
from cyme.hosting.cluster.protocol.messages import Directed, Message, Published
from tests.support.simulation.machines import Timeline

if TYPE_CHECKING:
    from tests.support.simulation.life import Life

#: The range of the time that a subscriber takes to connect, in seconds.
_SUBSCRIBING_S = (0.001, 0.1)

#: The range of a duplicate's delay, in seconds.
_ECHO_S = (0.0, 0.5)

#: The range of the time until a broken connection is restored, in seconds.
_BROKEN_S = (0.05, 1.5)


@dataclass(frozen=True, slots=True, kw_only=True)
class Weather:
    """The conditions of the whole network. Probabilities are from 0 to 1.

    Attributes:
        latency_s: The minimum and maximum latency; short latencies are more frequent.
        loss: The probability that a published message is lost, or that a directed one breaks its
            connection.
        echo: The probability that a message arrives twice.
        ordered: Whether published messages of one branch arrive in order too.
    """

    latency_s: tuple[float, float] = (0.0002, 0.05)
    loss: float = 0.0
    echo: float = 0.0
    ordered: bool = False


#: Returns whether messages from one machine to another are blocked.
Wall = Callable[[str, str], bool]


@dataclass(slots=True, eq=False)
class _Connection:
    """A connection of one branch's client end to another's ROUTER socket.

    Attributes:
        back_at: When it is restored after a break.
        arrivals: When the latest message to the client, and to the server, arrives.
    """

    client: Life
    server: Life
    back_at: float = 0.0
    breaks: int = 0
    arrivals: list[float] = field(default_factory=lambda: [0.0, 0.0])


def split(*groups: Collection[str]) -> Wall:
    """Return a wall between groups of machines. A machine in no group is isolated."""
    group_of = {name: number for number, group in enumerate(groups) for name in group}
    return lambda source, target: group_of.get(source, source) != group_of.get(target, target)


def one_way(source: str, target: str) -> Wall:
    return lambda a, b: (a, b) == (source, target)


class Network:
    """Carries messages between running branches.

    Attributes:
        deaf: Machines that lose published messages, each with the probability.
        slow: Machines whose messages take longer, each with the maximum delay in seconds.
        on_message: Called for every message, with its sender and its number of recipients.
    """

    def __init__(self, timeline: Timeline, random: Random, weather: Weather) -> None:
        self._timeline = timeline
        self._random = random
        self.weather = weather
        self.walls: list[Wall] = []
        self.deaf: dict[str, float] = {}
        self.slow: dict[str, float] = {}
        self.on_message: Callable[[Life, Message, int], None] | None = None
        self._routers: dict[str, Life] = {}
        self._links: dict[Link, Life] = {}
        self._listeners: dict[str, dict[Life, float]] = {}
        self._listening: dict[Life, frozenset[str]] = {}
        self._arrivals: dict[tuple[Life, Life], float] = {}
        self._connections: dict[tuple[Life, Life], _Connection] = {}

    def attach(self, life: Life) -> None:
        self._routers[life.calls_at] = life
        self._links[life.link] = life

    def detach(self, life: Life) -> None:
        self.listen(life, frozenset())
        if self._routers.get(life.calls_at) is life:
            del self._routers[life.calls_at]
        self._links.pop(life.link, None)
        self._listening.pop(life, None)

    def listen(self, life: Life, endpoints: frozenset[str]) -> None:
        before = self._listening.get(life, frozenset())
        for endpoint in before - endpoints:
            self._listeners[endpoint].pop(life, None)
        for endpoint in sorted(endpoints - before):
            since = self._timeline.now + self._random.uniform(*_SUBSCRIBING_S)
            self._listeners.setdefault(endpoint, {})[life] = since
        self._listening[life] = endpoints

    def reaches(self, source: str, target: str) -> bool:
        return source == target or not any(wall(source, target) for wall in self.walls)

    def routers(self) -> Iterator[Life]:
        return iter(list(self._routers.values()))

    def send(self, source: Life, endpoint: str, message: Directed) -> None:
        if self.on_message is not None:
            self.on_message(source, message, 1)
        if (target := self._routers.get(endpoint)) is not None:
            self._carry_in_order(self._connection(source, target), message, to_server=True)

    def reply(self, source: Life, link: Link, message: Directed) -> None:
        if self.on_message is not None:
            self.on_message(source, message, 1)
        if (target := self._links.get(link)) is not None:
            self._carry_in_order(self._connection(target, source), message, to_server=False)

    def publish(self, source: Life, message: Published) -> None:
        listeners = self._listeners.get(source.heartbeats_at, {})
        if self.on_message is not None:
            self.on_message(source, message, len(listeners))
        now = self._timeline.now
        for target, since in listeners.items():
            deafness = self.deaf.get(target.name)
            if since <= now and (deafness is None or self._random.random() >= deafness):
                self._carry(source, target, message)

    def _connection(self, client: Life, server: Life) -> _Connection:
        way = (client, server)
        connection = self._connections.get(way)
        if connection is None:
            connection = self._connections[way] = _Connection(client, server)
        return connection

    def _carry(self, source: Life, target: Life, message: Published) -> None:
        if self.walls and not self.reaches(source.name, target.name):
            return
        weather = self.weather
        chance = self._random
        if weather.loss and chance.random() < weather.loss:
            return
        delay_s = self._latency_s(source.name, target.name)
        if weather.ordered:
            arrival = self._arrivals.get((source, target), 0.0)
            arrival = max(self._timeline.now + delay_s, arrival)
            self._arrivals[source, target] = arrival
            delay_s = arrival - self._timeline.now
        self._timeline.after(delay_s, target.receive, None, message)
        if weather.echo and chance.random() < weather.echo:
            echo_s = delay_s + chance.uniform(*_ECHO_S)
            self._timeline.after(echo_s, target.receive, None, message)

    def _carry_in_order(
        self, connection: _Connection, message: Directed, *, to_server: bool
    ) -> None:
        now = self._timeline.now
        weather = self.weather
        chance = self._random
        client = connection.client
        server = connection.server
        here, there = (client, server) if to_server else (server, client)
        if self.walls and not self.reaches(here.name, there.name):
            connection.breaks += 1
            return
        if now < connection.back_at:
            return
        if weather.loss and chance.random() < weather.loss:
            connection.breaks += 1
            connection.back_at = now + chance.uniform(*_BROKEN_S)
            return
        arrival = max(now + self._latency_s(here.name, there.name), connection.arrivals[to_server])
        connection.arrivals[to_server] = arrival
        self._timeline.after(
            arrival - now, self._arrive, connection, connection.breaks, message, to_server
        )
        if weather.echo and chance.random() < weather.echo:
            echo_s = arrival - now + chance.uniform(*_ECHO_S)
            self._timeline.after(
                echo_s, self._arrive, connection, connection.breaks, message, to_server
            )

    def _arrive(
        self, connection: _Connection, breaks: int, message: Directed, to_server: bool
    ) -> None:
        if connection.breaks == breaks:
            client = connection.client
            server = connection.server
            here, there = (client, server) if to_server else (server, client)
            there.receive(here.link, message)

    def _latency_s(self, here: str, there: str) -> float:
        shortest, longest = self.weather.latency_s
        # The cube makes long latencies rare: the mean is a quarter of the maximum.
        delay_s = shortest + (longest - shortest) * self._random.random() ** 3
        if self.slow:
            extra_s = self.slow.get(here, 0.0) + self.slow.get(there, 0.0)
            delay_s += extra_s * self._random.random()
        return delay_s
