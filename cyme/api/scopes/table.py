"""The operations that are open to the token of an app, to a watch's users and at a second watch.

A ``Rule`` opens an operation to the token of an app. An ``{app}`` in a path must be that app.
A watch refuses no read, so only a change needs the flags of ``OnWatch``.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from enum import Flag, auto
from typing import Any, Final, NamedTuple

from cyme.api.scopes import checks, replies
from cyme.api.scopes.checks import Scoped


class Rule:
    """The checks before an operation, and the function that narrows its reply."""

    def __init__(
        self,
        *checks: Callable[[Scoped], None],
        narrow: Callable[[Scoped, Any], object] = replies.whole,
    ) -> None:
        self.checks = checks
        self.narrow = narrow


class OnWatch(Flag):
    """Where a watch accepts a change."""

    CLOSED = 0
    #: From a user without a token. The change must neither choose code nor start a process.
    USER = auto()
    #: At a second watch, whose directory ends with its takeover. So the change must store nothing,
    #: act only on tasks and workers, have a copy at the broker, or be passed on like a token.
    SECOND = auto()


class Open(NamedTuple):
    """A row of the table. Without a ``rule``, the operation refuses the token of an app."""

    rule: Rule | None
    on_watch: OnWatch = OnWatch.CLOSED


_USER: Final = OnWatch.USER
_SECOND: Final = OnWatch.SECOND

_BY_PATH: Final = Rule()
#: These name no app. An archive is known only by the hash of its content, and cannot be read.
_OF_NO_APP: Final = Rule()
#: These read the app of the caller themselves.
_BY_CALLER: Final = Rule()
_ROWS: Final = Rule(narrow=replies.rows)
_INSTANCE: Final = Rule(checks.own_instance)
_TASK: Final = Rule(checks.own_task)
_FILTERED: Final = Rule(checks.some_apps)

#: The rows by resource and methods.
_TABLE: Final[Mapping[str, Mapping[str, Rule | Open]]] = {
    "Apps": {
        "list_apps": Rule(narrow=replies.apps),
        "show_app show_application show_storage count_copies": _BY_PATH,
        "put_app": Rule(checks.app_change),
        "delete_app": Rule(checks.deletion),
    },
    "Instances": {
        "list_instances": Rule(narrow=replies.instances),
        "show_instance show_stats show_limits": _INSTANCE,
        "delete_instance set_limits restart stop move": _INSTANCE,
        "show_events": Rule(checks.own_instance, narrow=replies.rows),
        "create_instance put_instance": Rule(checks.own_instance, checks.instance_change),
    },
    "EarlierWorkers": {
        "list_earlier_workers": Rule(checks.one_app, checks.own_instance, narrow=replies.rows),
        "end_earlier_workers": Rule(checks.known_instance),
    },
    "Logs": {"read_log read_chunk read_of_task": _INSTANCE},
    "Consumers": {
        "list_consumers show_consumer add_consumer cancel_consumer": _INSTANCE,
        "list_all_consumers": Rule(narrow=replies.by_instance),
    },
    "Queues": {
        "list_queues show_queue show_stats": _BY_PATH,
        "put_queue put_named delete_queue delete_named": Open(_BY_PATH, _USER),
        "pause_queue resume_queue": Open(_BY_PATH, _USER | _SECOND),
        "purge_queue": Open(Rule(checks.own_queue), _USER | _SECOND),
        "list_all": _ROWS,
    },
    "QueuedUrls": {"queue_url": _BY_PATH},
    "Releases": {
        "list_releases show_release await_verdict": _BY_PATH,
        "list_all_releases": _FILTERED,
    },
    "Deploys": {"deploy": Rule(checks.app_change), "roll_back": Rule(checks.rollback)},
    "Bundles": {
        "show_archive upload_archive": _OF_NO_APP,
        "show_packing": _BY_PATH,
        "make_bundle": Rule(checks.new_bundle),
    },
    "Commands": {"start_command": _INSTANCE, "read_command signal_command": _BY_PATH},
    "Plans": {"plan_deploy": Rule(checks.app_change, narrow=replies.plan)},
    "Scaling": {
        "list_scaling list_group_scaling": _FILTERED,
        "show_scaling put_scaling delete_scaling pause_scaling resume_scaling": _BY_PATH,
        "show_group_scaling put_group_scaling delete_group_scaling show_wanted": _BY_PATH,
    },
    "Schedules": {
        "list_schedules show_schedule": _BY_PATH,
        "put_schedule delete_schedule take_over": Open(_BY_PATH, _USER),
        "run_now pause resume": Open(_BY_PATH, _USER | _SECOND),
        "list_all list_periodic": _ROWS,
    },
    "Limits": {
        "list_limits show_limit": _BY_PATH,
        "put_limit delete_limit pause_task resume_task": Open(_BY_PATH, _USER | _SECOND),
        "list_all_limits": _ROWS,
    },
    "TaskCharts": {"show_series list_names": _FILTERED, "show_period": _BY_CALLER},
    "Performance": {
        "rank_names list_regressions": Rule(checks.one_app),
        "show_name": Rule(checks.one_app, narrow=replies.performance),
    },
    "MissingPeriods": {"list_missing_periods": _FILTERED},
    "TaskFailures": {"list_failures": _FILTERED},
    "Tasks": {
        "show_state show_result wait": Rule(checks.no_foreign_task),
        "list_seen count_seen count_states show_argument_search": _FILTERED,
        "show_seen": Rule(checks.own_task, narrow=replies.task),
        "show_arguments": _TASK,
    },
    "WaitingTasks": {
        "list_waiting show_contents": Rule(checks.own_queue),
        "peek": Open(Rule(checks.own_queue), _USER | _SECOND),
        "search": _FILTERED,
        "search_by_peek": Open(_FILTERED, _USER | _SECOND),
    },
    "Outcomes": {
        "wait_masked": Rule(checks.no_foreign_task),
        "reveal": Open(Rule(checks.no_foreign_task), _USER | _SECOND),
    },
    "TaskActions": {
        "list_types": _BY_PATH,
        "send limit": Open(_BY_PATH, _USER | _SECOND),
        "retry": Open(Rule(checks.own_task_or_group), _USER | _SECOND),
        "correct": Open(_TASK, _USER | _SECOND),
        "retry_all cancel_all": Open(_FILTERED, _USER | _SECOND),
        "list_retries": _BY_CALLER,
        "stop_retries": Open(_BY_CALLER, _USER | _SECOND),
        "cancel": Open(Rule(checks.no_foreign_task), _USER | _SECOND),
    },
    "Workflows": {
        "list_workflows": Rule(checks.some_apps, narrow=replies.workflows),
        "show": Rule(checks.own_task_or_group, narrow=replies.workflow),
        "continue_": Open(Rule(checks.own_workflow), _USER | _SECOND),
    },
    "Branches": {"list_branches show_branch show_cluster": _OF_NO_APP},
    "Joining": {"list_urls": _OF_NO_APP},
    "Address": {"show_address": _OF_NO_APP},
    "Metrics": {"show_metrics": _BY_CALLER, "show_dashboard": _OF_NO_APP},
    "Mutes": {
        "list_mutes": _ROWS,
        "put_mute": Open(Rule(checks.one_app, checks.new_mute), _USER),
        "delete_mute": Open(Rule(checks.own_mute), _USER),
    },
    "Vitals": {"show_vitals": Rule(narrow=replies.vitals)},
    "Diagnosis": {
        "show_why": Rule(checks.one_app, checks.own_subject),  # it chooses the findings itself
        "list_running": Rule(checks.one_app, checks.own_instance, narrow=replies.rows),
        "show_stack": _TASK,
    },
    "Review": {"show_review": Rule(checks.one_app)},
    "RunningWorkers": {
        "list_workers": Rule(checks.one_app, narrow=replies.workers),
        "list_unmanaged": Rule(narrow=replies.workers),
        "show_watched": Rule(checks.own_worker),
        "control_watched": Open(Rule(checks.own_worker), _USER | _SECOND),
        "list_groups": Rule(checks.one_app),
        "delete_group": Open(_BY_PATH, _USER),
    },
    "Adoptions": {"list_adoptions": _ROWS},
    "DryRuns": {"try_changes": Open(Rule(checks.own_records), _USER | _SECOND)},
    "Comparisons": {"compare": Open(Rule(checks.own_records), _USER | _SECOND)},
    "Events": {"show_events": _FILTERED},  # the stream chooses its rows itself
    "Description": {"show": _OF_NO_APP},
    "Login": {"log_in log_out": Open(None, _SECOND)},
    "Tokens": {
        "put_token revoke_token": Open(None, _SECOND),
        "put_cluster_token revoke_cluster_token revoke_with_made": Open(None, _SECOND),
    },
    "AlertTargets": {
        "put_alert_target delete_alert_target": Open(None, _USER),
        "test_alert_target": Open(None, _USER | _SECOND),
    },
    "FlowerSending": {"apply apply_async send_task abort revoke": Open(None, _USER | _SECOND)},
    "FlowerWorkers": {
        "shut_down restart_pool grow_pool shrink_pool autoscale": Open(None, _USER | _SECOND),
        "add_consumer cancel_consumer limit_time limit_rate": Open(None, _USER | _SECOND),
    },
}

#: The rows by the qualified name of the responder.
OPEN: Final = {
    f"{resource}Resource.{method}": row if isinstance(row, Open) else Open(row)
    for resource, rows in _TABLE.items()
    for methods, row in rows.items()
    for method in methods.split()
}
