"""A twin is planned only if it would take the same tasks, and gets no more than it needs."""

import pytest

from cyme.errors import Conflict, InvalidRequest
from cyme.hosting.adoption.rules.steps import inherited
from cyme.models.application import Application, Declaration
from cyme.models.requests.adoptions import Wish
from cyme.models.running_workers import WorkerProfile
from cyme.values import replace
from tests.hosting.adoption import test_adoptions
from tests.hosting.adoption.test_adoptions import OLD, OTHER

house = test_adoptions.house
machine = test_adoptions.machine

CODE = {"celery_app": "shop", "workdir": OLD.workdir, "python": OLD.python}
NAMESAKE = replace(OTHER, reported_pid=8)


def plan(house, worker=OLD, others=(), **wish):
    return house.service.hosting.twins.plan(worker, [worker, *others], Wish(**wish), 60.0)


def started_with(worker=OLD, **parameters):
    parameters = {**worker.command.parameters, **parameters}
    return replace(worker, command=replace(worker.command, parameters=parameters))


def answers(house, **changes):
    house.surveys.workers[OLD.node] = replace(house.surveys.workers[OLD.node], **changes)


def declaration(name):
    return Declaration(name=name, exchange=name, exchange_type="direct", routing_key=name)


# --- refusals ------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("changes", "words"),
    [
        ({"difference": "It runs in a container"}, "in a container, so the branch cannot run"),
        ({"env": None}, "the package setproctitle overwrites it"),
        ({"workdir": None}, "Its workdir is gone"),
    ],
)
def test_a_worker_that_does_not_show_its_code_needs_an_app(house, changes, words):
    with pytest.raises(Conflict, match=words):
        plan(house, replace(OLD, **changes))


def test_a_wrong_variable_is_refused(house):
    with pytest.raises(InvalidRequest, match="env"):
        plan(house, env={"NO NAME": "1"})


def test_the_name_of_an_instance_is_refused(house):
    house.put("w1")
    with pytest.raises(Conflict, match="There is an instance 'w1' already"):
        plan(house, name="w1")


def test_a_twin_that_lacks_a_task_of_the_application_is_refused(house):
    house.code.there["shop"] = Application(tasks=("shop.pay",))
    answers(house, registered=("celery.chord", "shop.pay", "shop.mail"))
    with pytest.raises(Conflict, match=r"would discard the tasks shop\.mail, which"):
        plan(house)


def test_a_worker_without_a_queue_needs_no_twin(house):
    answers(house, queues=())
    with pytest.raises(Conflict, match="It consumes from no queue"):
        plan(house)


def test_a_worker_of_a_paused_queue_is_refused(house):
    house.declare("mail")
    changed = house.service.context.writes.next_version
    house.records.apply([changed(house.records.app("shop"), paused_queues=("mail",))])
    with pytest.raises(Conflict, match="The app has paused mail"):
        plan(house, app="shop")


@pytest.mark.parametrize(
    "other",
    [replace(NAMESAKE, node="bills@web1"), started_with(NAMESAKE, broker="redis://other")],
    ids=["name", "broker"],
)
def test_the_answer_of_a_worker_with_another_name_or_broker_proves_nothing(house, other):
    house.surveys.workers[OLD.node] = WorkerProfile(queues=("mail",), pid=8)
    with pytest.raises(Conflict, match="It does not answer on"):
        plan(house, others=[other])


def test_the_tasks_of_a_namesake_count_only_if_it_runs_the_same_application(house):
    answers(house, pid=8, registered=("blog.post",))
    assert plan(house, others=[started_with(NAMESAKE, celery_app="blog")]).adoption.app == "shop"
    with pytest.raises(Conflict, match=r"would discard the tasks blog\.post"):
        plan(house, others=[NAMESAKE])


# --- what the twin gets --------------------------------------------------------------------------


def test_a_new_app_gets_the_code_and_the_instance_only_its_queues_and_size(house):
    twin = plan(house, replace(OLD, env={}))
    assert twin.app_changes == CODE
    assert twin.instance_changes == {"min_concurrency": 2, "max_concurrency": 2, "queues": ["mail"]}


def test_a_worker_that_scales_keeps_its_limits(house):
    changes = plan(house, started_with(min_concurrency=1, max_concurrency=9)).instance_changes
    assert (changes["min_concurrency"], changes["max_concurrency"]) == (1, 9)


def test_a_worker_joins_the_app_that_has_its_code(house):
    house.admin.apps.put("blog", {})
    house.admin.apps.put("store", CODE)
    assert plan(house).adoption.app == "store"


def test_a_worker_in_a_container_takes_its_code_and_its_broker_from_the_app(house):
    house.admin.apps.put("store", CODE)
    worker = started_with(celery_app="app.main", broker="redis://only-in-the-container")
    twin = plan(house, replace(worker, difference="It runs in a container"), app="store")
    assert twin.instance_changes.keys().isdisjoint({"celery_app", "broker"})


def test_only_the_queues_that_nobody_has_declared_are_new(house):
    house.declare("mail")
    house.code.there["shop"] = Application(queues=(declaration("orders"),))
    answers(house, queues=("mail", "orders", "bills"))
    assert plan(house, app="shop").adoption.new_queues == ("bills",)


def test_a_queue_that_the_old_worker_has_left_stays_left(house):
    house.code.there["shop"] = Application(queues=(declaration("orders"),), consumed=("orders",))
    assert plan(house).instance_changes["queues"] == ["mail"]


def test_a_plan_shows_the_parameters_that_are_set_and_no_secret(house):
    shown = plan(house, started_with(broker="redis://:open-sesame@cache/0")).adoption.parameters
    assert shown.keys() == {*CODE, "broker", "min_concurrency", "max_concurrency", "queues"}
    assert (shown["broker"].endswith("@cache/0"), "sesame" in shown["broker"]) == (True, False)


def test_a_variable_whose_name_no_app_may_have_is_not_inherited():
    assert inherited({"GRÖSSE": "1", "SIZE": "1"}) == {"SIZE": "1"}
