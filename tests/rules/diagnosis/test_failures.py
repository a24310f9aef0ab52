"""The findings about tasks that have turned to failing."""

import pytest

from cyme.watching.accounts.samples import Sides
from cyme.watching.alerts.rules.firing import AlertBook, Unseen
from cyme.watching.diagnosis.rules.findings import Cause
from tests.rules.diagnosis.test_deviations import Broker


def healthy(**more):
    return Broker().run("." * 200, **more)


@pytest.mark.parametrize(
    ("pattern", "reason"),
    [
        ("F" * 12, "mail fails every time: KeyError()."),
        ("..F" * 20, "mail fails more often than usual: KeyError()."),
        ("F" * 20 + "." * 7, ""),
    ],
)
def test_a_name_is_compared_with_its_own_earlier_tasks(pattern, reason):
    assert healthy().run(pattern, after_s=3.0).reason() == reason


def test_a_burst_of_failures_raises_an_alert_if_no_success_follows():
    broker, book, story = healthy().run("F" * 5), AlertBook("cluster", "b1"), []
    for seconds in (0, 40, 300):
        broker.now += seconds
        findings = broker.findings()
        book.see(findings, lambda _: Unseen.OVER, now=broker.now, wall=broker.now)
        story.append((len(findings), len(book.firing())))
    assert story == [(0, 0), (1, 0), (1, 1)]
    broker.now += 300
    assert not broker.findings()


def test_the_finding_of_a_rare_task_stays_open_between_its_runs():
    broker = healthy().run("FFF", after_s=3600.0)
    broker.now += 3500.0
    assert "fails every time" in broker.reason()


@pytest.mark.parametrize(("exception", "is_found"), [("OSError()", True), ("None", False)])
def test_retries_without_a_success_are_a_finding_unless_the_task_only_waits(exception, is_found):
    broker = Broker().run(".")
    for _ in range(8):
        broker.add_event("retried", exception=exception, after_s=10.0)
    assert ("never succeeds: OSError()" in broker.reason()) is is_found


def test_a_later_finding_names_its_release_until_that_is_rolled_back():
    broker = healthy()
    broker.release = 7
    [found] = broker.run("FFF", after_s=60.0).findings(of_names={"deployed": Sides(release=7)})
    assert found.reason == "mail fails every time since release 7: KeyError()."
    assert found.command == "cyme rollback shop --release 7"
    assert not broker.findings(of_names={"withdrawn": {7}})


def test_a_worker_that_fails_with_several_names_is_one_finding():
    broker = healthy().run("." * 200, name="bill")
    for name in ("mail", "bill") * 20:
        broker.run(".", name=name, after_s=1.0).run("F", name=name, on="w2")
    [found] = broker.findings()
    assert "bill fails on w2" in found.evidence[-1].text


@pytest.mark.parametrize("others", ["F", ""], ids=["they fail too", "they are idle"])
def test_a_worker_is_not_blamed_unless_others_succeed_meanwhile(others):
    broker = healthy().run("." * 50, on="w2")
    for _ in range(30):
        broker.run("F", after_s=3.0).run(others, on="w2")
        assert Cause.WORKER_DIFFERS not in {each.cause for each in broker.findings()}


def test_one_failing_worker_is_found_among_many():
    broker = healthy().run("." * 2000)
    for _ in range(15):
        broker.run("." * 50).run("F", on="w2")
    assert broker.reason() == "mail fails on w2, and not on the other workers: KeyError()."


def test_a_new_error_of_a_release_is_a_note_from_its_second_time():
    broker, deployed = healthy(), {"deployed": Sides(release=7)}
    broker.release = 7
    assert not broker.run("....F", after_s=2.0).diagnosis(of_names=deployed).notes
    assert broker.run("....F", after_s=2.0).diagnosis(of_names=deployed).notes == (
        "mail raised KeyError() in 2 of 10 runs of release 7 (before: 0 of 200)",
    )


def test_a_broadcast_that_has_always_failed_on_one_worker_is_a_finding():
    broker = Broker()
    for number in range(5):
        assert broker.reason() == ""
        uuid = broker.add_event("received", is_broadcast=True)
        broker.add_event("received", uuid, on="w2", is_broadcast=True)
        broker.add_event("failed", uuid, on="w2", exception="KeyError()")
        broker.add_event("succeeded", uuid, runtime_s=0.1 + number)
    assert broker.reason() == "The broadcast mail fails on w2: KeyError()."
    broker.now += 3600
    assert broker.reason() == ""
