"""Waiting, until it is so or never will be."""

import json
import time
from itertools import count
from unittest.mock import Mock

import pytest

from cyme.cli import actions
from cyme.cli.commands.wait import SEEN_S
from cyme.cli.exits import Exit
from cyme.cli.waiting import is_running
from cyme.client import Instances
from cyme.client.errors import ConnectionFailed
from cyme.client.replies.workers import InstanceInfo, OkInfo
from cyme.client.tasks import Task
from cyme.errors import Conflict
from cyme.models.application import Application, Declaration
from cyme.models.releases import Verdict
from cyme.models.status import ChangeState
from cyme.models.tasks import TaskOutcome, TaskState
from cyme.values import replace
from cyme.watching.releases.rules.verdicts import GroupVerdict, Judgement
from tests.cli.conftest import put_in_state
from tests.doubles import double, recorder


@pytest.fixture(autouse=True)
def shop(cli, url):
    cli("create app shop")
    cli("create queue orders -a shop")
    cli("create instance w1 -a shop")


@pytest.fixture
def on_restart(branch, monkeypatch):
    """What happens, by the names of instances, when their restart is asked for."""
    actions = {}
    restart = branch.supervisor.restart

    def restarted(name):
        restart(name)
        actions.get(name, lambda: None)()

    monkeypatch.setattr(branch.supervisor, "restart", restarted)
    return actions


def test_waits_until_an_instance_runs(cli, branch, in_next_pause):
    in_next_pause(lambda: branch.supervisor.runs("w1"))
    ran = cli("wait instance w1")
    assert ran.err.splitlines() == [
        "w1: pending: the supervisor has not checked it yet", "w1: running: it answers",
    ]  # fmt: skip
    assert cli("wait app shop --wait-timeout inf").code == 0
    ran = cli("create instance w1 -a shop --exist-ok --wait -o json")
    assert json.loads(ran.out)["state"] == "running"


def test_an_app_runs_when_all_its_workers_have_taken_up_a_change(cli, branch, in_next_pause):
    changed = "its settings changed; it restarts when w2 runs anew, one after the other"
    put_in_state(branch, "w1", "running", changed, change=ChangeState.QUEUED)
    in_next_pause(lambda: branch.supervisor.runs("w1"))
    assert cli("wait app shop").err.splitlines()[-1] == "w1: running: it answers"


def test_a_change_that_no_worker_can_take_up_is_not_waited_for(cli, branch, on_restart):
    why = "it answers; what it was changed to cannot be taken up: No module named 'stripe'"
    branch.supervisor.runs("w1", 1)
    blocked = {"pids": (1,), "change": ChangeState.BLOCKED}
    on_restart["w1"] = lambda: put_in_state(branch, "w1", "running", why, **blocked)
    cli("create instance w2 -a shop")
    for command in ("restart w1 w2 --at-a-time 1", "wait app shop"):
        assert f"w1 keeps running unchanged: {why}" in cli(command, code=Exit.FAILED).err


def test_a_change_of_an_app_is_given_time_to_be_seen(cli, branch, monkeypatch):
    branch.supervisor.runs("w1")
    slept = []
    # Celery's greenlets of earlier tests would spin for ever on a replaced ``time.sleep``.
    monkeypatch.setattr("cyme.cli.commands.wait.time", Mock(time, wraps=time, sleep=slept.append))
    cli("wait app shop")
    cli("set app shop pool=threads")
    cli("wait app shop")
    assert [each for each in slept if each > 1] == [SEEN_S]


def test_gives_up_at_once_on_what_never_will_run(cli, branch):
    put_in_state(branch, "w1", "disabled", "it failed five times")
    ran = cli("wait instance w1", code=Exit.FAILED)
    assert "The instance w1 does not run: it failed five times. 'cyme logs w1' shows" in ran.err
    assert "no instance" in cli("wait instance nope", code=Exit.NOT_FOUND).err


