"""``cyme scale``: so many instances of an app; ``cyme autoscale``: so many tasks of one."""

from __future__ import annotations

import itertools
import re
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, Any

import click

from cyme.cli import actions, kinds, waiting
from cyme.cli.options import (
    APP_NAME,
    INSTANCE,
    NOWAIT,
    OUTPUT,
    WAIT_TIMEOUT,
    YES,
    command,
    kept,
    option,
    selector,
)
from cyme.cli.printing import print_data, print_rows
from cyme.cli.reading import Wanted, instance
from cyme.cli.session import Session, present
from cyme.models.worker_options import without_beat

if TYPE_CHECKING:
    from cyme.cli.text.tables import Row

COUNT_MAX = 1000

#: Which of the instances go first: those that do least.
_IDLE_FIRST = ("disabled", "stopped", "backoff", "unknown", "unresponsive", "pending", "starting")


@command(
    "scale",
    """Set the number of instances of an app, or of a group of its instances.

By default the group is all instances of the app. --prefix chooses those named PREFIX-N, and
--selector those with the given labels. New instances are named PREFIX-N with the lowest free
numbers. They copy the parameters and queues of the oldest instance of the group, or of --like. To
scale down, the command first deletes instances that do not run, then the youngest.""",
    """
    cyme scale shop 4                           shop-1, shop-2, shop-3, shop-4
    cyme scale shop 2 --prefix shop-fast        those named shop-fast-N
    cyme scale shop 6 -l zone=a --wait          those with a label, which new ones get too
    cyme scale shop 3 --like w1                 new ones are copies of w1
    """,
)
@click.argument("app_name", metavar="APP", type=APP_NAME)
@click.argument("count", metavar="N", type=click.IntRange(0, COUNT_MAX))
@option("--prefix PREFIX", "Change the group with this prefix.  [default: APP, for names]")
@selector("Change the group with this label.")
@option("--like INSTANCE", "Copy new instances from this one.", type=INSTANCE)
@option("-q, --queues NAMES", "The queues of new instances, separated by commas.")
@YES
@kept("--wait", "Wait until the instances run, or are gone.")
@WAIT_TIMEOUT
@OUTPUT
def scale(
    session: Session,
    app_name: str,
    count: int,
    prefix: str | None,
    labels: Mapping[str, str],
    like: str | None,
    queues: str | None,
) -> int:
    session.get(app_name)  # or it is told that there is none
    everything = session.get("instances", details=True)
    group = [
        row
        for row in everything
        if row["app"] == app_name
        and (prefix is None or re.fullmatch(rf"{re.escape(prefix)}-\d+", row["name"]))
        and Wanted(labels=labels).fits(row)
    ]
    act: Callable[[str], object]
    if count >= len(group):
        taken = {row["name"] for row in everything}
        numbered = (f"{prefix or app_name}-{number}" for number in itertools.count(1))
        free = (name for name in numbered if name not in taken)
        names = list(islice(free, count - len(group)))
        model = instance(session, like) if like else min(group, key=_birth, default=None)
        members: dict[str, Any] = _own(model) | ({"queues": queues} if queues else {})
        if labels:
            members["labels"] = {**(members.get("labels") or {}), **labels}
        create = partial(actions.create, session, kinds.INSTANCES, may_exist=False, app=app_name)
        act = partial(create, members=members)
        goal: waiting.Goal = waiting.is_running
        what = "running"
    else:
        names = [str(row["name"]) for row in _surplus(group, len(group) - count)]
        session.confirm(f"Delete {', '.join(names)}", len(names))
        act = partial(actions.delete, session, kinds.INSTANCES)
        goal, what = waiting.is_gone, "gone"
    code = actions.each_of(session, names, act)
    if not names:
        session.say(f"The app {app_name} has {count} instances already.")
    if session.given.wait and names and not code:
        waiting.wait_for(session, names, goal, what)
    if session.given.output is not None:
        left = {str(row["name"]) for row in group}
        left = left | set(names) if count >= len(group) else left - set(names)
        print_rows(session, kinds.INSTANCES, [instance(session, name) for name in sorted(left)])
    return code


def _surplus(group: Sequence[Row], count: int) -> Sequence[Row]:
    """Return those that go: first what does not run, then the youngest."""
    ranks = {state: rank for rank, state in enumerate(_IDLE_FIRST)}
    youngest_first = sorted(group, key=_birth, reverse=True)
    return sorted(youngest_first, key=lambda row: ranks.get(row["state"], len(ranks)))[:count]


def _birth(row: Row) -> str:
    return str(row.get("created_at"))


def _own(model: Row | None) -> dict[str, Any]:
    """Return the parameters that an instance has of its own, and its queues."""
    if model is None:
        return {}
    members = {name: model[name] for name in model["own"]}
    members.pop("is_enabled", None)  # a new one is wanted to run
    if members.get("arguments"):  # two beats send each periodic task twice
        members["arguments"] = without_beat(members["arguments"]) or None
    if model.get("queues"):
        members["queues"] = list(model["queues"])
    return members


@command(
    "autoscale",
    "Show or set the maximum and minimum number of tasks that an instance runs at a time.",
    """
    cyme autoscale w1                           the limits now, as MIN-MAX
    cyme autoscale w1 10 2                      at most 10, at least 2
    """,
)
@click.argument("name", metavar="INSTANCE", type=INSTANCE)
@click.argument("most", metavar="[MAX]", required=False, type=click.IntRange(1))
@click.argument("least", metavar="[MIN]", required=False, type=click.IntRange(1))
@OUTPUT
@NOWAIT
def autoscale(session: Session, name: str, most: int | None, least: int | None) -> None:
    wants_data = session.given.format is not None or session.given.output is not None
    given = present({"max": most, "min": least})
    if given:
        limits = actions.set_limits(session, name, given)
        if "max" in limits:
            session.say(
                f"The instance {name} runs {limits['min']} to {limits['max']} tasks at a time."
            )
    else:
        limits = session.get(actions.app_of(session, name), "instances", name, "autoscale")
        if not wants_data:
            session.out(f"{limits['min']}-{limits['max']}")
    if wants_data:
        print_data(session, limits)
