"""Which code of an application is in use, and which branch loads or runs it."""

import pytest

from cyme.controller.application.launch_variables import BROKER_VARIABLE
from cyme.errors import NotSupported, WorkerStartFailed
from cyme.models.application import Application
from cyme.models.branches import BranchState
from cyme.models.records import Broker, WorkerSpec
from tests.controller.house import BROKER, RESULTS
from tests.controller.town import put
from tests.doubles import spy

OLD, NEW = Application(tasks=("old",)), Application(tasks=("new",))


@pytest.fixture
def town(three):
    """The second of three branches has the worker, and has loaded the application ``old``."""
    three["b1"].admin.apps.put("shop", {"celery_app": "old", "workdir": "/srv/shop"})
    put(three)
    three.gossip()
    three["b2"].code.there["old"] = OLD
    known(three["b2"])
    three.asked.clear()
    return three


def known(house):
    """Return the application with which a branch would send a task."""
    app = house.records.app("shop")
    house.service.applications.insist_on(app, 5.0)
    return house.find_application(None, app)


def name_new_code(town):
    """Change the record alone, as the end of a release does."""
    writes, app = town["b1"].service.context.writes, town["b1"].records.app("shop")
    changed = writes.next_version(app, spec=WorkerSpec(celery_app="new", workdir="/srv/shop"))
    for house in town:
        house.records.merge([changed], 5.0)


def test_known_code_is_loaded_again_only_for_who_asks_for_its_settings(town):
    town["b2"].code.there["old"] = NEW
    assert known(town["b2"]) == OLD
    assert town["b2"].admin.applications.get("shop").application == NEW
    for _ in range(2):
        assert town["b1"].admin.applications.get("shop").application == NEW


@pytest.mark.parametrize("branch", ["b1", "b2"])
def test_new_code_is_loaded_before_a_task_is_sent(town, branch):
    name_new_code(town)
    town[branch].code.there["new"] = NEW
    assert known(town[branch]) == NEW


def test_a_sender_tries_broken_code_once_and_for_half_of_its_time(town):
    name_new_code(town)
    applications = town["b2"].service.applications
    load = spy(applications, "load_here")
    assert [known(town["b2"]) for _ in range(2)] == [OLD, OLD]
    assert [each.args[1] for each in load.mock_calls] == [2.5]


def test_a_branch_without_the_directory_reports_how_the_owner_fares_with_new_code(town):
    name_new_code(town)
    town["b1"].machine.missing = {"/srv/shop"}
    waiting = town["b1"].admin.applications.get("shop")
    assert (waiting.application, waiting.is_loading) == (None, True)
    assert "'new' is still loading" in waiting.error
    known(town["b2"])
    failed = town["b1"].admin.applications.get("shop")
    assert (failed.error, failed.is_loading) == ("No module named 'new'", False)
    town["b2"].code.there["new"] = NEW
    for branch in ("b2", "b1"):
        loaded = town[branch].admin.applications.get("shop")
        assert (loaded.application, loaded.error, loaded.is_loading) == (NEW, "", False)


@pytest.mark.parametrize(("ahead", "asked"), [("b2", ["b2"]), ("b3", ["b2", "b3"])])
def test_the_owners_are_asked_until_one_has_the_new_code(town, ahead, asked):
    put(town, "w2", branch="b3")
    name_new_code(town)
    town[ahead].code.there["new"] = NEW
    known(town[ahead])
    town.asked.clear()
    assert (known(town["b1"]), [branch for branch, _ in town.asked]) == (NEW, asked)


def test_the_own_application_of_an_instance_is_learned(town):
    put(town, "w2", celery_app="new")
    here, owner = town["b1"], town["b2"]
    app, instance = here.records.app("shop"), here.records.instance("w2")
    owner.code.there["new"] = NEW
    owner.known.load_for(instance.spec.over(app.spec))
    here.service.applications.learn()
    assert [here.find_application(each, app) for each in (None, instance)] == [OLD, NEW]


def test_load_failures_are_gathered_for_one_app_or_all(town):
    for app, branch in (("shop", "b2"), ("blog", "b2"), ("wiki", "b3")):
        own = {"celery_app": "broken", "workdir": "/srv/own"}
        record = town["b1"].admin.instances.put(app, app, own, branch=branch).record
        with pytest.raises(WorkerStartFailed):
            town[branch].known.load_for(record.spec)
    failures = town["b1"].admin.applications.load_failures
    assert [each.app for each in failures()] == ["blog", "shop", "wiki"]
    assert [each.app for each in failures("blog")] == ["blog"]


def test_the_application_runs_here_unless_only_an_owner_has_its_paths(town):
    house = town["b1"]
    house.peers.ask = lambda branch, *_, **__: branch

    def runs_at():
        return house.admin.applications.at(
            house.records.app("shop"), house.service.applications.load_here
        )

    assert runs_at() == "b1"
    house.machine.missing = {"/srv/shop"}
    assert runs_at() == "b2"
    town.change("b2", state=BranchState.FAILED)
    assert runs_at() == "b1"


@pytest.mark.parametrize(
    ("own", "changes", "given"),
    [
        (None, {}, BROKER.url),
        ("redis://own/0", {}, None),
        (None, {"broker": Broker("redis://named/0")}, "redis://named/0"),
    ],
)
def test_a_sender_gets_the_broker_of_the_workers_unless_it_names_one(house, own, changes, given):
    house.code.there["shop"] = Application(broker_url=own)
    app = house.admin.apps.put("shop", {"celery_app": "shop", **changes}).record
    assert dict(house.admin.applications.sender_of(app).env).get(BROKER_VARIABLE) == given


def test_an_app_without_an_application_sends_through_that_of_an_instance(house):
    app = house.admin.apps.put("shop", {}).record
    with pytest.raises(NotSupported, match="has no application"):
        house.admin.applications.sender_of(app)
    house.put(celery_app="own")
    assert house.admin.applications.sender_of(app).celery_app == "own"


@pytest.mark.parametrize(
    ("changes", "url"),
    [
        ({}, RESULTS),
        ({"broker": Broker("amqp://h"), "workdir": "/srv"}, None),
        (
            {"result_backend": "rediss://h/0?ssl_ca_certs=ca.pem", "workdir": "/srv"},
            "rediss://h/0?ssl_ca_certs=%2Fsrv%2Fca.pem",
        ),
    ],
)
def test_the_files_of_a_result_backend_are_found_in_the_directory_of_the_app(house, changes, url):
    assert (
        house.service.applications.results_of(house.admin.apps.put("shop", changes).record) == url
    )


def test_a_broker_that_denies_the_reliable_fetch_is_a_doubt_unless_that_is_off(house):
    house.declare()
    doubts = house.service.applications.broker_doubts
    assert not doubts("shop")
    house.inspections.fetch_refusals[BROKER.url] = "It denies scripts."
    assert doubts("shop") == ["It denies scripts."]
    house.admin.apps.put("shop", {"disabled_additions": ("reliable-fetch",)})
    assert not doubts("shop")