def test_a_branch_may_be_restarted_meanwhile(cli, branch, monkeypatch):
    get = Instances.get
    away = ConnectionFailed("Nobody answers.")
    answers = [None, away, away]

    def asked(*words, **query):
        if answers and answers.pop(0):
            branch.supervisor.runs("w1")
            raise away
        return get(*words, **query)

    monkeypatch.setattr(Instances, "get", asked)
    ran = cli("wait instance w1")
    assert ran.err.splitlines()[1:] == [
        "Nobody answers. Trying again.",
        "w1: running: it answers",
    ]
    answers = [away]
    assert cli("wait instance w1", code=Exit.UNREACHABLE).err == "cyme: Nobody answers.\n"


def test_a_branch_that_reports_a_task_may_be_restarted_meanwhile(cli, branch, monkeypatch):
    wait = Task.wait
    asked = count(1)

    def away_once(task, timeout_s):
        if next(asked) == 2:
            branch.tasks.outcomes[task.uuid] = TaskOutcome(state=TaskState.SUCCESS, result="done")
            raise ConnectionFailed("Nobody answers.")
        return wait(task, 0.0)

    monkeypatch.setattr(Task, "wait", away_once)
    ran = cli("queue shop orders http://t/ --wait")
    assert ran.out == "done\n"
    assert "Nobody answers. Trying again." in ran.err


def test_reports_that_a_worker_ended_again_and_again(cli, branch, in_next_pause):
    put_in_state(branch, "w1", "starting", "started")
    in_next_pause(lambda: put_in_state(branch, "w1", "starting", "started", restarts=2))
    ran = cli("wait instance w1 --wait-timeout 1", code=Exit.TIMED_OUT)
    assert "After 1 s w1 is not running: w1 is starting (started)." in ran.err
    assert "It was restarted 2 times meanwhile; 'cyme describe instance w1' shows why." in ran.err


def test_waits_for_other_states(cli, branch, in_next_pause):
    put_in_state(branch, "w1", "stopped")
    cli("wait instance w1 --for stopped")
    in_next_pause(lambda: branch.client.simulate_delete("/instances/w1/"))
    cli("wait instance w1 --for deleted")


def test_a_restart_is_done_when_another_process_runs(cli, branch, on_restart):
    branch.supervisor.runs("w1", 1)
    on_restart["w1"] = lambda: branch.supervisor.runs("w1", 2)
    cli("restart w1 --wait")
    cli("restart w1 --wait --wait-timeout 0", code=Exit.TIMED_OUT)
    put_in_state(branch, "w1", "stopped")
    cli("stop w1 --wait")
    cli("start w1 --wait --wait-timeout 0", code=Exit.TIMED_OUT)
    cli("delete instance w1 --wait")


def test_a_restart_is_done_when_the_earlier_tasks_are(cli, branch, on_restart):
    branch.supervisor.runs("w1", 1, 3)
    on_restart["w1"] = lambda: branch.supervisor.runs("w1", 2, 1)
    late = cli("restart w1 --wait --wait-timeout 0", code=Exit.TIMED_OUT)
    assert "not restarted with its earlier tasks done" in late.err
    on_restart["w1"] = lambda: branch.supervisor.runs("w1", 4)
    cli("restart w1 --wait")


