"""Each list of ``cyme get`` has the objects that its names, its app and its filters choose."""

import json
from itertools import count
from types import SimpleNamespace

import pytest

from cyme.cli import kinds
from cyme.cli.exits import Exit
from cyme.cli.reading import rows_of
from cyme.cli.reading.row_filter import RowFilter
from cyme.cli.reading.task_values import list_taken
from cyme.client import Client, Instances, Limit, Queue, Release, Schedule
from cyme.client.adoptions import Adoptions
from cyme.client.branches import ClusterTokens, Tokens
from cyme.client.errors import NotFound
from cyme.client.mutes import Mutes
from cyme.client.replies.apps import PeriodicTaskInfo
from cyme.client.replies.cluster import AccessInfo, AuditInfo
from cyme.client.replies.health import ClusterVitalsInfo, MuteInfo, QueueVitalsInfo
from cyme.client.replies.tasks import ChosenTaskInfo, WorkflowInfo, WorkflowListInfo
from cyme.client.replies.workers import AdoptionInfo, RunningWorkerInfo, UnmanagedWorkerInfo
from tests.cli.replies import instance, model

pytestmark = pytest.mark.usefixtures("still_branch")


@pytest.fixture
def names(cli):
    """Return a function that gives the names in a list."""
    return lambda words: [line.partition("/")[2] for line in cli(f"get {words} -o name").lines]


@pytest.fixture
def items(cli):
    """Return a function that gives the rows of a list."""
    return lambda words: json.loads(cli(f"get {words} -o json").out)["items"]


def test_adoptions_are_chosen_by_node_and_by_app(names, answer):
    rows = [{"node": "a@box", "app": "shop"}, {"node": "b@box", "app": "blog"}]
    answer(Adoptions, "all", [AdoptionInfo(each) for each in rows])
    assert names("adoptions a@box") == ["a@box"]
    assert names("adoptions -a blog") == ["b@box"]


def test_alerts_are_chosen_by_subject_and_an_app_has_those_of_the_cluster_too(names, answer):
    apps = {"orders": "shop", "posts": "blog", "mq": None}
    alerts = [{"subject": subject, "app": app} for subject, app in apps.items()]
    answer(Client, "vitals", ClusterVitalsInfo({"alerts": alerts}))
    assert names("alerts posts") == ["posts"]
    assert names("alerts -a shop") == ["orders", "mq"]


def test_mutes_are_chosen_by_cause_and_an_app_has_the_general_ones_too(names, answer):
    rows = [("1", "no-consumer", "shop"), ("2", "slow", "blog"), ("3", "slow", "")]
    mutes = [MuteInfo({"id": id_, "cause": cause, "app": app}) for id_, cause, app in rows]
    answer(Mutes, "all", mutes)
    assert names("mutes slow") == ["2", "3"]
    assert names("mutes -a shop") == ["1", "3"]


def test_periodic_tasks_are_chosen_by_app_and_by_name(names, answer):
    rows = [{"name": "sync", "app": "shop"}, {"name": "post", "app": "blog"}]
    answer(Client, "periodic_tasks", [PeriodicTaskInfo(each) for each in rows])
    assert names("periodic-tasks -a blog") == ["post"]
    assert names("periodic-tasks sync") == ["sync"]


def test_releases_are_chosen_by_state(names, answer):
    states = {2: "failed", 1: "done"}
    answer(Client, "all_releases", [model(Release, number=it, state=states[it]) for it in states])
    assert names("releases --state done") == ["1"]


def test_tokens_are_chosen_by_branch_and_by_app(names, answer):
    tokens = [
        {"name": "ann"},
        {"name": "ci", "app": "shop"},
        {"name": "one", "branch": "b1"},
        {"name": "two", "branch": "b2"},
    ]
    answer(ClusterTokens, "access", AccessInfo({"tokens": tokens}))
    answer(Tokens, "infos", [])
    assert names("tokens --branch b2") == ["ann", "ci", "two"]
    assert names("tokens -a shop") == ["ci"]


