"""``cyme scale``: an app's number of instances; ``cyme autoscale``: an instance's concurrency."""

from __future__ import annotations

import itertools
import re
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from itertools import islice
from typing import Any

import click

from cyme.base.text.words import counted
from cyme.cli import actions, kinds, policies, scaler, waiting
from cyme.cli.exits import BadUsage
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
from cyme.cli.reading.row_filter import RowFilter
from cyme.cli.reading.workers import instance
from cyme.cli.rows import infos
from cyme.cli.scaling import clock_time
from cyme.cli.session import CommandSession, present
from cyme.client.replies.workers import AppInfo, InstanceInfo
from cyme.models.worker_options import own_without_beat, runs_beat

COUNT_MAX = 1000
_COUNT = click.IntRange(0, COUNT_MAX)

#: Scaling down deletes instances in these states first, in this order.
_IDLE_FIRST = ("disabled", "stopped", "backoff", "unknown", "unresponsive", "pending", "starting")


@command(
    "scale",
    """Set the number of instances of an app, or let Cyme scale it by waiting time.

With --max, Cyme adds and removes workers so that tasks wait for less than --wait-under. It never
deletes an instance that you created. Without N and without options, the command shows the policy
and the load. With --queues, the policy is that of the workers that consume from exactly these
queues. The app's policy stays their default and the overall maximum.

With N, the command changes a group of instances once. By default the group is all instances of the
app. --prefix chooses those named PREFIX-N, and --selector those with the given labels. New
instances are named PREFIX-N with the lowest free numbers. They copy the parameters and queues of
the oldest instance of the group, or of --like. To scale down, the command first deletes instances
that do not run, then temporary ones, then the youngest.""",
    """
    cyme scale shop 4                           shop-1, shop-2, shop-3, shop-4
    cyme scale shop 2 --prefix shop-fast        those named shop-fast-N
    cyme scale shop 6 -l zone=a --wait          those with a label, which new ones get too
    cyme scale shop 3 --like w1                 new ones are copies of w1
    cyme scale shop 6 --for 1h                  the new ones are deleted after an hour
    cyme scale shop --wait-under 30s --min 1 --max 12
    cyme scale shop --min 8 --for 2h            then the earlier bounds apply again
    cyme scale shop --queues mails --wait-under 10s --min 1 --max 4
    cyme scale shop --pause                     the added workers retire until --resume
    cyme scale shop --off                       the workers stay as they are
    """,
)
@click.argument("app_name", metavar="[APP]", required=False, type=APP_NAME)
@click.argument("count", metavar="[N]", required=False, type=_COUNT)
@option("--wait-under SECONDS", "The longest time that a task should wait.  [default: 30s]")
@option("--min N", "The fewest workers.  [default: 1]", type=click.IntRange(0, COUNT_MAX))
@option("--max N", "The most workers.", type=click.IntRange(1, COUNT_MAX))
@option("--max-concurrency N", "Raise each pool up to this size first.", type=click.IntRange(1))
@option("--calm SECONDS", "Remove workers after this long without need.  [default: 10m]")
@option("--for SECONDS", "Undo the change after this long.", name="for_s")
@option("--off", "End the scaling by waiting time, of all groups or of --queues.")
@option("--pause", "Keep the policies, but retire the added workers and add none.")
@option("--resume", "End a pause, also that of 'cyme stop --all'.")
@option("--prefix PREFIX", "Change the group with this prefix.  [default: APP, for names]")
@selector("Change the group with this label.")
@option("--like INSTANCE", "Copy new instances from this one.", type=INSTANCE)
@option("-q, --queues NAMES", "The queues of new instances, or of a policy's group, with commas.")
@YES
@kept("--wait", "Wait until the instances run, or are gone.")
@WAIT_TIMEOUT
@OUTPUT
def scale(
    session: CommandSession,
    app_name: str | None,
    count: int | None,
    prefix: str | None,
    labels: Mapping[str, str],
    like: str | None,
    queues: str | None,
    for_s: float | None,
    off: bool,
    pause: bool,
    resume: bool,
    **bounds: float | None,
) -> int:
    if count is None and app_name and app_name.isdecimal() and not session.has_app(app_name):
        count = _COUNT(app_name)
        app_name = None
    app_name = session.need_app(app_name)
    changes = present(bounds)
    if for_s == 0:
        raise BadUsage("--for needs a duration over 0, such as 1h.")
    if count is not None:
        if changes or off or pause or resume:
            raise BadUsage("Give either a number of instances or the options of a policy.")
        return _scale_to(session, app_name, count, prefix, labels, like, queues, for_s)
    if prefix or labels or like or session.given.wait:
        raise BadUsage("--prefix, --selector, --like and --wait need a number N.")
    switches = [
        word for word, it in (("--off", off), ("--pause", pause), ("--resume", resume)) if it
    ]
    _check_policy_options(switches, changes, queues, for_s)
    group = policies.group_in(queues)
    session.client.apps.get(app_name)  # raises if there is no such app
    if off:
        policies.end(session, app_name, group)
    elif pause or resume:
        policies.switch(session, app_name, pauses=pause, for_s=for_s)
    elif changes:
        policies.set_policy(session, app_name, group, changes | present({"until": for_s}))
    else:
        policies.show(session, app_name, group)
    return 0


