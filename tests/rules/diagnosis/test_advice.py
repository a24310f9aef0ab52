"""A finding advises a complete command that mends its cause, where Cyme has one."""

import pytest

from cyme.models.task_events import EXPIRED
from cyme.values import replace
from cyme.watching.diagnosis.rules.diagnose import diagnose
from cyme.watching.diagnosis.rules.findings import Cause, Finding
from cyme.watching.diagnosis.rules.inputs import FreshFailures, QueueProgress
from cyme.watching.diagnosis.rules.remedies import Remedy, RemedyAction, ToolLine
from cyme.watching.diagnosis.rules.watched_advice import for_watched
from cyme.worker_protocol.additions import ADDITIONS
from tests.rules.diagnosis.builders import active, facts, unrun, watched, worker
from tests.rules.diagnosis.test_deviations import Broker
from tests.system.incidents import INCIDENTS

ONLY_SHOWING = (
    "describe-",
    "stack",
    "logs",
    "failed-tasks",
    "lost-tasks",
    "unknown-tasks",
    "test-alerts",
)
NO_FILES = "OSError(24, 'Too many open files')"
WATCHED = frozenset({"shop"})


def failing(exception, kinds=("failed",)):
    broker = Broker().run("." * 200)
    for _ in range(20):
        uuid = broker.add_event("started", after_s=4.0)
        for kind in kinds:
            broker.add_event(kind, uuid, exception=exception if kind == "failed" else "")
    return broker


def waiting(*names):
    return {"orders": QueueProgress(next_names=frozenset(names) or None)}


def test_each_action_that_cures_has_an_incident_in_which_a_test_runs_it():
    assert {each for each in RemedyAction if not each.startswith(ONLY_SHOWING)} == set(INCIDENTS)


@pytest.mark.parametrize(
    ("kinds", "exception"),
    [
        (("failed", "rejected"), "Reject('sealed', False)"),
        (("rejected", "failed"), "KeyError()"),
        (("rejected", "started", "rejected"), "Reject()"),
    ],
)
def test_a_rejected_task_counts_once(kinds, exception):
    broker = failing(exception, kinds)
    [found] = broker.findings()
    assert found.evidence[0].text.startswith("20 of 20 tasks raised that")
    record = broker.errors.of("shop", "mail")
    assert [each.exception for each in record.kinds.values()] == [exception]
    counts = [each.of(record.kinds) for each in record.periods]
    assert (sum(it.failed for it in counts), sum(it.onsets for it in counts)) == (20, 1)


def test_no_retry_is_advised_for_rejected_tasks():
    broker = failing("Reject()", ("failed", "rejected"))
    for found in (*broker.findings(), *broker.findings(watched_apps=WATCHED)):
        assert "cyme retry" not in found.advice


def test_a_failure_replaces_only_the_rejection_of_its_own_task():
    broker = Broker()
    for kind, uuid in (("rejected", "a"), ("rejected", "b"), ("succeeded", "c"), ("failed", "a")):
        broker.add_event(kind, uuid)
    [period] = broker.errors.of("shop", "mail").periods
    assert [each.failed for each in period.errors.values()] == [1, 1]


@pytest.mark.parametrize("exception", [NO_FILES, repr(RuntimeError("can't start new thread"))])
def test_the_fault_of_a_process_names_its_worker_until_that_restarts(exception):
    broker = failing(exception)
    broker.now += 10
    [found] = broker.findings(workers=[worker(), worker("w2")])
    assert found.reason.startswith("mail fails on w1 until a restart")
    assert found.command == "cyme restart w1"
    assert not broker.findings(workers=[replace(worker(), state_s=5.0)])


def test_the_platform_restarts_a_watched_worker():
    [found] = failing(NO_FILES).findings(workers=[watched(worker())], watched_apps=WATCHED)
    assert found.remedy is None
    assert found.advice.startswith("Restart w1 on your platform")


@pytest.mark.parametrize(
    ("calm_s", "additions", "command"),
    [
        (30, ["failed-tasks"], "cyme retry -a shop --name mail --since 10m --yes"),
        (0, ["failed-tasks"], "cyme get tasks --state FAILURE --name mail"),
        (30, [], "cyme get tasks --state FAILURE --name mail"),
    ],
)
def test_kept_tasks_are_retried_once_their_error_has_stopped(calm_s, additions, command):
    broker = Broker().run("F" * 200).run("." * 10)
    broker.now += calm_s
    [found] = broker.findings(
        workers=[watched(worker(), additions)],
        watched_apps=WATCHED,
        failures={"mail": FreshFailures(200, 10)},
    )
    assert found.command == command


