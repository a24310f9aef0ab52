"""Writes the sentences that name the workers which do not follow the limits of an app."""

from __future__ import annotations

from collections.abc import Mapping

from cyme.base.text.words import does, first_few
from cyme.models.limits import TaskLimit
from cyme.models.running_workers import NAMED_MAX, RunningWorker, why_unlimited
from cyme.worker_protocol.additions import LIMITS_ADDITION, RULES_ADDITION

_WITHOUT_PERMISSION = {
    LIMITS_ADDITION: "cannot start limited tasks",
    RULES_ADDITION: "cannot read new or changed limits",
}


def ignoring_limits(
    app: str, workers: Mapping[str, RunningWorker], what: str = "the limit"
) -> list[str]:
    """Return sentences that name the workers which ignore the limits of an app."""
    nodes_by_reason: dict[str, list[str]] = {}
    for node in sorted(workers):
        if reason := why_unlimited(app, workers[node]):
            nodes_by_reason.setdefault(reason, []).append(node)
    return [
        f"{does(nodes, 'ignore')} {what}, because {reason}"
        for reason, nodes in nodes_by_reason.items()
    ]


def limit_warnings(
    app: str, workers: Mapping[str, RunningWorker], limit: TaskLimit | None = None
) -> list[str]:
    """Return sentences that name the workers which lack a permission for limits, or ignore them."""
    sentences = []
    others = dict(workers)
    for addition, effect in _WITHOUT_PERMISSION.items():
        if nodes := sorted(node for node, it in others.items() if it.broker_faults.get(addition)):
            error = others[nodes[0]].broker_faults[addition]
            named = first_few(nodes, most=NAMED_MAX)
            sentences.append(f"{named} {effect}, for lack of a permission: {error}.")
            others = {node: it for node, it in others.items() if node not in nodes}
    if limit is None or not limit.has_pause:
        return [*sentences, *ignoring_limits(app, others)]
    what = "the pause" if limit.is_removed else "the pause and the limit"
    return [*sentences, *ignoring_limits(app, others, what)]
