"""What the scaler, the diagnosis and the surveys make of workers whose answers do not suffice."""

import pytest

from cyme.models.scaling import WorkerLoad
from tests.controller.house import BROKER
from tests.watching.workers.fleet import NODE
from tests.watching.workers.test_identity import BILLING, SHOP, profile, send, stated
from tests.watching.workers.test_other_source import get


def start(fleet, first, second):
    for statement in (first, second):
        send(fleet, "worker-online", stated=statement, freq=600.0)
    fleet.surveys.workers[NODE] = profile(first)
    fleet.surveys.others[NODE] = [profile(second)]
    fleet.service.watching.step()


def test_each_namesake_has_its_own_load(watched):
    start(watched, SHOP, BILLING)
    send(watched, "task-started", uuid="runs", stated=BILLING)
    send(watched, "task-received", uuid="waits", stated=BILLING)
    send(watched, "task-received", uuid="later", eta="2099-01-01T00:00:00+00:00", stated=BILLING)
    workers = watched.running_workers.unsupervised()
    assert {each.app: each.busy for each in workers} == {"shop": 0, "billing": 1}
    assert list(watched.running_workers.loads(BROKER, workers).values()) == [
        WorkerLoad(queues=("orders",), slots=2, scheduled=0),
        WorkerLoad(queues=("bills",), slots=2, active=1, reserved=1, begun=1, scheduled=1),
    ]


def test_only_the_app_of_the_busy_namesake_needs_a_worker(watched):
    start(watched, SHOP, BILLING)
    send(watched, "task-started", uuid="runs", stated=BILLING)
    replies = [get(watched, f"/{app}/wanted/?wait_under=10s").json for app in ("shop", "billing")]
    needed = {it["name"]: it["needed"] for each in replies for it in each["groups"]}
    assert needed == {"orders": 0, "bills": 1}


def test_plain_namesakes_are_a_gap_only_for_their_app_and_queues(watched):
    watched.surveys.workers["b@other"] = profile(BILLING, queue="bills")
    watched.surveys.workers["m@other"] = profile(queue="mail")
    watched.surveys.workers[NODE] = profile()
    watched.surveys.others[NODE] = [profile(pid=8)]
    for _ in range(2):
        watched.surveys_after(60.0)
        watched.service.watching.step()
    diagnoses = watched.service.diagnoses
    subjects = ("", "shop", "orders", "mail", "billing", "bills")
    blind = [each for each in subjects if NODE in "".join(diagnoses.why(each).unknown)]
    assert blind == ["", "shop", "orders"]
    assert "under one name" not in "".join(diagnoses.of_app("billing").unknown)


def test_a_diagnosis_names_a_shared_name_once(watched):
    start(watched, SHOP, stated("b2"))
    text = repr(watched.service.diagnoses.why("orders"))
    assert NODE in text
    assert f"{NODE} and {NODE}" not in text


@pytest.mark.parametrize(("active", "is_deaf"), [(0, True), (1, False), (2, True)])
def test_one_task_explains_the_silence_of_an_attached_worker(watched, active, is_deaf):
    for _ in range(4):
        send(watched, "worker-heartbeat", stated=SHOP, active=active)
        watched.surveys_after(5.0)
    coverage = watched.running_workers.coverage
    assert (bool(coverage.deaf), coverage.is_in_doubt) == (is_deaf, is_deaf)
