"""Reads and formats an app's scaling policies and the scaler's figures."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import datetime
from typing import TYPE_CHECKING

from cyme.base.text.durations import duration_text
from cyme.base.text.words import counted
from cyme.cli.text.clean import one_line
from cyme.client.errors import Unavailable
from cyme.client.replies.apps import BoundsInfo, ScalingInfo, WantedInfo
from cyme.client.replies.workers import MarkInfo

if TYPE_CHECKING:
    from cyme.cli.session import CommandSession


def policies_of(session: CommandSession, app: str | None) -> list[ScalingInfo]:
    """Return the policies of an app, or of all apps. Those of groups come last and have queues."""
    client = session.client
    return [*client.scaling_policies(app=app), *client.group_scaling_policies(app=app)]


def policy_of(
    policies: Sequence[ScalingInfo], queues: Sequence[str] | None = None
) -> ScalingInfo | None:
    """Return the policy of a group, or the app's, among those of one app."""
    return next((each for each in policies if (each.queues or None) == queues), None)


def policy_text(policy: BoundsInfo, otherwise: str = "no scaling") -> str:
    """Return a policy as in ``1 to 12 workers, for a wait under 30s``."""
    least = policy.min
    most = policy.max
    text = counted(most, "worker") if least == most else f"{least} to {most} workers"
    if policy.max_concurrency:
        text += f" of up to {counted(policy.max_concurrency, 'slot')}"
    text += f", for a wait under {duration_text(policy.wait_under)}"
    if isinstance(policy, ScalingInfo) and policy.until:
        standing = policy.standing
        then = policy_text(standing) if standing else otherwise
        text += f", until {clock_time(policy.until)}; then {then}"
    return text


def group_text(group: ScalingInfo, policies: Sequence[ScalingInfo]) -> str:
    """Return a sentence about the policy of a group; ``policies`` are those of its app."""
    text = policy_text(group, "the app's policy" if policy_of(policies) else "no scaling")
    return one_line(f"The group {','.join(group.queues)} has {text}.")


def pause_text(policies: Sequence[ScalingInfo]) -> str:
    """Return a sentence about the pause of an app's scaling; empty if it is not paused."""
    if not policies or not policies[0].is_paused:
        return ""
    app = policies[0].app
    until = policies[0].paused_until
    end = f" until {clock_time(until)}" if until else ""
    return f"The scaling of {app} is paused{end}; 'cyme scale {app} --resume' continues it."


def clock_time(moment: str) -> str:
    """Format a time in the local zone, with its date unless it is today."""
    at = datetime.fromisoformat(moment).astimezone()
    now = datetime.now().astimezone()
    return at.strftime("%H:%M" if at.date() == now.date() else "%Y-%m-%d %H:%M")


def wanted_lines(wanted: WantedInfo) -> Iterator[str]:
    """Yield a line for each group of workers, and one for each obstacle."""
    for group in wanted.groups:
        parts = [
            f"workers {group.workers}, wanted {group.wanted}",
            f"waiting {group.waiting}",
            f"{group.arrival_rate:.3g} tasks a second",
        ]
        if group.runtime_s:
            parts.append(f"run time {group.runtime_s:.3g}s")
        if group.waiting and group.wait_s is not None:
            parts.append(f"wait {duration_text(round(group.wait_s))}")
        yield one_line(f"{', '.join(group.queues)}: {', '.join(parts)}")
    for obstacle in wanted.obstacles:
        yield one_line(f"Limited: {obstacle.removesuffix('.')}.")


def lines_of(session: CommandSession, app: str) -> Iterator[str]:
    """Yield the section of ``cyme describe app``; nothing for an app without a policy."""
    policies = policies_of(session, app)
    if not policies:
        return
    yield "scaling"
    for each in policies:
        yield f"  {group_text(each, policies) if each.queues else policy_text(each)}"
    if paused := pause_text(policies):
        yield f"  {paused}"
    try:
        demand = session.client.apps.of(app).scaling.wanted()
        yield from (f"  {line}" for line in wanted_lines(demand))
    except Unavailable as exc:
        yield f"  {one_line(exc.detail)}"


def mark_text(mark: MarkInfo) -> str:
    """Describe the scaler's mark on an instance."""
    parts = (
        mark.is_added and "added by the scaler",
        mark.is_retiring and "finishes its tasks and is then deleted",
        mark.concurrency and f"pool raised to {mark.concurrency}",
        mark.until and f"kept until {clock_time(mark.until)}",
        mark.stopped_until and f"stopped until {clock_time(mark.stopped_until)}",
    )
    return "; ".join(part for part in parts if part)