def test_consumers_are_chosen_by_queue_and_by_the_state_of_their_instance(names, answer):
    rows = [instance("w1", queues=["a", "b"]), instance("w2", queues=["c"], state="stopped")]
    answer(Instances, "all", rows)
    assert names("consumers --queue b") == ["b"]
    assert names("consumers --state stopped") == ["c"]


def test_workers_are_listed_once_and_chosen_by_app_state_and_queue(names, answer):
    workers = [
        {"node": "w1@branch1", "instance": "w1", "state": "running", "apps": ["shop"]},
        {"node": "a@box", "state": "running", "apps": ["shop"], "queues": ["mails"]},
        {"node": "b@box", "state": "silent", "apps": ["blog"]},
        {"node": "c@box", "state": "gone", "apps": ["shop"]},
        {"node": "d@box", "state": "gone", "apps": ["blog"], "unfinished": 2},
    ]
    answer(Client, "workers", [RunningWorkerInfo(each) for each in workers])
    assert names("workers -a shop") == ["w1", "a@box"]
    assert names("workers --state silent") == ["b@box"]
    assert names("workers --state stopping") == ["d@box"]
    assert names("workers --queue mails") == ["a@box"]


def test_a_watched_worker_belongs_to_its_app_and_not_to_those_of_its_queues(names, answer):
    workers = [
        {"node": "a@box", "apps": ["shop"]},
        {"node": "b@box", "apps": ["shop"], "is_watched": True, "app": "blog"},
    ]
    answer(Client, "unmanaged_workers", [UnmanagedWorkerInfo(each) for each in workers])
    assert names("unmanaged-workers -a shop") == ["a@box"]
    assert names("unmanaged-workers b@box") == ["b@box"]


def test_a_name_is_looked_for_in_all_apps_and_must_be_in_one(cli, names, answer):
    apps = [("blog", "posts"), ("shop", "orders"), ("blog", "mails"), ("shop", "mails")]
    answer(Client, "all_queues", [model(Queue, app=app, name=name) for app, name in apps])
    assert names("queue orders") == ["orders"]
    assert "The apps blog, shop have one" in cli("get queue mails", code=Exit.USAGE).err


def test_undeclared_queues_are_listed_only_with_their_app(items, answer):
    apps = {"theirs": "blog", "ours": "shop", "nobodys": ""}
    queues = [{"app": app, "name": name, "depth": 1} for name, app in apps.items()]
    answer(Client, "vitals", ClusterVitalsInfo({"queues": queues}))
    assert [each["name"] for each in items("queues -a shop")] == ["orders", "ours"]
    assert [each["name"] for each in items("queues")] == ["theirs", "orders", "ours"]


def test_a_named_queue_has_its_own_figures_without_a_request_to_the_broker(cli, answer):
    queues = [{"app": app, "name": "orders", "depth": it} for app, it in (("blog", 1), ("shop", 7))]
    limits = [
        model(Limit, app=app, waiting_by_queue={"orders": 2, "mails": 5})
        for app in ("blog", "shop")
    ]
    answer(Client, "vitals", ClusterVitalsInfo({"queues": queues}))
    answer(Client, "all_limits", limits)
    asked = answer(Queue, "stats", QueueVitalsInfo({}))
    row = json.loads(cli("get queue orders -o json").out)
    assert (row["depth"], row["limited"], row["trouble"], asked) == (7, 2, "", [])


@pytest.mark.parametrize(
    ("kind", "listed"), [("queues", ["orders"]), ("branches", ["branch1"])]
)  # fmt: skip
def test_a_list_of_names_asks_for_no_figures(names, answer, kind, listed):
    asked = answer(Client, "vitals", ClusterVitalsInfo({}))
    assert names(kind) == listed
    assert asked == []


def test_the_application_is_not_asked_for_queues_that_no_filter_needs(names, answer):
    answer(Instances, "all", [instance("w1", celery_app="shop")])
    asked = answer(Client, "consumed_queues", {})
    assert names("instances") == ["w1"]
    assert asked == []


