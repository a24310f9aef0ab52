"""Removes from replies what belongs to other apps."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from msgspec.structs import replace

from cyme.api.hosting.plans import DeployPlanReply
from cyme.api.performance.replies import NamePerformanceReply
from cyme.api.running_workers import UnmanagedWorkerReply
from cyme.api.scopes.checks import Scoped
from cyme.api.tasks import TaskDetailsReply
from cyme.api.vitals import ClusterVitalsReply
from cyme.api.workflows import WorkflowListReply, WorkflowReply


def whole(_it: Scoped, body: object) -> object:
    return body


def rows(it: Scoped, body: Sequence[Any]) -> list[Any]:
    return [each for each in body if each.app == it.app]


def workers(it: Scoped, body: Sequence[UnmanagedWorkerReply]) -> list[UnmanagedWorkerReply]:
    return [
        replace(each, apps=[app for app in each.apps if app == it.app])
        for each in body
        if each.app == it.app
    ]


def apps(it: Scoped, body: Sequence[Any]) -> list[Any]:
    return [each for each in body if getattr(each, "name", each) == it.app]


def instances(it: Scoped, body: Sequence[Any]) -> list[Any]:
    return [each for each in body if it.app_of(getattr(each, "name", each)) == it.app]


def by_instance(it: Scoped, body: Mapping[str, Any]) -> dict[str, Any]:
    return {name: each for name, each in body.items() if it.app_of(name) == it.app}


def vitals(it: Scoped, body: ClusterVitalsReply) -> ClusterVitalsReply:
    return replace(
        body,
        instances=by_instance(it, body.instances),
        queues=rows(it, body.queues),
        tasks=None,
        alerts=rows(it, body.alerts),
    )


def plan(_it: Scoped, body: DeployPlanReply) -> DeployPlanReply:
    return replace(body, shared=[replace(each, app="another app") for each in body.shared])


def performance(_it: Scoped, body: NamePerformanceReply) -> NamePerformanceReply:
    return replace(body, other_apps=[])


def task(it: Scoped, body: TaskDetailsReply) -> TaskDetailsReply:
    return replace(body, children=[each for each in body.children if each.app in {"", it.app}])


def workflow(it: Scoped, body: WorkflowReply) -> WorkflowReply:
    is_own = all(each.app in {None, "", it.app} for each in body.rows)
    it.require(is_own, "show a workflow that has tasks of another app")
    return body


def workflows(it: Scoped, body: WorkflowListReply) -> WorkflowListReply:
    return replace(body, workflows=rows(it, body.workflows))
