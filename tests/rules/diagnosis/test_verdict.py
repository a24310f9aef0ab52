"""One diagnosis: the findings of the cluster, the alerts that findings raise, and remedies."""

import pytest

from cyme.models.alerts import Alert
from cyme.models.branches import BranchInfo, BranchState
from cyme.models.catalogue import NamedAlert
from cyme.models.status import WITHOUT_BROKER, InstanceState
from cyme.values import replace
from cyme.watching.diagnosis.rules.cluster import ClusterFacts, with_cluster
from cyme.watching.diagnosis.rules.findings import (
    Cause,
    Diagnosis,
    Finding,
    alert_of,
    alert_reason,
    by_alert,
    together,
)
from cyme.watching.diagnosis.rules.inputs import WorkerFacts
from cyme.watching.diagnosis.rules.remedies import Remedy, RemedyAction
from tests.rules.diagnosis.builders import supervised
from tests.rules.diagnosis.from_alerts import findings_behind


def verdict(*of_brokers, alerts=(), **facts):
    facts["observed"] = tuple(findings_behind(alerts))
    return with_cluster(Diagnosis(findings=of_brokers), ClusterFacts(now=100.0, **facts))


def causes(found):
    return [each.cause for each in found.findings]


def instance(state, name="w1", state_s=1.0, is_enabled=True, **facts):
    return WorkerFacts(
        is_enabled=is_enabled,
        model=supervised(name),
        state=InstanceState(state),
        state_s=state_s,
        **facts,
    )


def alert(kind, subject="w1", **more):
    return Alert(id="a", kind=kind, subject=subject, app="shop", reason="so", since=40.0, **more)


@pytest.mark.parametrize(
    ("facts", "is_well"),
    [
        (instance("stopped", is_enabled=False), True),
        (instance("stopped"), False),
        (instance("stopping"), True),
        (instance("starting"), True),
        (instance("starting", failures=1), False),
        (instance("pending", state_s=61.0), False),
        (instance("backoff"), False),
        (instance("unknown", reason=f"{WITHOUT_BROKER}: refused"), True),
        (instance("unknown", reason=f"{WITHOUT_BROKER}: refused", state_s=61.0), False),
        (instance("unknown"), False),
    ],
)
def test_an_instance_that_should_run_and_does_not_is_a_finding(facts, is_well):
    assert verdict(instances=(facts,)).stuck is not is_well


def test_instances_that_are_down_alike_are_one_finding_and_none_is_named_twice():
    down = tuple(instance("backoff", f"w{number}") for number in (1, 2, 3))
    of_queue = Finding(cause=Cause.INSTANCE_NOT_RUNNING, reason="r", instances=("w1",))
    found = verdict(of_queue, instances=down, alerts=(alert(NamedAlert.INSTANCE_DISABLED, "w3"),))
    assert [each.instances for each in found.findings] == [("w1",), ("w2", "w3")]


def test_a_failed_branch_is_certain_and_a_silent_one_is_not():
    branches = tuple(BranchInfo(id=state.value, state=state) for state in BranchState)
    found = verdict(branches=branches, fenced="alive").findings
    assert [(each.command, each.is_certain) for each in found] == [
        ("cyme describe branch failed", True),
        ("cyme describe branch suspect", False),
        ("cyme describe branch alive", True),
    ]


def test_a_gone_branch_is_a_finding_only_at_first_or_with_instances():
    def findings(after_s, **owners):
        gone = BranchInfo(id="b2", state=BranchState.FAILED, is_gone=True, since=100.0)
        facts = ClusterFacts(now=100.0 + after_s, branches=(gone,), owners=owners)
        return len(with_cluster(Diagnosis(), facts).findings)

    assert (findings(10), findings(60, w1="b2"), findings(60, w1="b1")) == (1, 1, 0)


def test_a_branch_that_does_not_answer_leaves_the_diagnosis_incomplete():
    found = verdict(silent=("b2",))
    assert (found.stuck, found.is_whole) == (False, False)
    assert "b2" in found.unknown[0]


@pytest.mark.parametrize(
    ("kind", "command"),
    [
        (NamedAlert.BROKER_LOST, ""),
        (Cause.DATABASE_LOST, "cyme describe branch w1"),
        (Cause.APP_NOT_LOADING, "cyme describe app w1"),
        (Cause.RELEASE_FAILED, "cyme describe app w1"),
        (NamedAlert.INSTANCE_DISABLED, "cyme logs w1"),
        (Cause.QUEUE_DEEP, "cyme describe queue w1 -a shop"),
        (Cause.SCHEDULE_LATE, "cyme describe schedule w1 -a shop"),
        (Cause.BEAT_DOUBLED, "cyme describe instance w1"),
        (Cause.MEMORY_GROWING, "cyme restart w1"),
    ],
)
def test_the_finding_behind_an_alert_has_a_command(kind, command):
    (found,) = verdict(alerts=(alert(kind),)).findings
    assert found.command == command
    assert "w1" in found.reason


