"""Simulated workers play a day to a real branch in virtual time."""

import time
from collections import Counter
from contextlib import contextmanager

import gevent
import pytest

from cyme.values import replace
from tests.support.days import (
    Burst,
    ErrorKind,
    Fault,
    FaultKind,
    Flow,
    Span,
    TaskKind,
    Traffic,
    generate,
)
from tests.support.playing.branch import running
from tests.support.playing.code import Code, Discard, TaskCode
from tests.support.playing.defects import Defect
from tests.support.playing.player import Player
from tests.support.playing.scene import workdir_of
from tests.support.playing.virtual_time import virtual_time

ERROR = ErrorKind("KeyError", "prepare")
KIND = TaskKind(name="shop.pay", queues=("q0",), median_s=0.1, sigma=0.0)
SETUP = {
    "workers": 1,
    "slots": 2,
    "queues": 1,
    "pool": "prefork",
    "broker": "valkey-9",
    "is_attached": False,
}


@pytest.fixture(autouse=True)
def no_loop_fails(caplog):
    yield
    assert not [each for each in caplog.get_records("call") if each.levelname == "ERROR"]


@contextmanager
def playing(*faults, flows=(), once=None, code=None, **setup):
    day = generate(0, **SETUP | setup)
    bursts = (Burst(replace(KIND, **once), 1, Span(1, 1)),) if once else ()
    day = replace(day, traffic=Traffic(seed=0, flows=flows, bursts=bursts), faults=faults)
    with virtual_time() as clock, running(player := Player(day, clock)) as branch:
        player.install(workdir_of(0), Code(code or {}))
        events = []
        branch.service.telemetry.follow(lambda _, new: events.extend(new))
        yield player, branch, events


def kinds(*faults, **options):
    with playing(*faults, **options) as (_, _, events):
        gevent.sleep(60)
    return [each.kind for each in events]


def test_waits_and_timeouts_take_no_real_time():
    hub, began = gevent.get_hub(), time.monotonic()
    with virtual_time() as clock, gevent.Timeout(5000, False):
        gevent.spawn(gevent.sleep, 4000).join()
        gevent.sleep(4000)
    assert clock.now_s == 5000
    assert gevent.get_hub() is hub
    assert 0 <= time.monotonic() - began < 60


def test_an_error_on_the_agenda_reaches_the_caller():
    with virtual_time() as clock:
        clock.after(1, lambda: 1 / 0)
        with pytest.raises(ZeroDivisionError):
            gevent.sleep(2)
        gevent.sleep(2)
    assert clock.now_s == 3


def test_a_task_is_retried_as_planned():
    counts = Counter(kinds(once={"errors": ((ERROR, 1.0),), "max_retries": 2}))
    assert counts == {"received": 3, "started": 3, "retried": 2, "failed": 1}


def test_a_callback_follows_its_chord():
    assert kinds(once={"canvas": (2, 1)})[4:7] == ["succeeded", "succeeded", "received"]


def test_a_restart_hands_a_countdown_on():
    restart = Fault(kind=FaultKind.WORKER_RESTART, at_s=7, worker=0)
    counts = Counter(kinds(restart, once={"countdown": Span(30, 30)}))
    assert (counts["received"], counts["started"], counts["succeeded"]) == (2, 1, 1)


@pytest.mark.parametrize(
    ("acks_late", "end"),
    [(False, ["lost"]), (True, ["requeued", "received", "started", "succeeded"])],
)
def test_the_task_of_a_killed_worker(acks_late, end):
    kill = Fault(kind=FaultKind.WORKER_KILL, at_s=7, worker=0)
    assert kinds(kill, once={"median_s": 20}, acks_late=acks_late)[2:] == end


def test_rabbitmq_returns_the_task_of_a_killed_worker_without_an_event():
    kill = Fault(kind=FaultKind.WORKER_KILL, at_s=7, worker=0)
    seen = kinds(kill, once={"median_s": 20}, acks_late=True, broker="rabbitmq-4.2")
    assert seen[2:] == ["received", "started", "succeeded"]


def events_with(task, **once):
    with playing(once={"sigma": 0.0, **once}, code={KIND.name: task}) as (_, _, events):
        gevent.sleep(20)
    return events


def test_a_task_sends_its_follow_ups():
    receipt = replace(KIND, name="shop.receipt")
    events = events_with(TaskCode(sends=(receipt, receipt)))
    order, first, second = (each for each in events if each.kind == "received")
    assert (first.name, first.parent) == (second.name, second.parent) == (receipt.name, order.uuid)
    assert first.uuid != second.uuid