def _check_policy_options(
    switches: Sequence[str], changes: Mapping[str, float], queues: str | None, for_s: float | None
) -> None:
    if switches and (changes or switches[1:] or (for_s and switches != ["--pause"])):
        raise BadUsage(f"{switches[0]} takes no other option of a policy.")
    if queues is not None and switches and switches != ["--off"]:
        raise BadUsage("A pause applies to the whole app. 'cyme pause QUEUE' pauses one queue.")
    if for_s and not (changes or switches):
        raise BadUsage("--for needs a number of instances, or --min, --max or --wait-under.")


def _scale_to(
    session: CommandSession,
    app_name: str,
    count: int,
    prefix: str | None,
    labels: Mapping[str, str],
    like: str | None,
    queues: str | None,
    for_s: float | None,
) -> int:
    app = session.client.apps.get(app_name).info
    everything = infos(session.client.instances.all())
    if added := [row for row in everything if row.app == app_name and scaler.is_added(row)]:
        workers = counted(len(added), "worker")
        session.info(f"This number does not include {workers} that the scaling policy added.")
    group = [
        row
        for row in everything
        if row.app == app_name
        and not scaler.is_added(row)
        and (prefix is None or re.fullmatch(rf"{re.escape(prefix)}-\d+", row.name))
        and RowFilter(labels=labels).fits(row)
    ]
    act: Callable[[str], object]
    if count >= len(group):
        taken = {row.name for row in everything}
        numbered = (f"{prefix or app_name}-{number}" for number in itertools.count(1))
        free = (name for name in numbered if name not in taken)
        names = list(islice(free, count - len(group)))
        model = instance(session, like) if like else min(group, key=_birth, default=None)
        members: dict[str, Any] = _own(model) | ({"queues": queues} if queues else {})
        if labels:
            members["labels"] = {**(members.get("labels") or {}), **labels}
        members |= present({"until": for_s})
        has_beat = any(runs_beat(row.arguments) for row in everything if row.app == app_name)
        act = partial(_create, session, app, members, None if has_beat or not names else names[0])
        goal: waiting.Goal = waiting.is_running
        what = "running"
    elif for_s:
        raise BadUsage(
            f"The group has {len(group)} instances, and a deletion cannot be undone. 'cyme stop "
            "INSTANCE --for 1h' stops one for a time."
        )
    else:
        names = [row.name for row in _surplus(group, len(group) - count)]
        session.confirm(f"Delete {', '.join(names)}", len(names))
        act = partial(actions.delete, session, kinds.INSTANCES)
        goal = waiting.is_gone
        what = "gone"
    code = actions.each_of(session, names, act)
    if not names:
        session.info(f"The app {app_name} has {counted(count, 'instance')} already.")
    elif for_s and not code and (mark := instance(session, names[0]).scaling) and mark.until:
        session.info(
            f"At {clock_time(mark.until)} the new instances finish their tasks and are deleted."
        )
    if names and not count:
        scaler.note_replacements(session, group)
    if session.given.wait and names and not code:
        waiting.wait_for(session, names, goal, what)
    if session.given.output is not None:
        left = {row.name for row in group}
        left = left | set(names) if count >= len(group) else left - set(names)
        print_rows(session, kinds.INSTANCES, [instance(session, name) for name in sorted(left)])
    return code


def _create(
    session: CommandSession,
    app: AppInfo,
    members: Mapping[str, Any],
    beat_heir: str | None,
    name: str,
) -> None:
    """Create an instance. Only ``beat_heir`` inherits a beat: two send each periodic task twice."""
    of_app = None if name == beat_heir else app.arguments
    members = {**members, "arguments": own_without_beat(members.get("arguments"), of_app)}
    actions.create(
        session, kinds.INSTANCES, name, members=present(members), may_exist=False, app=app.name
    )


def _surplus(group: Sequence[InstanceInfo], count: int) -> Sequence[InstanceInfo]:
    """Return the instances to delete: not running first, then temporary, then the youngest."""
    ranks = {state: rank for rank, state in enumerate(_IDLE_FIRST)}
    youngest_first = sorted(group, key=_birth, reverse=True)
    return sorted(
        youngest_first,
        key=lambda row: (ranks.get(row.state, len(ranks)), not policies.is_transient(row)),
    )[:count]


def _birth(row: InstanceInfo) -> str:
    return row.created_at


def _own(model: InstanceInfo | None) -> dict[str, Any]:
    """Return the parameters that are set on the instance itself, and its queues."""
    if model is None:
        return {}
    members = {name: model.get(f"own_{name}", model[name]) for name in model.own}
    members.pop("is_enabled", None)  # a new instance should run
    lists = {"queues": model.queues, "unset_env": model.unset_env}
    return members | {name: list(names) for name, names in lists.items() if names}


@command(
    "autoscale",
    "Show or set the maximum and minimum number of tasks that an instance runs at a time.\n\n"
    "'cyme scale APP --wait-under 30s --max N' adds and removes workers as the load changes.",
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
def autoscale(session: CommandSession, name: str, most: int | None, least: int | None) -> None:
    wants_data = session.given.format is not None or session.given.output is not None
    given = present({"max": most, "min": least})
    if given:
        limits = actions.set_limits(session, name, given)
        if "max" in limits:
            session.info(f"The instance {name} runs {limits.min} to {limits.max} tasks at a time.")
    else:
        app = actions.app_of(session, name)
        limits = session.client.apps.of(app).instances.of(name).autoscale()
        if not wants_data:
            session.out(f"{limits.min}-{limits.max}")
    if wants_data:
        print_data(session, limits)
