"""Releases across branches: who drives, what each branch checks, and what old branches mean."""

from functools import partial

import gevent
import pytest

from cyme.errors import DeadlineExceeded
from cyme.hosting.deploys import gate as gates
from cyme.models.application import Application
from cyme.models.branches import BranchState
from cyme.models.records import ReleaseState
from cyme.models.releases import CodeLocation, RolloutOptions
from cyme.models.workers import WorkerProgress
from cyme.values import replace
from cyme.watching.accounts.parents import Origin
from cyme.watching.accounts.worker_counts import Interval
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.diagnosis.rules.findings import Cause, Diagnosis, Finding
from cyme.watching.listing.filters import TaskCount
from cyme.watching.performance.runs import Series
from tests.controller.town import Town
from tests.rules.releases.sides import took
from tests.support.brokers import FakeControl
from tests.waiting import eventually


@pytest.fixture
def town(monkeypatch):
    """Three branches that have the code of shop, and a running worker of it on each."""
    # A step waits a moment of real time for the check and for the diagnosis. On a busy machine
    # they would miss it, and the release would need one more step than a test takes.
    monkeypatch.setattr("cyme.hosting.deploys.checks.QUICK_CHECK_S", 1.0)
    monkeypatch.setattr("cyme.watching.releases.inquiries.QUICK_S", 1.0)
    town = Town(3)
    town["b1"].admin.apps.put("shop", {"celery_app": "shop", "workdir": "/srv/current"})
    for number, house in enumerate(town, start=1):
        town.gossip()
        house.code.there["shop"] = Application(tasks=("shop.selftest",))
        house.admin.instances.put("shop", f"w{number}", {}, branch=f"b{number}")
        house.supervisor.runs(f"w{number}", number)
    town.gossip()
    yield town
    town.close()


def driver(town, asked="b1"):
    return town[asked].service.hosting.release_driver.loop.in_charge("shop")


def deploy(town, at="b1", gate=None, **changes):
    return town[at].admin.hosting.releases.deploy("shop", changes, RolloutOptions(gate=gate))


def driven(house, steps=8):
    for _ in range(steps):
        house.service.hosting.release_driver.drive("shop")
        gevent.idle()  # the checks run in greenlets
    return house.records.release("shop")


def test_callers_at_different_branches_get_different_numbers(town):
    assert [deploy(town, at, pool="threads").number for at in ("b1", "b2", "b3")] == [1, 2, 3]
    assert len({driver(town, each) for each in town.houses}) == 1


def test_the_next_branch_carries_a_release_on(town):
    deploy(town, pool="threads")
    dead = driver(town)
    assert driven(town[dead], 1).state is ReleaseState.FIRST
    town.gossip()
    town.cut.add(dead)
    living = [name for name in town.houses if name != dead]
    (successor,) = {driver(town, each) for each in living}
    assert driven(town[successor]).state is ReleaseState.RUNNING, "a silent branch is waited for"
    town[successor].members.change(dead, state=BranchState.FAILED)
    done = driven(town[successor])
    assert done.state is ReleaseState.DONE
    assert f"the branches of w{dead[1]} are away" in done.reason


def test_code_that_one_branch_lacks_restarts_no_worker_anywhere(town):
    del town["b3"].code.there["shop"]
    deploy(town, workdir="/srv/43")
    release = driven(town[driver(town)])
    assert (release.state, release.tried) == (ReleaseState.FAILED, ())
    assert release.reason == "release 1 does not load on branch b3: No module named 'shop'"


def test_a_gate_that_the_new_code_lacks_fails_the_check(town):
    deploy(town, gate="shop.selftset", workdir="/srv/43")
    assert "did you mean shop.selftest?" in driven(town[driver(town)]).reason


def test_a_change_that_does_not_load_is_released_when_it_does(town):
    house = town[driver(town)]
    town["b3"].machine.missing.add("/srv/43")
    house.admin.apps.put("shop", {"workdir": "/srv/43"})
    assert driven(house).state is ReleaseState.FAILED
    assert house.records.app("shop").spec.workdir == "/srv/43"
    town["b3"].machine.missing.clear()
    town["b3"].clock.advance(60.0)
    release = driven(house)
    assert (release.number, release.state, release.by) == (2, ReleaseState.DONE, "anna")