def test_a_queued_url_is_a_task_whose_answer_can_be_waited_for(cli, branch):
    options = """-d '{"a": 1}' --expires 10m --countdown 1m --priority 3"""
    task = cli(f"queue shop orders 'http://t/x?a=1&b=%20' {options}").out.strip()
    sent = repr(branch.tasks.sent[-1])
    for part in ("http://t/x?a=1&b=%20", "application/json", "'POST'", "expires_s=600.0",
                 "countdown_s=60.0", "priority=3"):  # fmt: skip
        assert part in sent
    answer = {"status_code": 201, "url": "http://t/", "headers": {}, "content": "made\x1b[2J"}
    branch.tasks.outcomes[task] = TaskOutcome(state=TaskState.SUCCESS, result=answer)
    ran = cli("wait", "task", task, "-a", "shop")
    assert (ran.out, ran.err) == ("made\\x1b[2J\n", "201 http://t/\n")
    printed = json.loads(cli("wait", "task", task, "-a", "shop", "-o", "json").out)
    assert printed["state"] == "SUCCESS"
    branch.tasks.outcomes[task] = TaskOutcome(
        state=TaskState.FAILURE, result={"exc_type": "E"}, traceback="Traceback ..."
    )
    assert "ended with FAILURE" in cli("wait", "task", task, "-a", "shop", code=1).err
    printed = json.loads(cli("queue shop orders http://t/ -o json").out)
    assert (printed["method"], printed["queue"]) == ("GET", "orders")


def test_a_task_that_is_not_done_is_reported_with_how_to_go_on(cli):
    ran = cli("queue shop orders http://t/ --wait --wait-timeout 0.2", code=Exit.TIMED_OUT)
    assert "is not done after 0.2 s; it is PENDING. 'cyme wait task" in ran.err


def test_without_results_and_events_a_task_may_have_run(cli, branch):
    task = cli("queue shop orders http://t/").out.strip()
    branch.tasks.outcomes[task] = TaskOutcome(state=TaskState.PENDING, note="it uses rpc://")
    ran = cli(f"wait task {task} -a shop --wait-timeout 0.2", code=Exit.TIMED_OUT)
    assert f"cannot tell whether the task {task} has run: it uses rpc://" in ran.err


def test_pauses_a_queue_until_it_is_resumed(cli, branch):
    assert "'cyme resume orders -a shop'" in cli("pause orders -a shop").err
    assert branch.service.find.app("shop").paused_queues == ("orders",)
    cli("resume shop orders")
    assert branch.service.find.app("shop").paused_queues == ()


def test_a_queue_of_the_application_may_have_a_slash_in_its_name(cli, branch):
    odd = Declaration(name="a/b", exchange="e", exchange_type="direct", routing_key="k")
    branch.find_application.answer_with(lambda *_: Application(queues=(odd,)))
    branch.queue_monitor.depths["a/b"] = 3
    for command in ("get queue", "describe queue", "pause", "resume", "purge --yes", "wait queue"):
        cli(f"{command} a/b -a shop")
    printed = cli("set queue a/b -a shop routing_key=x", code=Exit.CONFLICT).err
    assert "Only its application declares the queue a/b." in printed
    cli("create consumer w1 a/b")
    assert cli("get consumers w1 -o name").out == "consumer/a/b\n"


def test_purges_after_showing_how_many(cli, branch):
    branch.queue_monitor.depths["orders"] = 3
    ran = cli("purge orders -a shop", code=Exit.REFUSED)
    assert "Delete 3 messages of the queue orders of the app shop?" in ran.err
    ran = cli("purge queue/orders -a shop --yes")
    assert ran.err == "Deleted 3 messages.\n"
    branch.queue_monitor.depths["orders"] = 0
    assert "is empty" in cli("purge orders -a shop").err
    cli("wait queue orders -a shop")
    branch.queue_monitor.depths["orders"] = 2
    ran = cli("wait queue orders -a shop --wait-timeout 0.2", code=7)
    assert "still has 2 messages" in ran.err