@pytest.mark.parametrize(
    ("members", "trouble"),
    [
        ({"is_paused": True}, "the task is paused"),
        ({"paused_for": ["tenant=acme"]}, "the task is paused for tenant=acme"),
        ({"is_deleted": True}, "it is deleted; its waiting tasks run as workers become free"),
    ],
)
def test_a_limit_shows_why_it_is_unusual(items, answer, members, trouble):
    answer(Client, "all_limits", [model(Limit, name="pay", **members)])
    assert items("limits")[0]["trouble"] == trouble


@pytest.mark.parametrize(
    ("run", "trouble"),
    [
        ({"state": "FAILURE"}, "its last run is FAILURE"),
        ({"state": "SUCCESS", "delay_s": 90}, "a worker received it 1m30s late"),
        ({"state": "PENDING", "due": "2011-08-15T12:00:00Z"}, "no worker has received its run"),
    ],
)
def test_a_schedule_shows_what_went_wrong_with_its_last_run(items, answer, run, trouble):
    answer(Client, "all_schedules", [model(Schedule, name="sync", last_runs=[run])])
    assert items("schedules")[0]["trouble"].startswith(trouble)


def test_only_lists_from_the_past_name_the_periods_that_they_lack(cli, answer):
    period = {"reason": "turned-off"}
    answer(Client, "audit", AuditInfo({"missing_periods": [period]}))
    assert json.loads(cli("get audit -o json").out)["missing_periods"] == [period]
    assert "missing_periods" not in json.loads(cli("get apps -o json").out)


def test_a_workflow_takes_its_names_app_and_exception_from_the_steps_that_have_them(
    session, answer
):
    steps = [{"kind": "group"}, {"name": "pay", "app": "shop", "exception": "KeyError(1)"}]
    answer(Client, "workflow", WorkflowInfo({"uuid": "t1", "rows": steps}))
    (row,) = rows_of(session, kinds.WORKFLOWS, RowFilter(names=["t1"]))
    assert (row.names, row.app, row.exception) == (["pay"], "shop", "KeyError(1)")


def test_a_long_search_for_workflows_ends_with_how_to_continue_it(cli, answer, monkeypatch):
    seconds = count(step=2)
    clock = SimpleNamespace(monotonic=lambda: next(seconds))
    monkeypatch.setattr("cyme.cli.reading.tasks.time", clock)
    page = WorkflowListInfo({"cursor": "next", "searched_to": "2030-01-31"})
    pages = answer(Client, "workflows", page, page, WorkflowListInfo({}))
    assert "--until 2030-01-31 continues it" in cli("get workflows").err
    assert len(pages) == 2


def test_the_tasks_of_an_action_are_listed_without_empty_arguments(session, capfd):
    task = ChosenTaskInfo({"uuid": "t1", "name": "pay", "args": "()", "kwargs": "{'to': 1}"})
    list_taken(session, [task], 1)
    assert capfd.readouterr().err == "t1  pay  {'to': 1}\n"


def test_a_list_is_exported_as_a_line_for_each_object(cli, answer):
    rows = [{"node": "=a@box", "pid": -7, "app": None}, {"node": "b@box", "pid": 8, "app": "shop"}]
    answer(Adoptions, "all", [AdoptionInfo(each) for each in rows])
    assert [json.loads(line) for line in cli("get adoptions -o jsonl").lines] == rows
    assert cli("get adoptions -o csv").lines == [
        '"node","pid","app"',
        '"\'=a@box",-7,',
        '"b@box",8,"shop"',
    ]


def test_instances_are_chosen_by_state(names, answer):
    answer(Instances, "all", [instance("w1"), instance("w2", state="stopped")])
    assert names("instances --state stopped") == ["w2"]


def test_watched_events_come_from_the_stream_and_not_from_polls(cli, answer):
    streams = answer(Client, "stream", KeyboardInterrupt())
    answer(Client, "event_infos", NotFound("The list is not to be asked."))
    cli("get events w1 --watch", code=Exit.INTERRUPTED)
    assert streams[0]["filters"]["instance"] == "w1"