def test_a_moved_link_is_found_on_the_branches_that_have_it(town):
    town["b2"].machine.links["/srv/current"] = "/srv/43"
    town["b2"].machine.places[2] = CodeLocation(workdir="/srv/42")
    release = deploy(town)
    assert release.before.links == (("/srv/43", "/srv/42"),)
    assert release.is_in_place, "the other machines have no link"


def on_trial(town, **options):
    """Start a deploy and take it to its first worker; return the driver and that worker's house."""
    town["b1"].admin.hosting.releases.deploy("shop", {"pool": "threads"}, RolloutOptions(**options))
    house = town[driver(town)]
    return house, town[f"b{driven(house, 1).first[1]}"]


def test_restarts_that_are_no_failures_do_not_keep_a_deploy_at_its_first_worker(town):
    house, first = on_trial(town, watch_s=120.0)
    first.supervisor.progress = lambda name: WorkerProgress(
        instance=name, is_current=True, up_s=30.0, started_at=first.clock.wall() - 30.0
    )
    states = []
    for _ in range(3):
        states.append(driven(house, 1).state)
        first.clock.advance(50.0)
    assert states == [ReleaseState.FIRST, ReleaseState.FIRST, ReleaseState.RUNNING]


def test_a_branch_that_restarts_sends_no_gate_that_has_passed(town):
    house, first = on_trial(town, gate="shop.selftest")
    passed = replace(house.records.release("shop"), state=ReleaseState.RUNNING, version=9)
    report = first.service.hosting.release_checks.release_report_here
    report(house.records.app("shop"), passed)
    gevent.idle()
    assert not first.tasks.requests


def test_the_gate_goes_on_when_two_drivers_have_chosen_the_same_first_worker(town, monkeypatch):
    monkeypatch.setattr(gates, "GATE_POLL_S", 0.001)
    house, first = on_trial(town, gate="shop.selftest")
    app, release = house.records.app("shop"), house.records.release("shop")
    report = first.service.hosting.release_checks.release_report_here
    report(app, release)
    eventually(lambda: first.tasks.requests)
    twin = replace(release, stamp=release.stamp.next(0, "b9"))
    report(app, twin)
    first.clock.advance(5.0)
    eventually(lambda: report(app, twin).gate.waits_s >= 5.0)


@pytest.mark.parametrize(
    ("uptime", "pinned", "note"),
    [
        (20, False, "was asked to shut down"),
        (None, False, "was asked to shut down"),
        (20, True, "is pinned, and has no worker until its branch returns"),
        (3600, False, ""),
    ],
)
def test_a_stranded_worker_is_shut_down_unless_it_is_older_than_the_release(
    town, monkeypatch, uptime, pinned, note
):
    ended = []
    monkeypatch.setattr(FakeControl, "stats", lambda *_, **__: {"uptime": uptime})
    monkeypatch.setattr(FakeControl, "shutdown", lambda _, nodes, **__: ended.extend(nodes))
    house, first = on_trial(town)
    name, gone = house.records.release("shop").first, first.records.branch_id
    first.admin.instances.put("shop", name, {}, pinned=pinned)
    town.gossip()
    house.clock.advance(30.0)
    town.change(gone, state=BranchState.FAILED)
    house.admin.hosting.releases.roll_back("shop")
    release = driven(house)
    assert release.state is ReleaseState.REVERTED
    assert ended == ([f"{name}@{gone}"] if note else [])
    assert release.reason.endswith(f"{name} {note}" if note else "follow later")


def test_a_start_that_was_given_up_does_not_lengthen_the_time_limit(town):
    house, first = on_trial(town)
    first.supervisor.progress = lambda name: WorkerProgress(
        instance=name, silent_s=40.0, start_took_s=60.0
    )
    assert driven(house, 1).state is ReleaseState.REVERTING


def account_of_charge(town):
    """Return the event leader's account of a task that was quick with the earlier code."""
    for house in town:
        house.service.telemetry.collecting.judge()
    (leader,) = (house for house in town if house.listeners.listening)
    accounts = leader.service.telemetry.accounts
    origin = Origin(Series("shop", "shop.charge", 0), "")
    accounts.add_work(origin, took(0.1, 30).work, leader.clock.wall() - 9)
    return accounts.of("shop", "shop.charge")


def silent(*_, **__):
    raise DeadlineExceeded("It did not answer.")