def test_several_restart_in_turn_until_one_does_not_come_back(cli, branch, on_restart):
    cli("create instance w2 w3 w4 -a shop")
    cli("stop w4")
    for name in ("w1", "w2", "w3"):
        branch.supervisor.runs(name, 1)
    put_in_state(branch, "w4", "stopped")
    restarted = branch.supervisor.restarted
    ran = cli("restart --all", code=Exit.REFUSED)
    assert "Restart 3 instances, 1 at a time?" in ran.err

    on_restart["w1"] = lambda: branch.supervisor.runs("w1", 2)
    on_restart["w2"] = lambda: put_in_state(branch, "w2", "backoff", "it ended with code 1")
    ran = cli("restart --all --yes", code=Exit.PARTLY)
    assert restarted == ["w1", "w2"], "w3 is left alone, and so is what was stopped"
    assert "Left stopped: w4." in ran.err
    assert "The instance w2 did not come back: it ended with code 1. 'cyme logs w2'" in ran.err
    assert ran.err.splitlines()[-3:] == [
        "restarted: w1", "restart requested, but not running yet: w2", "not restarted: w3",
    ]  # fmt: skip

    ran = cli("restart w3 w1 --wait-timeout 0", code=Exit.TIMED_OUT)
    assert restarted[2:] == ["w3"]
    assert "restarted: none" in ran.err
    cli("restart w1 w3 --at-a-time all")
    assert restarted[3:] == ["w1", "w3"]
    cli("restart w1 --at-a-time 0", code=Exit.USAGE)


def test_whoever_is_refused_a_restart_is_not_reported_to_be_restarting(cli, branch, monkeypatch):
    cli("create instance w2 -a shop")

    def refuse(name):
        raise Conflict("No module named 'stripe'")

    monkeypatch.setattr(branch.supervisor, "restart", refuse)
    ran = cli("restart w1 w2 --at-a-time 1", code=Exit.CONFLICT)
    assert "stripe" in ran.err
    assert ran.err.splitlines()[-3:-1] == ["restarted: none", "not restarted: w1, w2"]


@pytest.mark.parametrize("verb", ["stop", "restart"])
@pytest.mark.parametrize(
    ("option", "expected"),
    [
        ("", "finishes 1 task, which has run for 2 s; 'cyme {}' with --stop-timeout 0 drops it."),
        ("--stop-timeout 0", "drops 1 task, which has run for 2 s."),
        ("--stop-timeout 30", "has 30 s to finish 1 task, which has run for 2 s."),
    ],
)
def test_the_end_of_a_worker_reports_what_happens_to_its_tasks(
    cli, monkeypatch, verb, option, expected
):
    answer = OkInfo({"tasks": {"running": 1, "longest_s": 2.0}})
    monkeypatch.setattr(Instances, verb, lambda *_, **__: answer)
    assert f"Its worker {expected.format(verb)}" in cli(f"{verb} w1 {option}").err


def test_who_was_asked_twice_is_named_once(cli, monkeypatch):
    cli("create instance w2 -a shop")
    restart, tries = actions.restart, count()

    def restart_over_a_break(*arguments):
        if not next(tries):
            raise ConnectionFailed("It broke.", was_sent=True)
        restart(*arguments)

    monkeypatch.setattr(actions, "restart", restart_over_a_break)
    ran = cli("restart w1 w2 --at-a-time 1 --wait-timeout 0", code=Exit.TIMED_OUT)
    assert "restart requested, but not running yet: w1\n" in ran.err


def test_one_that_had_failed_before_its_turn_has_its_time(cli, branch, on_restart, in_next_pause):
    cli("create instance w2 -a shop")
    put_in_state(branch, "w1", "backoff", "before")
    branch.supervisor.runs("w2", 1)
    on_restart["w1"] = lambda: in_next_pause(lambda: branch.supervisor.runs("w1", 2))
    on_restart["w2"] = lambda: branch.supervisor.runs("w2", 2)
    assert "2 instances were restarted." in cli("restart w1 w2 --at-a-time 1").err


@pytest.mark.parametrize(
    ("row", "runs"),
    [
        ({"reason": "any words", "change": "delayed"}, False),
        ({"reason": "any words", "change": "a later state"}, False),
        ({"reason": "w2 runs anew, one after the other", "change": "none"}, True),
    ],
)
def test_a_pending_change_is_read_from_its_field_and_not_from_the_reason(row, runs):
    assert is_running("w1", InstanceInfo({"state": "running", **row})) is runs


