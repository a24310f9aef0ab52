"""A caller's changes of scaling policies, and whether the policies of an app fit together.

In a change, a field that is not given keeps its value, and None resets it. A change with ``until``
leaves the standing bounds alone. A change without it ends the temporary bounds.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from math import inf
from typing import Any

from cyme.base.text.words import listed
from cyme.errors import Conflict, InvalidRequest
from cyme.models.scaling import Bounds, GroupBounds, GroupScaling, Scaling
from cyme.values import asdict, replace

Changes = Mapping[str, float | None]


def changed(scaling: Scaling, given: Changes, until: float | None, now: float) -> Scaling:
    """Return an app's policy after a change of some fields of its ``Bounds``."""
    scaling = scaling.at(now)
    values = _values(scaling, given, until)
    if "max" not in values:
        raise InvalidRequest.of("max", "is required: it limits the number of workers")
    bounds = Bounds(**values)
    _check_order(bounds.min, bounds.max)
    if until is None:
        return Scaling(standing=bounds)
    return replace(scaling, temporary=bounds, until=until)


def changed_group(
    scaling: GroupScaling, given: Changes, until: float | None, now: float, app: Scaling
) -> GroupScaling:
    """Return a group's policy after a change of some fields of its ``GroupBounds``."""
    scaling = scaling.at(now)
    app = app.at(now)
    bounds = GroupBounds(**_values(scaling, given, until))
    if bounds.max is not None:
        _check_order(bounds.min or 0, bounds.max)
    elif app.standing is None and (until or inf) > (app.until or now):
        # The group would borrow the app's maximum for longer than the app has one.
        why = "has no policy" if app.bounds is None else "has a policy that ends earlier"
        raise InvalidRequest.of("max", f"is required, because the app {why}")
    if until is None:
        return GroupScaling(queues=scaling.queues, standing=bounds)
    return replace(scaling, temporary=bounds, until=until)


def _values(scaling: Scaling | GroupScaling, given: Changes, until: float | None) -> dict[str, Any]:
    """Return the given fields over those of the bounds that the change starts from."""
    lasting = scaling.standing or scaling.temporary
    before = lasting if until is None else scaling.bounds
    values = {**(asdict(before) if before else {}), **given}
    return {name: value for name, value in values.items() if value is not None}


def _check_order(least: int, most: int) -> None:
    if least > most:
        raise InvalidRequest.of("min", f"must not be over max, and {least} > {most}")


def check_minimums(
    app: Scaling, groups: Sequence[GroupScaling], now: float, parameter: str
) -> None:
    """Raise if the groups' minimums exceed the app's maximum, now or when temporary bounds end."""
    ends = [app.until, *(each.until for each in groups)]
    later = {each for each in ends if each and each > now}
    for moment in [now, *sorted(later)]:
        bounds = app.at(moment).bounds
        own = {each.queues: each.at(moment).bounds for each in groups}
        least = {queues: each.min for queues, each in own.items() if each and each.min}
        total = sum(least.values())
        if bounds is not None and total > bounds.max:
            parts = listed([f"{count} for {','.join(queues)}" for queues, count in least.items()])
            when = "" if moment == now else " after the temporary bounds"
            raise InvalidRequest.of(
                parameter,
                f"does not fit{when}: the app may have {bounds.max}, and the minimums of its "
                f"groups add up to {total} ({parts})",
            )


def check_maximums(groups: Sequence[GroupScaling]) -> None:
    """Raise if a group would have no maximum without the policy of its app."""
    lacking = [
        ",".join(group.queues)
        for group in groups
        if any(each and each.max is None for each in (group.standing, group.temporary))
    ]
    if lacking:
        raise Conflict(
            f"Only the app's policy limits the workers of {listed(lacking)}. Give each group its "
            "own max first."
        )
