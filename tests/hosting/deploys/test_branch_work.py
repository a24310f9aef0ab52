"""A branch checks the code and runs the gate only while the release still needs that."""

import gevent
import pytest
from gevent.queue import Queue

from cyme.controller.application.known import KnownApplications
from cyme.errors import Conflict
from cyme.hosting.deploys import checks as release_checks
from cyme.hosting.deploys.checks import RETRY_S_MAX, ReleaseChecks
from cyme.hosting.deploys.code_check import CodeChecker
from cyme.hosting.deploys.facts import ReleaseFacts
from cyme.hosting.deploys.gate import ReleaseGate
from cyme.models.records import ReleaseState, WorkerSpec
from cyme.watching.releases.rules.fleet import CodeCheck, GateRun
from tests.doubles import double


class Work:
    """The checks of the shop's branch. Each gate reports progress when a test says so."""

    def __init__(self, shop):
        self.shop = shop
        self.checker = double(CodeChecker, specs=lambda *_: frozenset({WorkerSpec()}))
        self.checker.check.return_value = CodeCheck(has_ended=True), None
        self.known = double(KnownApplications)
        self.gates = []  # the instances that a gate was sent to
        self.followed = set()  # those whose gate is still followed
        self._progress = {"w1": Queue(), "w2": Queue()}
        facts = ReleaseFacts(
            shop.context, shop.service.task_reports, shop.supervisor, shop.controls
        )
        gate = double(ReleaseGate, runs=self._runs)
        self.checks = ReleaseChecks(
            shop.context, facts, self.checker, gate, shop.supervisor, self.known
        )

    def _runs(self, _app, _release, instance):
        self.gates.append(instance.name)
        while True:
            self.followed.add(instance.name)
            run = self._progress[instance.name].get()
            self.followed.remove(instance.name)
            yield run

    def progress(self, instance):
        self._progress[instance].put(GateRun(runs_s=1.0))
        gevent.idle()

    def report(self, release):
        report = self.checks.release_report_here(self.shop.records.app("shop"), release)
        gevent.idle()
        return report

    def step(self, release, **changes):
        after = self.shop.context.writes.next_version(release, **changes)
        self.shop.records.apply([after])
        return after


@pytest.fixture
def work(shop, monkeypatch):
    monkeypatch.setattr(release_checks, "QUICK_CHECK_S", 30.0)
    work = Work(shop)
    yield work
    work.checks.stop(30.0)


@pytest.fixture
def gated(shop, work):
    """A release whose gate runs on w1."""
    release = shop.release(state=ReleaseState.FIRST, first="w1", gate="check")
    work.report(release)
    assert work.followed == {"w1"}
    return release


def test_a_driver_that_is_behind_gets_no_report(shop, work):
    old = shop.release(state=ReleaseState.CHECKING)
    work.step(old, state=ReleaseState.FIRST, first="w1")
    with pytest.raises(Conflict, match="Release 1 has advanced"):
        work.report(old)


def test_code_is_not_checked_again_once_its_trial_has_begun(work, gated):
    work.checker.check.assert_not_called()


def test_code_that_does_not_load_is_checked_again_when_its_files_change(shop, work):
    source = shop.known.source(WorkerSpec(celery_app="shop"))
    work.checker.check.return_value = CodeCheck(has_ended=True, error="KeyError"), source
    work.known.has_failed.return_value = True
    release = shop.release(state=ReleaseState.CHECKING)
    work.report(release)
    shop.clock.advance(RETRY_S_MAX)
    work.report(release)
    assert work.checker.check.call_count == 1
    work.known.has_failed.return_value = False
    work.report(release)
    assert work.checker.check.call_count == 2


def test_the_gate_of_a_forgotten_release_is_not_followed(work, gated):
    work.checks.forget("shop")
    work.progress("w1")
    assert work.followed == set()


def test_a_gate_is_followed_only_until_the_release_has_gone_on(work, gated):
    work.progress("w1")
    assert work.followed == {"w1"}
    work.step(gated, state=ReleaseState.RUNNING)
    work.progress("w1")
    assert work.followed == set()


def test_the_gate_of_a_former_first_worker_does_not_repeat_that_of_the_next(shop, work, gated):
    shop.put("w2")
    shop.supervisor.runs("w2")
    release = work.step(gated, first="w2")
    work.report(release)
    work.progress("w1")
    assert work.report(release).gate == GateRun()
    assert work.gates == ["w1", "w2"]
