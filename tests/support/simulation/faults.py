"""The kinds of fault, and a schedule of faults and requests that the seed determines."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from functools import partial
from random import Random

from cyme.models.records.sync_items import Key
from tests.support.simulation import turnover
from tests.support.simulation.network import Wall, Weather, one_way, split
from tests.support.simulation.release_requests import REQUESTS
from tests.support.simulation.service import APP
from tests.support.simulation.world import World


@dataclass(frozen=True, slots=True, kw_only=True)
class ScheduledEvent:
    """A fault or request. ``kind`` is in ``FAULTS``, ``ACTIONS`` or ``REQUESTS``.

    Attributes:
        at: Seconds from the beginning.
        who: The machine that has the fault or gets the request.
        lasts_s: The duration; None for a permanent fault.
        name: The key of the record that it concerns.
    """

    at: float
    kind: str
    who: str
    lasts_s: float | None = None
    others: tuple[str, ...] = ()
    name: Key = ()
    value: float = 0.0

    def __str__(self) -> str:
        lasts = "" if self.lasts_s is None else f" for {self.lasts_s:.1f} s"
        details = [" ".join(self.others), "/".join(self.name), f"{self.value:.2f}"]
        return f"{self.at:.1f} {self.kind} {self.who}{lasts} ({', '.join(filter(None, details))})"


#: Begins a fault, and returns the function that ends it, if there is one.
Begin = Callable[[World, ScheduledEvent], object]


def plan(world: World, events: Sequence[ScheduledEvent]) -> None:
    for event in events:
        world.timeline.after(max(0.0, event.at - world.timeline.now), _happen, world, event)


def _happen(world: World, event: ScheduledEvent) -> None:
    if event.who not in world.machines:
        return
    if event.kind in FAULTS:
        world.record("-", f"fault: {event}")
        end = FAULTS[event.kind](world, event)
        if callable(end) and event.lasts_s is not None:
            world.timeline.after(event.lasts_s, end)
    else:
        _do(world, event)


End = Callable[[], object]


def _while(world: World, begin: Callable[[], object], end: Callable[[], object]) -> End:
    def do(change: Callable[[], object]) -> None:
        world.disturb()
        change()

    do(begin)
    return partial(do, end)


def _set(world: World, target: object, name: str, value: object, after: object) -> End:
    return _while(
        world, partial(setattr, target, name, value), partial(setattr, target, name, after)
    )


def _put(world: World, values: dict[str, float], name: str, value: float) -> End:
    return _while(world, partial(values.update, {name: value}), partial(values.pop, name, None))


def _wall(world: World, wall: Wall) -> End:
    def fall() -> None:
        if wall in world.network.walls:
            world.network.walls.remove(wall)

    return _while(world, partial(world.network.walls.append, wall), fall)


def _split(world: World, event: ScheduledEvent) -> End:
    group = (event.who, *event.others)
    return _wall(world, split(group, [name for name in world.machines if name not in group]))


def _lose_broker(world: World, event: ScheduledEvent) -> End:
    cut_off = world.broker.cut_off
    return _while(world, partial(cut_off.add, event.who), partial(cut_off.discard, event.who))


def _isolate(world: World, event: ScheduledEvent) -> End:
    ends = _split(world, event), _lose_broker(world, event)
    return lambda: [end() for end in ends]


def _storm(world: World, event: ScheduledEvent) -> End:
    weather = Weather(
        latency_s=(0.001, 0.4), loss=event.value * 0.3, echo=event.value * 0.2, ordered=False
    )
    return _set(world, world.network, "weather", weather, world.weather)


def _replace(world: World, event: ScheduledEvent) -> None:
    turnover.replace_machine(world, event.who, is_orderly=bool(round(event.value)))


def _on_machine(begin: Callable[..., object], end: Callable[..., object]) -> Begin:
    """Return a fault of one machine. The world's methods record the disturbance themselves."""

    def fault(world: World, event: ScheduledEvent) -> End:
        begin(world, event.who)
        return partial(end, world, event.who)

    return fault


FAULTS: dict[str, Begin] = {
    "crash": _on_machine(World.crash, World.start),
    "power": _on_machine(World.power_off, World.power_on),
    "pause": _on_machine(World.pause, World.resume),
    "freeze": _on_machine(partial(World.pause, machine=True), World.resume),
    "split": _split,
    "isolate": _isolate,
    "cut": lambda world, event: _wall(world, one_way(event.who, event.others[0])),
    "storm": _storm,
    "deaf": lambda w, event: _put(w, w.network.deaf, event.who, 0.5 + event.value / 2),
    "slow": lambda w, event: _put(w, w.network.slow, event.who, 0.2 + 1.8 * event.value),
    "broker": lambda world, _: _set(world, world.broker, "up", False, True),
    "no-broker": _lose_broker,
    "disk": lambda w, event: _set(w, w.machines[event.who].disk, "full", True, False),
    "skew": lambda world, event: setattr(
        world.machines[event.who], "skew_s", (event.value - 0.5) * 240.0
    ),
    "leave": _on_machine(World.leave, World.start),
    "shutdown": _on_machine(turnover.shut_down, World.power_on),
    "replace": _replace,
    "months": _on_machine(World.power_off, turnover.return_after_months),
    "drain": _on_machine(partial(World.drain, drained=True), partial(World.drain, drained=False)),
    "unfit": lambda w, event: _set(w, w.machines[event.who], "capable", False, True),
    "clone": lambda world, event: world.clone(event.who),
    "impostor": lambda world, event: world.clone(event.who, empty=True),
    "kill": lambda world, event: world.kill_worker(int(event.value * 1000)),
}