@pytest.mark.parametrize(
    ("task", "ends"),
    [
        (TaskCode(raises={ERROR: ErrorKind("OSError", "prepare")}), ["failed OSError"]),
        (TaskCode(raises={ERROR: None}), ["succeeded "]),
        (TaskCode(added_retries=1), ["retried KeyError", "failed KeyError"]),
        (TaskCode(signature=1), ["failed TypeError"]),
        (TaskCode(discard=Discard.EXPIRED), ["revoked TaskRevokedError"]),
        (TaskCode(discard=Discard.IGNORED), ["unknown it has raised Ignore"]),
    ],
)
def test_the_code_changes_how_a_run_ends(task, ends):
    events = events_with(task, errors=((ERROR, 1.0),))
    others = (each for each in events if each.kind not in {"received", "started"})
    assert [f"{each.kind} {each.exception.partition('(')[0]}" for each in others] == ends


def test_a_pause_delays_events():
    pause = Fault(kind=FaultKind.PAUSE, at_s=2, duration_s=8)
    with playing(pause, once={"median_s": 3}) as (_, _, events):
        gevent.sleep(9)
        assert events[-1].kind == "started"
        gevent.sleep(2)
    assert events[-1].at - events[0].at == pytest.approx(3)


def test_a_platform_keeps_good_code_and_takes_broken_code_back():
    setup = {"workers": 2, "is_attached": True, "broker": "rabbitmq-4.2"}
    with playing(flows=(Flow(KIND, 4),), **setup) as (player, branch, _):
        gevent.sleep(30)
        assert branch.deploy("/srv/good").has_passed
        player.plant("/srv/broken", Defect(task=KIND.name, error=ERROR))
        release = branch.deploy("/srv/broken")
        gevent.sleep(15)
    assert release.state == "failed"
    assert "KeyError" in release.reason
    assert {each.node for each in player.workers.values()} == {"celery@good-w0", "celery@good-w1"}


def test_good_code_stays_and_broken_code_goes_back_with_an_alert():
    with playing(flows=(Flow(KIND, 4),), workers=2) as (player, branch, _):
        gevent.sleep(30)
        assert branch.deploy("/srv/good").state == "done"
        assert not branch.alerts()
        assert branch.service.diagnoses.why().is_whole
        planted = player.plant("/srv/broken", Defect(task=KIND.name, error=ERROR))
        release = branch.deploy("/srv/broken")
        gevent.sleep(30)
    assert release.state == "reverted"
    assert "KeyError" in release.reason
    assert 0 < len(planted.runs) < 40
    assert {each.workdir for each in player.workers.values()} == {"/srv/good"}
    assert "release-failed" in {each.data["alert"] for each in branch.alerts()}


@pytest.mark.parametrize("is_attached", [False, True])
def test_other_work_is_a_doubt_that_does_not_lengthen_the_trial(is_attached):
    receipt = replace(KIND, name="shop.receipt")
    index = replace(KIND, name="shop.index")
    code = {KIND.name: TaskCode(sends=(receipt,))}
    flows = Flow(KIND, 2), Flow(index, 2)
    with playing(flows=flows, code=code, is_attached=is_attached) as (player, branch, _):
        gevent.sleep(40)
        player.install("/srv/quiet", Code({index.name: TaskCode(discard=Discard.IGNORED)}))
        release = branch.deploy("/srv/quiet")
    assert release.state == "done"
    assert sorted(release.doubts) == [
        "shop.index ends as ignored in 100 % of its tasks (before: 0 %)",
        "shop.pay sent 1.0 shop.receipt a run, and now sends none",
    ]
    assert release.updated_at - release.created_at < 45


def test_a_batch_that_takes_a_while_to_send_wakes_nobody_and_leaves_no_doubt():
    batch = Burst(replace(KIND, name="shop.mail", median_s=0.5), 2000, Span(200, 240))
    traffic = Traffic(seed=0, length_s=400, flows=(Flow(KIND, 1),), bursts=(batch,))
    day = generate(0, **SETUP | {"slots": 4, "prefetch_multiplier": 4})
    day = replace(day, traffic=traffic, faults=())
    with virtual_time() as clock, running(Player(day, clock)) as branch:
        answers = []
        for at_s in range(210, 320, 10):
            gevent.sleep(at_s - clock.now_s)
            answers.append(branch.service.diagnoses.why())
    assert not branch.alerts()
    assert all(each.is_whole and not each.findings for each in answers[-3:])


@pytest.mark.parametrize("seed", [4])
def test_a_day_with_gaps_is_played_to_its_end(seed):
    day = generate(seed, 40, scenario="gaps", rate_per_s=1, branches=1)
    with virtual_time() as clock, running(player := Player(day, clock)) as branch:
        gevent.sleep(200)
        assert not any(each.active or each.reserved for each in player.workers.values())
        assert not branch.service.diagnoses.why().depth