def test_a_reason_that_is_a_question_gets_no_full_stop():
    asking = replace(alert(Cause.RELEASE_FAILED), reason="did you mean add?")
    (found,) = verdict(alerts=(asking,)).findings
    assert found.reason.endswith("add?")


@pytest.mark.parametrize(
    ("subject", "command"),
    [("nightly", "cyme describe schedule nightly -a shop"), ("shop", "cyme describe app shop")],
)
def test_unsent_schedules_are_those_of_a_name_or_all_of_an_app(subject, command):
    (found,) = verdict(alerts=(alert(Cause.SCHEDULE_NOT_SENT, subject),)).findings
    assert (found.cause, found.command) == (Cause.SCHEDULE_NOT_SENT, command)
    assert ("'cyme run nightly -a shop'" in found.advice) == (subject == "nightly")


def test_an_alert_that_a_finding_raised_does_not_outlast_the_finding():
    assert not verdict(alerts=(alert(NamedAlert.QUEUE_STUCK),)).stuck


def test_a_lost_broker_is_named_once():
    away = Finding(cause=Cause.BROKER_AWAY, broker="mq", reason="r")
    assert verdict(away, alerts=(alert(NamedAlert.BROKER_LOST, "mq"),)).findings == (away,)


def test_an_effect_comes_after_a_cause_that_was_only_concluded():
    nobody = Finding(cause=Cause.NO_CONSUMER, reason="r", is_certain=False)
    found = verdict(nobody, alerts=(alert(Cause.SCHEDULE_LATE),))
    assert causes(found) == [Cause.NO_CONSUMER, Cause.SCHEDULE_LATE]


def test_findings_raise_one_alert_for_each_kind_and_subject():
    about = {"app": "shop", "queue": "orders"}
    found = by_alert(
        [
            Finding(cause=Cause.INSTANCE_NOT_RUNNING, reason="Down.", **about),
            Finding(cause=Cause.TASK_HANGS, reason="Hangs.", name="mail", **about),
            Finding(cause=Cause.SLOTS_BUSY, reason="Busy.", **about),
            Finding(cause=Cause.ADDITION_MISSING, reason="Wakes nobody.", **about),
            Finding(cause=Cause.TASKS_FAILING, reason="Fails.", name="mail", **about),
        ]
    )
    assert [(key.kind, key.subject, alert_reason(it[0])) for key, it in found.items()] == [
        (NamedAlert.QUEUE_UNCONSUMED, "orders", "Down"),
        (NamedAlert.QUEUE_STUCK, "orders", "Hangs"),
        (Cause.TASKS_FAILING, "mail", "Fails"),
    ]


@pytest.mark.parametrize("action", RemedyAction)
def test_each_action_has_a_command(action):
    assert Remedy(action, instances=("w1",), task="t1", size=2).command.startswith("cyme ")


def test_a_name_that_a_sender_chose_is_quoted_for_the_shell():
    command = Remedy(RemedyAction.FAILED_TASKS, name="a; b").command
    assert command == "cyme get tasks --state FAILURE --name 'a; b'"


@pytest.mark.parametrize("cause", [Cause.BROKER_FULL, Cause.BROKER_AWAY])
@pytest.mark.parametrize("state", ["pending", "unknown"])
def test_what_only_waits_for_an_unusable_broker_is_no_second_finding(cause, state):
    outage = Finding(cause=cause, broker="mq", reason="r")

    def with_broker(url, finding=outage):
        return verdict(
            finding,
            instances=(instance(state, state_s=90.0), instance("disabled", "w2")),
            alerts=(alert(Cause.SCHEDULE_NOT_SENT), alert(Cause.SCHEDULE_LATE)),
            brokers={"shop": url},
            instance_brokers={"w1": url, "w2": url},
        ).findings

    assert [each.instances for each in with_broker("mq")] == [(), ("w2",)]
    assert len(with_broker("other")) == len(with_broker("mq", replace(outage, queue="q"))) == 5


def test_a_cause_that_0_7_sends_as_another_is_restored():
    sent = Finding(cause=Cause.TASK_NOT_REGISTERED, newer_cause="message-refused", reason="r")
    assert sent == Finding(cause=Cause.MESSAGE_REFUSED, reason="r")


def test_the_cause_of_a_later_version_comes_last_and_raises_no_alert():
    later = Finding(cause=Cause.read("not-invented-yet"), reason="r")
    known = Finding(cause=Cause.MESSAGE_REFUSED, reason="r")
    whole = together([Diagnosis(findings=(later, known))])
    assert causes(whole) == ["message-refused", "not-invented-yet"]
    assert alert_of(later) is None
