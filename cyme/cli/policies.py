"""The part of ``cyme scale`` that sets, shows and ends the policies of an app and its groups."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

from cyme.base.text.words import counted, does, listed
from cyme.cli import scaler
from cyme.cli.exits import BadUsage, CommandFailed, Exit
from cyme.cli.printing import print_data
from cyme.cli.rows import infos
from cyme.cli.scaling import (
    group_text,
    pause_text,
    policies_of,
    policy_of,
    policy_text,
    wanted_lines,
)
from cyme.client.replies.apps import ScalingInfo, WantedInfo
from cyme.client.replies.workers import InstanceInfo

if TYPE_CHECKING:
    from cyme.cli.session import CommandSession
    from cyme.client import GroupScaling, Scaling

#: The sorted queues of a group; None for the whole app.
Group = list[str] | None


def group_in(text: str | None) -> Group:
    if text is None:
        return None
    names = sorted({each.strip() for each in text.split(",")})
    if "" in names:
        raise BadUsage("--queues needs the names of queues, separated by commas.")
    return names


def is_transient(row: InstanceInfo) -> bool:
    return scaler.is_added(row) or bool(row.scaling and row.scaling.until)


def set_policy(session: CommandSession, app: str, group: Group, changes: Mapping[str, Any]) -> None:
    before = policies_of(session, app)
    if "max" not in changes and not (policy_of(before) or policy_of(before, group)):
        raise BadUsage(f"The app {app} has no policy yet. Add --max N, the most workers.")
    policy = _scaling_of(session, app, group).set(**changes)
    policies = policies_of(session, app)
    if group is None:
        session.info(f"The app {app} has {policy_text(policy)}.")
        least = max(policy.min, sum(each.min for each in policies if each.queues))
        _warn_of_own(session, infos(session.client.apps.of(app).instances.all()), least)
    else:
        session.info(group_text(policy, policies))
        _explain_group(session, policy, policy_of(policies))
    if paused := pause_text(policies):
        session.warn(paused)
    if session.given.output is not None:
        print_data(session, policy)


def _scaling_of(session: CommandSession, app: str, group: Group) -> Scaling | GroupScaling:
    scaling = session.client.apps.of(app).scaling
    return scaling if group is None else scaling.group(group)


def _explain_group(
    session: CommandSession, policy: ScalingInfo, of_app: ScalingInfo | None
) -> None:
    """Warn of the ways in which a group's policy may differ from what its author expects."""
    queues = set(policy.queues)
    consumed = session.client.consumed_queues()
    rows = infos(session.client.apps.of(policy.app).instances.all())
    members = [row for row in rows if set(consumed.get(row.name, ())) == queues]
    _warn_of_own(session, members, policy.min)
    if of_app is not None and of_app.max < policy.max:
        session.warn(f"The app may have only {counted(of_app.max, 'worker')} in all its groups.")
    if members:
        return
    wider = [row for row in rows if queues < set(consumed.get(row.name, ()))]
    text = f"No instance consumes from exactly {listed(policy.queues)}, so the scaler adds its own"
    if not wider:
        session.warn(f"{text}, with the settings of the app.")
        return
    first = wider[0].name
    session.warn(
        f"{text}. {first} belongs to another group, --queues {','.join(sorted(consumed[first]))}."
    )


def _warn_of_own(session: CommandSession, rows: Sequence[InstanceInfo], least: int) -> None:
    own = [row.name for row in rows if row.is_enabled and not is_transient(row)]
    if len(own) > least:
        session.warn(
            f"Cyme removes only the workers that it adds, so these stay: {', '.join(own)}. Stop "
            "them with 'cyme stop' to let the app shrink further; Cyme still copies their settings."
        )


def end(session: CommandSession, app: str, group: Group) -> None:
    policies = policies_of(session, app)
    groups = [",".join(each.queues) for each in policies if each.queues]
    if group is None:
        if not policies:
            session.info(f"The app {app} has no scaling policy.")
            return
        session.client.apps.of(app).scaling.delete()
        if groups:
            session.info(f"The policies of its groups are deleted too: {listed(groups)}.")
        session.info(
            f"The app {app} keeps its present workers. 'cyme scale {app} N' sets their number."
        )
        return
    name = ",".join(group)
    if name not in groups:
        others = f" Of its groups, {does(groups, 'have')} one." if groups else ""
        session.info(f"The group {name} of the app {app} has no policy of its own.{others}")
        return
    _scaling_of(session, app, group).delete()
    then = "follows the policy of the app" if policy_of(policies) else "keeps its present workers"
    session.info(f"The group {name} {then}.")


def switch(session: CommandSession, app: str, *, pauses: bool, for_s: float | None) -> None:
    """Pause or resume the scaling of an app."""
    policies = policies_of(session, app)
    if not policies:
        session.info(f"The app {app} has no scaling policy.")
    elif pauses:
        scaler.pause(session, app, for_s)
    elif pause_text(policies):
        scaler.resume(session, app)
    else:
        session.info(f"The scaling of {app} is not paused.")


def show(session: CommandSession, app: str, group: Group) -> None:
    policies = policies_of(session, app)
    demand = session.client.apps.of(app).scaling.wanted()
    policy = policy_of(policies)
    groups = [each for each in policies if each.queues]
    if group is not None:
        groups = [each for each in groups if each.queues == group]
        demand = _only(demand, group, has_policy=bool(groups))
    if session.given.output is not None:
        print_data(session, {**demand, "policy": policy, "group_policies": groups})
        return
    hint = f"no scaling policy; 'cyme scale {app} --wait-under 30s --max 12' sets one"
    if policies and not policy:
        hint = "no policy of its own, so only groups with a policy scale"
    session.out(f"The app {app} has {policy_text(policy) if policy else hint}.")
    session.out_lines(group_text(each, policies) for each in groups)
    session.out_lines(filter(None, [pause_text(policies)]))
    session.out_lines(wanted_lines(demand))


def _only(demand: WantedInfo, group: list[str], *, has_policy: bool) -> WantedInfo:
    """Return the figures of one group of an app."""
    own = [each for each in demand.groups if each.queues == group]
    others = [each for each in demand.groups if each not in own]
    if not own and not has_policy:
        names = listed([",".join(each.queues) for each in others]) or "none"
        raise CommandFailed(
            f"The app {demand.app} has no group {','.join(group)}. Its groups: {names}.",
            Exit.NOT_FOUND,
        )
    theirs = {each.obstacle for each in others}
    sums = {
        "wanted": sum(each.wanted for each in own),
        "workers": sum(each.workers for each in own),
        "waiting": sum(each.waiting for each in own),
    }
    obstacles = [each for each in demand.obstacles if each not in theirs]
    return WantedInfo({**demand, **sums, "groups": own, "obstacles": obstacles})