@pytest.mark.parametrize(
    ("stats", "events", "state"),
    [
        (lambda *_, **__: {"total": {"shop.charge": 2}}, 2, ReleaseState.REVERTING),
        (lambda *_, **__: {"total": {"shop.charge": 2}}, 0, ReleaseState.REVERTING),
        (lambda *_, **__: {"total": {"shop.charge": 122}}, 2, ReleaseState.RUNNING),
        (silent, 2, ReleaseState.FIRST),
    ],
)
def test_the_worker_decides_whether_tasks_hang(town, monkeypatch, stats, events, state):
    house, first = on_trial(town)
    name, now = house.records.release("shop").first, house.clock.wall()
    with_lost_end = next(each for each in ("w1", "w2") if each != name)
    account_of_charge(town)

    def recent(wanted, **_):
        return [
            TaskSnapshot(uuid=str(n), name="shop.charge", instance=by, state="STARTED", at=now)
            for n, by in enumerate([name] * events + [with_lost_end])
            if by in wanted.instances
        ]

    first.supervisor.progress = lambda each: WorkerProgress(
        instance=each, is_current=True, up_s=60.0, started_at=now
    )
    active = [{"name": "shop.charge", "time_start": now}] * 2
    monkeypatch.setattr(house.service.task_reports, "recent", recent)
    monkeypatch.setattr(FakeControl, "stats", stats)
    monkeypatch.setattr(FakeControl, "ask", lambda _, nodes, *a, **k: {nodes[0]: active})
    for each in (house, first):
        each.clock.advance(40.0)
    if driven(house, 1).state is ReleaseState.FIRST:  # the worker's word counts from the next look
        house.clock.advance(2.0)
        driven(house, 1)
    assert house.records.release("shop").state is state


@pytest.mark.parametrize(
    ("begun", "is_counted", "words"),
    [
        (3, False, "answers and runs tasks; shop.charge ran and reported no outcome, as after"),
        (3, True, "ran 1 task, of which 0 failed"),
        (2, False, "answers, but received no task"),
    ],
)
def test_the_worker_is_asked_for_tasks_that_end_without_an_event(
    town, monkeypatch, begun, is_counted, words
):
    house, first = on_trial(town, watch_s=120.0)
    name, now = house.records.release("shop").first, house.clock.wall()
    answers = {"stats": {"total": {"shop.charge": begun}}, "active": [{"name": "shop.charge"}] * 2}
    if is_counted:
        account_of_charge(town).count_for_worker(name, 1, Interval(now, now, ended=1))
    monkeypatch.setattr(FakeControl, "ask", lambda _, to, what, *a, **k: {to[0]: answers[what]})
    first.supervisor.progress = lambda each: WorkerProgress(
        instance=each, is_current=True, up_s=60.0, started_at=now
    )
    for _ in range(3):
        release = driven(house, 1)
        for each in {house, first}:
            each.clock.advance(40.0)
    assert release.reason.startswith(f"{name} {words}")


def test_the_last_task_of_the_earlier_worker_does_not_count_for_the_new_one(town, monkeypatch):
    house, first = on_trial(town)
    name, now = house.records.release("shop").first, house.clock.wall()
    last = TaskSnapshot(uuid="1", instance=name, state="SUCCESS", at=now + 2, started_at=now + 1)
    monkeypatch.setattr(house.service.task_reports, "recent", lambda *_, **__: [last])
    first.supervisor.progress = lambda each: WorkerProgress(
        instance=each, is_current=True, up_s=60.0, started_at=now, start_took_s=10.0
    )
    assert driven(house, 1).reason.startswith(f"{name} answers")


def test_going_back_ends_only_the_hung_worker_and_only_if_it_blocks_its_successor(town):
    house, first = on_trial(town)
    app, release = house.records.app("shop"), house.records.release("shop")
    back = replace(release, state=ReleaseState.REVERTING, hung=release.first, first="", version=9)
    for pid in (None, 77):
        first.supervisor.progress = partial(
            lambda pid, w: WorkerProgress(instance=w, blocking_pid=pid), pid
        )
        first.service.hosting.release_checks.release_report_here(app, back)
    assert (first.supervisor.ended, first.supervisor.limited) == ([(release.first, 77)], [])


