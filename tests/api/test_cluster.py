"""The cluster over HTTP: who is there, what moves, and what other branches own."""

import pytest

from cyme.errors import OwnerUnreachable
from cyme.models.branches import BranchState, BranchVitals
from cyme.models.figures.vitals import InstanceVitals, QueueVitals
from cyme.models.placement import Resources
from cyme.models.records import BranchId
from cyme.models.status import InstanceState, InstanceStatus
from cyme.values import replace
from tests.support import WALL_S

ONE = "/foo/instances/i1/"
THERE = BranchId("branch2")
RUNNING = InstanceStatus(state=InstanceState.RUNNING, reason="it answers", pids=(7,))


@pytest.fixture(autouse=True)
def _neighbour(branch):
    """Let there be a branch2, of another zone."""
    branch.members.change(
        "branch2",
        instances_max=50,
        url="http://h2:8000",
        address="tcp://h2:7000",
        labels=(("zone", "b"),),
        boot=4,
        incarnation=2,
        since=WALL_S,
        heard_s=2.70049,
    )


@pytest.fixture
def here(branch):
    """Let branch1 have an instance, which is pinned to it."""
    branch.client.put(f"{ONE}?branch=branch1")


def answers(branch, **answers):
    """Say what branch2 answers to calls by name; an error is raised."""

    def answer(_branch, call, _arguments):
        if isinstance(answers[call], Exception):
            raise answers[call]
        return answers[call]

    branch.members.answer = answer


def test_a_branch_reports_all_about_itself(branch, here):
    assert branch.client.get("/branches/").json == ["branch1", "branch2"]
    reply = branch.client.get("/branches/branch1/")
    assert "age" not in reply.headers
    is_known = {"id": "branch1", "state": "alive", "port": 8000, "sup_interval": 60.0}
    has_vitals = {"instances": 1, "load": 1.5, "hub_lag_s": 0.25, "since": None}
    assert (is_known | has_vitals).items() <= reply.json.items()
    assert branch.client.get("/branches/none").status_code == 404


def test_another_branch_is_asked_how_it_does_and_shown_as_it_is_known_else(branch, here):
    vitals = BranchVitals(load=3.00049, hub_lag_s=0.4999999, instances=7, as_of=WALL_S)
    answers(branch, vitals_here=vitals)
    reply = branch.client.get("/branches/branch2/")
    assert reply.headers["age"] == "2"
    assert {
        "load": 3.0,
        "hub_lag_s": 0.5,
        "instances": 7,
        "labels": {"zone": "b"},
        "capacity": 50,
        "boot": 4,
        "incarnation": 2,
        "heard_s": 2.7,
        "address": "tcp://h2:7000",
    }.items() <= reply.json.items()
    branch.give_away("i1")
    answers(branch, vitals_here=OwnerUnreachable("It does not answer."))
    shown = branch.client.get("/branches/branch2/").json
    assert (shown["load"], shown["hub_lag_s"], shown["instances"]) == (None, None, 1)
    branch.members.change("branch2", state=BranchState.FAILED, accused_by=BranchId("branch1"))
    branch.members.forwarded.clear()
    shown = branch.client.get("/branches/branch2").json
    assert (shown["state"], shown["accused_by"], shown["load"]) == ("failed", "branch1", None)
    assert branch.members.forwarded == [], "it is known not to be there"


def test_the_cluster_is_shown_as_this_branch_sees_it(branch, here):
    shown = branch.client.get("/cluster/").json
    members = shown.pop("branches")
    digest = "0123456789abcdef"
    assert shown.pop("caught_up") is False
    assert shown == {"name": "test", "branch": "branch1", "digest": digest, "fenced": False}
    assert [(each["id"], each["instances"]) for each in members] == [("branch1", 1), ("branch2", 0)]
    assert set(members[1]) == {
        "id", "state", "incarnation", "boot", "since", "heard_s", "accused_by", "instances",
        "epochs", "url", "gone",
    }  # fmt: skip