@pytest.mark.parametrize(
    ("names", "command"),
    [(["mail"], "cyme control w1 add_consumer queue=orders"), (["mail", "other"], ""), ([], "")],
)
def test_a_watched_worker_gets_a_queue_only_if_it_knows_the_tasks(names, command):
    other = watched(worker(queues=("bulk",)))
    [found] = diagnose(facts(other, watched_apps=WATCHED, progress=waiting(*names))).findings
    assert found.command == command


@pytest.mark.parametrize(
    ("names", "command"),
    [(["post"], "cyme create queue orders -a blog && cyme create consumer w2 orders"), ([], "")],
)
def test_the_waiting_tasks_choose_among_apps(names, command):
    blog = worker("w2", app="blog", queues=("posts",), has={"registered": ("post",)})
    known = facts(worker(queues=("bulk",)), blog, progress=waiting(*names))
    [found] = diagnose(replace(known, queues=(replace(known.queues[0], app=""),))).findings
    assert found.command == command


def test_tasks_that_expire_behind_busy_slots_need_a_worker():
    [found] = diagnose(facts(worker("w1", active(1.0)), not_run=(unrun(EXPIRED),))).findings
    assert found.command == "cyme scale shop 4 --like w1"


RETRY = "'cyme retry -a shop --name mail --since 1970-01-12T13:"


@pytest.mark.parametrize(("additions", "has_line"), [((), False), (["failed-tasks"], True)])
def test_only_workers_that_keep_failed_tasks_get_the_line_of_a_retry(additions, has_line):
    own = watched(worker(), additions)
    [found] = failing("KeyError()").findings(workers=[own], watched_apps=WATCHED)
    [unknown] = diagnose(
        facts(own, depth=0, watched_apps=WATCHED, not_run=(unrun("NotRegistered('x')", "x"),))
    ).findings
    assert (RETRY in found.advice, "'cyme retry -a" in unknown.advice) == (has_line, has_line)
    assert ("cyme_worker.attach" in found.advice) != has_line


def test_a_rollback_leaves_the_line_that_runs_its_failed_tasks_again():
    broker = Broker().run("." * 50)
    broker.release = 1
    broker.run("F" * 9, after_s=9.0)
    how = {"of_names": {"withdrawn": frozenset({1})}}
    [note] = broker.diagnosis(failures={"mail": FreshFailures(9, 0)}, **how).notes
    assert note.startswith(f"a rollback has left 9 failed tasks of mail ({RETRY}")
    assert not broker.diagnosis(**how).notes
    how["of_names"]["is_gate"] = True
    assert not broker.diagnosis(failures={"mail": FreshFailures(9, 0)}, **how).notes


@pytest.mark.parametrize(("announced", "is_advised"), [("shop", True), ("", False)])
def test_no_limit_is_advised_that_the_workers_would_ignore(announced, is_advised):
    own = watched(worker(), ADDITIONS)
    own = replace(own, model=replace(own.model, announced_app=announced))
    limit = Remedy(RemedyAction.LIMIT_AT_ONCE, "shop", name="mail", size=1)
    flood = Finding(cause=Cause.TASK_FLOODS, app="shop", reason="It floods.", remedy=limit)
    found = for_watched(facts(own, watched_apps=WATCHED), flood)
    assert (found.command == limit.command, "CYME_APP" in found.advice) == (
        is_advised,
        not is_advised,
    )


def test_a_tool_that_lacks_its_address_gets_no_line():
    assert not ToolLine.REDIS_MEMORY.at()
    asking = ("-h", "mq", "--askpass")
    assert ToolLine.REDIS_MEMORY.at(asking) == "redis-cli -h mq --askpass info memory"
    assert "--askpass" not in ToolLine.EXPIRE_RESULTS.at(asking, database=0, seconds=1)


def test_an_unknown_app_leaves_no_placeholder():
    assert Remedy(RemedyAction.DESCRIBE_APP).command == "cyme get apps"
