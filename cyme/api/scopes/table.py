"""The operations that the token of an app may use. An ``{app}`` in a path must be that app."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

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


_BY_PATH: Final = Rule()
#: These name no app. An archive is known only by the hash of its content, and cannot be read.
_OF_NO_APP: Final = Rule()
#: These read the app of the caller themselves.
_BY_CALLER: Final = Rule()
_ROWS: Final = Rule(narrow=replies.rows)
_INSTANCE: Final = Rule(checks.own_instance)
_TASK: Final = Rule(checks.own_task)
_FILTERED: Final = Rule(checks.some_apps)

#: The rules by resource and methods.
_TABLE: Final = {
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
        "list_queues show_queue put_queue put_named delete_queue delete_named": _BY_PATH,
        "show_stats pause_queue resume_queue": _BY_PATH,
        "purge_queue": Rule(checks.own_queue),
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
        "list_schedules show_schedule put_schedule delete_schedule": _BY_PATH,
        "take_over run_now pause resume": _BY_PATH,
        "list_all list_periodic": _ROWS,
    },
    "Limits": {
        "list_limits show_limit put_limit delete_limit pause_task resume_task": _BY_PATH,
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
        "list_waiting show_contents peek": Rule(checks.own_queue),
        "search search_by_peek": _FILTERED,
    },
    "Outcomes": {"wait_masked reveal": Rule(checks.no_foreign_task)},
    "TaskActions": {
        "list_types send limit": _BY_PATH,
        "retry": Rule(checks.own_task_or_group),
        "correct": _TASK,
        "retry_all cancel_all": _FILTERED,
        "list_retries stop_retries": _BY_CALLER,
        "cancel": Rule(checks.no_foreign_task),
    },
    "Workflows": {
        "list_workflows": Rule(checks.some_apps, narrow=replies.workflows),
        "show": Rule(checks.own_task_or_group, narrow=replies.workflow),
        "continue_": Rule(checks.own_workflow),
    },
    "Branches": {"list_branches show_branch show_cluster": _OF_NO_APP},
    "Joining": {"list_urls": _OF_NO_APP},
    "Address": {"show_address": _OF_NO_APP},
    "Metrics": {"show_metrics": _BY_CALLER, "show_dashboard": _OF_NO_APP},
    "Mutes": {
        "list_mutes": _ROWS,
        "put_mute": Rule(checks.one_app, checks.new_mute),
        "delete_mute": Rule(checks.own_mute),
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
        "show_watched control_watched": Rule(checks.own_worker),
        "list_groups": Rule(checks.one_app),
        "delete_group": _BY_PATH,
    },
    "Adoptions": {"list_adoptions": _ROWS},
    "DryRuns": {"try_changes": Rule(checks.own_records)},
    "Comparisons": {"compare": Rule(checks.own_records)},
    "Events": {"show_events": _FILTERED},  # the stream chooses its rows itself
    "Description": {"show": _OF_NO_APP},
}

#: The rules by the qualified name of the responder.
RULES: Final = {
    f"{resource}Resource.{method}": rule
    for resource, rules in _TABLE.items()
    for methods, rule in rules.items()
    for method in methods.split()
}