def test_vitals_report_branches_instances_queues_and_tasks(branch):
    branch.client.put("/shop/instances/w1/?branch=branch1")
    worker = {"cpu": 0.123, "memory_bytes": 7, "processes": 2, "uptime_s": 60.0, "slots": 4}
    branch.supervisor.instance_vitals = [InstanceVitals(name="w1", **worker | {"cpu": 0.12345})]
    queue = {"app": "shop", "name": "mails", "broker": "redis://h/0", "depth": 3, "consumers": 1}
    mails = QueueVitals(**queue, oldest_s=9.87654, in_rate=1.0)
    branch.queue_monitor.queue_vitals = (
        mails,
        replace(mails, name="orders", depth=None, error="it is away"),
    )
    answers(branch, vitals_share_here=OwnerUnreachable("It does not answer."))
    vitals = branch.client.get("/cluster/vitals/").json

    unknown = {"busy": None, "earlier_workers": 0, "proportional_bytes": None, "by_process": []}
    assert vitals["instances"] == {"w1": worker | unknown | {"used_bytes": None}}
    rates = {"oldest_s": 9.877, "in_rate": 1.0, "out_rate": None, "reserved": None, "age_s": None}
    rates |= {"is_relayed": False, "hidden": None, "rates_max": None, "depth_doubt": ""}
    assert vitals["queues"] == [
        queue | rates | {"error": "", "waiting": 3},
        queue | rates | {"name": "orders", "depth": None, "waiting": None, "error": "it is away"},
    ]
    own = {"load": 1.5, "hub_lag_s": 0.25, "instances": 1, "memory_bytes": 90_000_000}
    assert vitals["branches"]["branch1"] == own
    assert set(vitals["tasks"]) == {
        "rate", "failure_rate", "succeeded", "failed", "retried", "series", "counted_s"
    }  # fmt: skip
    assert (vitals["alerts"], vitals["missing"]) == ([], ["branch2"])


@pytest.mark.parametrize(
    ("verb", "path"), [("POST", f"{ONE}move/"), ("PUT", "/foo/instance/i1/move")]
)
def test_an_instance_moves(branch, here, verb, path):
    def take(_branch, _call, arguments):
        record = arguments["instance"]
        return replace(record, home=THERE, owner=THERE, epoch=record.epoch + 1)

    branch.members.answer = take
    branch.members.statuses["i1"] = (RUNNING, 0.4)
    reply = branch.client.request(verb, path, params={"branch": "branch2"})
    assert (reply.status_code, reply.json["branch"]) == (200, "branch2"), reply.text
    assert (reply.json["state"], reply.headers["age"]) == ("running", "0")
    assert reply.headers["etag"] == '"2.1"'
    assert branch.service.find.instance("i1").owner == "branch2"


def test_a_branch_is_drained_and_undrained(branch, here):
    def is_drained():
        return branch.client.get("/branches/branch1/").json["drained"]

    answers(branch, resources_here=Resources())
    put = branch.client.put
    assert put("/cluster/rebalance/").status_code == 202
    assert put("/cluster/rebalance/?dry_run=true").json == []
    dry = put("/branches/branch1/drain/?dry_run=true")
    assert not is_drained()
    drained = put("/branches/branch1/drain/")
    assert (dry.status_code, drained.status_code) == (200, 202)
    reason = "it is pinned to branch 'branch1'"
    stays = {"instance": "i1", "source": "branch1", "target": None, "reason": reason}
    assert dry.json == drained.json == [stays]
    assert is_drained()
    assert put("/branches/branch1/undrain").json == {"ok": "ok"}
    assert not is_drained()


def test_a_branch_that_is_gone_is_deleted(branch):
    assert branch.client.delete("/branches/branch2/").status_code == 409
    branch.members.change("branch2", state=BranchState.FAILED)
    deleted = branch.client.delete("/branches/branch2/")
    assert (deleted.status_code, deleted.json) == (202, [])


def test_an_instance_elsewhere_is_shown_with_its_age(branch, here):
    here = branch.client.get(ONE)
    assert "age" not in here.headers
    assert here.json["as_of"] == here.json["created_at"]
    branch.give_away("i1")
    branch.members.statuses["i1"] = (RUNNING, 3.9)
    reply = branch.client.get("/instances/i1")
    assert (reply.json["branch"], reply.json["state"]) == ("branch2", "running")
    assert reply.json["as_of"] < here.json["as_of"]
    assert reply.headers["age"] == branch.client.head(ONE).headers["age"] == "3"