#: The relative frequencies of faults; the default is 1.
_WEIGHTS = {
    "power": 2.0,
    "isolate": 2.0,
    "freeze": 2.0,
    "split": 2.0,
    "clone": 0.3,
    "impostor": 0.3,
    "skew": 0.5,
    "kill": 0.5,
}

#: The ranges for the duration of a short and a long fault, in seconds.
_SHORT_S = (0.2, 8.0)
_LONG_S = (15.0, 50.0)


ACTIONS = ("put", "delete", "create", "change", "enable", "disable", "remove", "move", "count")

#: The app of all instances. It is never deleted.
_SHOP: Key = ("app", APP)

_DECLARATIONS: tuple[Key, ...] = (
    ("app", "a1"),
    ("app", "a2"),
    ("queue", "shop", "q1"),
    ("queue", "shop", "q2"),
)
_INSTANCES = ("w1", "w2", "w3", "w4", "w5-pinned")


def _do(world: World, event: ScheduledEvent) -> None:
    life = world.machines[event.who].life
    if life is None or not life.acts or life.leaving or not life.node.joined:
        return
    world.record(event.who, f"is asked to {event.kind} {'/'.join(event.name)}")
    target = event.others[0] if event.others else ""
    match event.kind:
        case "put" | "delete":
            life.service.declare(event.name, event.kind)
        case kind if kind in REQUESTS:
            life.releases.request(kind, event.value)
        case "count":
            life.service.call(target, "count", {})
        case "remove":
            life.service.ask(event.name[1], "delete", target)
        case _:
            life.service.ask(event.name[1], event.kind, target)


def schedule(
    random: Random, names: Sequence[str], until: float, kinds: Collection[str] = tuple(FAULTS)
) -> list[ScheduledEvent]:
    """Return faults of these kinds, and actions, that begin before ``until``, in order."""
    events = [ScheduledEvent(at=5.0, kind="put", who=names[0], name=_SHOP)]
    events += [
        ScheduledEvent(
            at=random.uniform(5.5, 8.0),
            kind="create",
            who=random.choice(names),
            others=(random.choice(names),),
            name=("instance", name),
        )
        for name in random.sample(_INSTANCES, random.randint(1, len(_INSTANCES)))
    ]
    events += [_action(random, names, until) for _ in range(random.randint(0, 20))]
    if kinds:
        # Only a few kinds per run, so that the same fault can occur twice.
        weights = [_WEIGHTS.get(kind, 1.0) for kind in kinds]
        some = random.choices(list(kinds), weights, k=random.randint(1, 6))
        for _ in range(random.randint(1, 10)):
            events.append(_fault(random, names, until, random.choice(some)))
    return sorted(events, key=lambda event: event.at)


def release_requests(random: Random, names: Sequence[str], until: float) -> list[ScheduledEvent]:
    """Return requests that start, replace and roll back releases, at any branch."""
    return [
        ScheduledEvent(
            at=random.uniform(8.0, until),
            kind=random.choice(("deploy", *REQUESTS)),
            who=random.choice(names),
            value=random.random(),
        )
        for _ in range(random.randint(0, 8))
    ]


def _fault(random: Random, names: Sequence[str], until: float, kind: str) -> ScheduledEvent:
    others = list(names)
    who = random.choice(others)
    others.remove(who)
    if kind == "split":
        chosen = tuple(random.sample(others, random.randint(0, max(0, len(others) - 1))))
    elif kind == "isolate":
        chosen = ()
    else:
        chosen = (random.choice(others or [who]),)
    lasts = random.uniform(*random.choice([_SHORT_S, _LONG_S]))
    for_ever = kind in {"crash", "power", "shutdown"} and random.random() < 0.15
    return ScheduledEvent(
        at=random.uniform(8.0, until),
        kind=kind,
        who=who,
        lasts_s=None if for_ever else lasts,
        others=chosen,
        value=random.random(),
    )


def _action(random: Random, names: Sequence[str], until: float) -> ScheduledEvent:
    kind = random.choice(ACTIONS)
    declares = kind in {"put", "delete"}
    name = random.choice(_DECLARATIONS) if declares else ("instance", random.choice(_INSTANCES))
    return ScheduledEvent(
        at=random.uniform(8.0, until),
        kind=kind,
        who=random.choice(names),
        others=(random.choice(names),),
        name=name,
    )