@pytest.mark.parametrize("words", ["w1 --wait", "w1 w2"])
def test_a_restart_does_not_report_the_old_worker_as_running(cli, branch, words):
    cli("create instance w2 -a shop")
    branch.supervisor.runs("w1", 1)
    ran = cli(f"restart {words} --wait-timeout 0", code=Exit.TIMED_OUT)
    assert "w1: running" not in ran.err


def judgement(verdict, *, has_workers=True):
    """Return a verdict that the group mail shares, beside a good group."""
    mail = GroupVerdict("mail", Verdict(verdict), f"mail is {verdict}", has_workers)
    others = [GroupVerdict("celery", Verdict.GOOD, "it ran", True)] if has_workers else []
    return Judgement(mail.verdict, mail.reason, groups=(*others, mail))


def test_the_wait_for_a_release_shows_the_progress_of_each_group(cli, branch, monkeypatch):
    answers = [judgement("absent"), judgement("pending"), judgement("pending"), judgement("good")]
    monkeypatch.setattr(
        branch.service.verdicts,
        "wait",
        wait := recorder(branch.service.verdicts.wait, side_effect=answers),
    )
    monkeypatch.setattr("cyme.cli.releases.EXPLAIN_AFTER_S", 0.0)
    lines = cli("wait release v2 -a shop --group mail").err.splitlines()
    assert lines[0] == "group celery: good: it ran"
    assert lines[3] == "group mail: pending: mail is pending"
    assert lines[4].startswith("still pending after")
    assert lines[-1] == "Release v2 of the group mail is good: mail is good."
    assert wait.call_args.kwargs["group"] == "mail"


@pytest.mark.parametrize(
    ("answer", "code", "allowed_code"),
    [
        (judgement("unknown"), Exit.PARTLY, Exit.OK),
        (judgement("absent", has_workers=False), Exit.NOT_FOUND, Exit.OK),
        (judgement("absent"), Exit.NOT_FOUND, Exit.NOT_FOUND),
        (judgement("failed"), Exit.FAILED, Exit.FAILED),
        (replace(judgement("unknown"), is_suspect=True), Exit.PARTLY, Exit.PARTLY),
        (
            replace(judgement("absent", has_workers=False), is_suspect=True),
            Exit.NOT_FOUND,
            Exit.NOT_FOUND,
        ),
    ],
)
def test_an_option_accepts_a_release_that_cannot_be_judged(
    cli, branch, monkeypatch, *, answer, code, allowed_code
):
    monkeypatch.setattr(branch.service.verdicts, "wait", lambda *_, **__: answer)
    cli("wait release v2 -a shop --wait-timeout 0", code=code)
    cli("wait release v2 -a shop --wait-timeout 0 --allow-unknown", code=allowed_code)


@pytest.mark.parametrize(
    ("flag", "verdict_s", "code"),
    [
        ("--allow-unknown", 80, Exit.OK),
        ("--allow-unknown", 130, Exit.TIMED_OUT),
        ("", 80, Exit.TIMED_OUT),
    ],
)
def test_a_group_that_wakes_just_before_the_timeout_gets_its_trial(
    cli, branch, monkeypatch, *, flag, verdict_s, code
):
    now = 0.0

    def wait(*_, **__):
        nonlocal now
        now += 10
        if now < 55:
            return judgement("absent", has_workers=False)
        return judgement("pending" if now < verdict_s else "good")

    clock = double(time, monotonic=lambda: now, sleep=lambda _seconds: None)
    monkeypatch.setattr("cyme.cli.releases.time", clock)
    monkeypatch.setattr("cyme.cli.waiting.time", clock)
    monkeypatch.setattr(branch.service.verdicts, "wait", wait)
    cli(f"wait release v2 -a shop --wait-timeout 55 {flag}", code=code)


def test_the_options_of_a_release_are_refused_elsewhere(cli):
    assert "--group is only for a release" in cli("wait app shop --group mail", code=2).err