@pytest.mark.parametrize(
    ("tasks", "is_cut", "watch_s"),
    [(0, False, 60), (5, False, 60), (6, False, 120), (0, True, 120)],
)
def test_the_default_watch_is_shorter_only_for_an_app_that_is_known_to_be_quiet(
    town, monkeypatch, tasks, is_cut, watch_s
):
    known = town["b2"].service.telemetry.known
    monkeypatch.setattr(known, "counts", lambda *_, **__: [TaskCount(tasks)])
    town.cut.update(["b2"] if is_cut else [])
    assert town["b1"].service.hosting.releases.default_watch_s("shop") == watch_s


@pytest.mark.parametrize(("is_old", "state"), [(True, "done"), (False, "reverted")])
def test_a_driver_that_takes_over_tells_an_earlier_finding_from_a_new_one(town, is_old, state):
    stuck = Finding(cause=Cause.NO_CONSUMER, app="shop", queue="mailz", reason="", since=1e12)
    findings = [stuck] if is_old else []
    for house in town:
        house.service.diagnoses.of_app = lambda _: Diagnosis(findings=tuple(findings))
        house.supervisor.progress = lambda it: WorkerProgress(instance=it, is_current=True, up_s=30)
    deploy(town, pool="threads")
    dead = driver(town)
    assert driven(town[dead], 1).state is ReleaseState.FIRST
    findings[:] = [stuck]
    town.gossip()
    town.cut.add(dead)
    successor = town[driver(town, next(name for name in town.houses if name != dead))]
    successor.members.change(dead, state=BranchState.FAILED)
    for _ in range(3):
        successor.clock.advance(5.0)
        release = driven(successor, 4)
    assert release.state == state


@pytest.mark.parametrize(("uptime", "is_behind"), [(3600, True), (0, False)])
def test_a_cut_off_worker_that_is_older_than_a_deploy_is_behind(
    town, monkeypatch, uptime, is_behind
):
    monkeypatch.setattr(
        FakeControl, "ask", lambda _, nodes, *a, **k: {nodes[0]: {"uptime": uptime}}
    )
    deploy(town, pool="threads")
    house = town[driver(town)]
    gone = next(name for name in town.houses if name != house.records.branch_id)
    town.cut.add(gone)
    house.members.change(gone, state=BranchState.FAILED)
    done = driven(house)
    behind = {f"w{gone[1]}"} if is_behind else set()
    assert (done.state, set(done.behind or ())) == ("done", behind)
    assert house.service.release_lists.out_of_reach(done) == behind


def test_a_branch_that_is_cut_off_passes_no_verdict(town, monkeypatch):
    deploy(town, pool="threads")
    house = town[driver(town)]
    assert driven(house, 1).state is ReleaseState.FIRST
    with monkeypatch.context() as patch:
        patch.setattr(
            house.service.hosting.partitions, "must_yield", lambda involved: "b2" in involved
        )
        waiting = driven(house)
    assert waiting.state is ReleaseState.FIRST
    assert "cut off" in waiting.waits_for
    assert driven(house).state is ReleaseState.DONE


def test_a_step_that_a_newer_release_has_overtaken_is_not_written(town, monkeypatch):
    house, meanwhile = town[driver(town)], []

    def deploy_during_the_step(release, _fleet):
        deploy(town, pool="solo")
        meanwhile.extend(house.records.records())
        return replace(release, state=ReleaseState.DONE, reason="stale")

    monkeypatch.setattr("cyme.hosting.deploys.loop.next_step", deploy_during_the_step)
    deploy(town, pool="threads")
    assert driven(house, 1).number == 2
    assert list(house.records.records()) == meanwhile


def test_the_reason_and_the_doubts_of_a_step_show_no_secret(town, monkeypatch):
    def quote_an_error(release, _fleet):
        error = "KeyError('hush-of-the-app', 'hush-of-w1')"
        return replace(release, state=ReleaseState.FAILED, reason=error, doubts=(error,))

    monkeypatch.setattr("cyme.hosting.deploys.loop.next_step", quote_an_error)
    town["b1"].put("w1", env={"API_KEY": "hush-of-w1"})
    town.gossip()
    deploy(town, env={"API_KEY": "hush-of-the-app"})
    house = town[driver(town)]
    release = driven(house, 1)
    assert {release.reason, *release.doubts} == {"KeyError('********', '********')"}
    assert "hush" not in repr(house.journal.recent(99))
