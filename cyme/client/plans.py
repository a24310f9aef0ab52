"""Has a branch plan a deploy."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from typing import Any

from cyme.client.calls import Calls
from cyme.client.errors import Timeout
from cyme.client.messages import path_of
from cyme.client.replies.releases import DeployPlanInfo

#: A plan includes a build, and may take this many seconds.
PLANNING_S = 2 * 3600.0


def make_plan(
    calls: Calls, app: str, parameters: Mapping[str, Any], on_waiting: Callable[[str], None]
) -> DeployPlanInfo:
    deadline = time.monotonic() + PLANNING_S

    def ask() -> DeployPlanInfo:
        return calls.read(
            DeployPlanInfo, "POST", path_of(app, "plan"), members=parameters, is_idempotent=True
        )

    plan = ask()
    if plan.state == "running":
        on_waiting(plan.branch)
    while plan.state == "running":
        if time.monotonic() > deadline:
            raise Timeout(f"Branch {plan.branch} still makes the plan.")
        plan = ask()
    return plan
