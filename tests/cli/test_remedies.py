"""The commands of each cause, also those in its advice, can be run as they are printed."""

import re
import shlex
import sys

import pytest

from cyme.cli.exits import Exit
from cyme.hosting.rotation.use_cases import unfinished
from cyme.models.branches import BranchInfo, BranchState
from cyme.models.inspection import HeldTask, WorkerAnswer
from cyme.models.limits import TaskLimit
from cyme.models.open_tasks import CancelOutcome, Holdings, OpenTask
from cyme.models.prepared_tasks import BeatEntry, BeatSchedule
from cyme.models.running_workers import Announcement, WorkerProfile
from cyme.models.stacks import StackFrame, Thread
from cyme.models.task_events import Follower, TaskEvent, TaskEventKind
from cyme.values import replace
from cyme.watching.accounts.samples import Sides
from cyme.watching.attempts.states import WhyUnknown
from cyme.watching.diagnosis.rules.cluster import ClusterFacts, refuses_tokens, with_cluster
from cyme.watching.diagnosis.rules.diagnose import diagnose
from cyme.watching.diagnosis.rules.findings import Cause, Diagnosis
from cyme.watching.diagnosis.rules.observations import WORDS, observed
from cyme.watching.diagnosis.rules.workflows import due_steps
from cyme.watching.ledger.outcomes import RETURN_S
from cyme.watching.ledger.reconciliation.worker import Shortfall
from cyme.worker_protocol.additions import ADDITIONS
from tests.alert_targets import alert_target
from tests.api.branch import ADMIN, BRANCH_ID
from tests.api.test_watched_workers import ANSWERS
from tests.controller.house import service_of
from tests.house.test_advice import RULES, texts_in
from tests.rules.diagnosis.builders import (
    HOUR_S,
    NOW,
    counted,
    facts,
    rising,
    scheduled,
    watched,
    worker,
)
from tests.rules.diagnosis.test_deviations import GROWS, Broker
from tests.rules.diagnosis.test_harm import CRASHED, dying, ended, with_cures
from tests.rules.diagnosis.test_lost_work import DONE, HELD, REVOKED, Shop, revokes
from tests.rules.diagnosis.test_open_workflows import IN_CHAIN, part
from tests.rules.diagnosis.test_progress import NAMED, behind
from tests.support import WALL_S

SHOP = frozenset({"shop"})
diagnose_broker = diagnose

#: The subject of an alert, by the first word of its kind.
SUBJECTS = {"app": "shop", "queue": "orders", "schedule": "nightly", "instance": "w1"}


def of_situations():
    lacking = worker(has={"missing_additions": {"cancel": "celery has no _x"}})
    limit = TaskLimit(task="mail", at_once=1)
    growing = counted(100, 200, 300, every_s=60.0, ended_at=NOW)
    situations = [
        *(known for known, _ in NAMED.values()),
        facts(lacking, depth=0),
        facts(worker(shortfall=Shortfall(since=NOW - 20, lost=30, cannot_copy=True)), depth=0),
        facts(worker(), depth=0, limits=(replace(rising(limit), refusal="It needs X."),)),
        behind(limit, worker()),
        facts(worker(deaths_s=(5.0, 30.0, 55.0)), depth=0),
        facts(worker(answers=False), depth=0, server="a", servers={"w1": "b"}),
        facts(worker(took_s=1.0), depth=300, progress=growing),
        facts(worker(), depth=0, due_steps=tuple(due_steps([part("a"), part("b")], NOW))),
    ]
    for known in situations:
        yield from diagnose(known).findings


def of_deviations():
    def usual(**more):
        return Broker().run("." * 50, **more)

    steady = {"in_rate": 1.0, "out_rate": 1.0, "per_minute": 60.0, "oldest_s": 90.0}
    stopped = Broker().run("...", after_s=60.0)
    stopped.now += 200.0
    one_fails, released = usual(), usual()
    released.release = 1
    for _ in range(15):
        one_fails.run(".", after_s=3.0).run("F", on="w2")
    yield from usual().run("F" * 9, after_s=9.0).findings()
    yield from one_fails.findings()
    yield from released.run("F" * 9, 9.0).findings(of_names={"deployed": Sides(release=1)})
    yield from usual().run("." * 8, after_s=3.0, run_s=3.0).findings(**GROWS)
    yield from usual(after_s=9.0).run("." * 200, after_s=0.3, name="export").findings(**GROWS)
    yield from usual(wait_s=0.5).run("." * 100, 1.0, wait_s=90.0).findings(depth=90, queue=steady)
    yield from stopped.findings(of_names={"beat_period_s": 60.0})
    yield from with_cures(Broker().run("." * 200, after_s=1.0), 60).findings(**GROWS)
    yield from dying(3, every_s=5.0).findings()
    bereft = usual()
    ended(bereft, "lost")
    yield from bereft.run("." * 5, after_s=RETURN_S).findings(workers=CRASHED)
    silent = usual()
    for _ in range(5):
        ended(silent, "unknown", exception=WhyUnknown.SILENT)
    yield from silent.findings()


def of_lost_work():
    revoked = revokes(on_arrival=True)
    yield from Shop().run(60, mail=DONE).run(60, mail=REVOKED).why(revoked=revoked).findings
    holding = worker("w1", scheduled(8 * HOUR_S))
    yield from Shop().run(60, mail=DONE).run(60, mail=HELD).why(holding).findings


def of_cluster():
    yield from (refuses_tokens(BRANCH_ID, "it was away"), unfinished(BRANCH_ID))
    for cause, words in WORDS.items():
        subject = "b1" if cause is Cause.BRANCH_FAILED else SUBJECTS.get(words.about, BRANCH_ID)
        yield observed(cause, subject, "so", "shop")
    failed = BranchInfo(id="b1", state=BranchState.FAILED)
    known = ClusterFacts(now=1.0, branches=(failed,), fenced=BRANCH_ID)
    yield from with_cluster(Diagnosis(), known).findings


def of_brokers():
    return [*of_situations(), *of_deviations(), *of_lost_work()]


def beside_a_watch(additions):
    """Return the findings of the same situations, if a platform runs the workers."""
    findings = []

    def of_a_watch(known):
        workers = tuple(watched(each, additions) for each in known.workers)
        # Only instances and attached workers let a limit be set.
        limits = known.limits if additions else ()
        findings.extend(
            diagnose_broker(
                replace(known, workers=workers, limits=limits, watched_apps=SHOP)
            ).findings
        )
        return diagnose_broker(known)

    with pytest.MonkeyPatch.context() as patch:
        for module in (__name__, Broker.__module__, Shop.__module__):
            patch.setattr(sys.modules[module], "diagnose", of_a_watch)
        of_brokers()
    return findings


def lines_of(findings):
    quoted = (line for each in findings for line in re.findall(r"'(cyme [^']*)'", each.advice))
    commands = (each.command for each in findings if each.command.startswith("cyme "))
    # The fixtures have no task with the high numbers of a long day.
    lines = (re.sub(r"\bt\d\d+", "t1", each) for each in (*commands, *quoted))
    return sorted({re.sub(r"\d{4}-\S+Z", "2020-01-01T00:00:00Z", it) for it in lines})


FINDINGS = [*of_brokers(), *of_cluster()]
COMMANDS = lines_of(FINDINGS)
WATCHED = [
    pytest.param(line, additions, id=f"{kind}: {line}")
    for kind, additions in (("plain", ()), ("attached", tuple(ADDITIONS)))
    for line in lines_of(beside_a_watch(additions))
]


@pytest.fixture
def shop(branch, url, monkeypatch, command):
    """What the findings name: an app with two running workers, their tasks, and a schedule."""
    monkeypatch.setenv("CYME_TOKEN", ADMIN["Authorization"].removeprefix("Bearer "))
    branch.members.change("b1", state=BranchState.FAILED)
    hourly = BeatEntry(name="hourly", task="sync", every_s=3600.0, message="{}")
    branch.tasks.beat = BeatSchedule(source="application", version="", entries=(hourly,))
    paths = (
        "?celery_app=shop" if "take-over" in command else "", "queues/orders/", "queues/a/",
        "limits/mail/?at_once=1&per=to",
        "schedules/nightly/?task=mail&every=60&queue=orders",
        *(f"instances/{name}/?queues=orders&branch={BRANCH_ID}" for name in ("w1", "w2")),
    )  # fmt: skip
    for path in paths:
        assert branch.client.simulate_put(f"/shop/{path}", headers=ADMIN).status_code < 300
    for name in ("w1", "w2"):
        branch.supervisor.runs(name, 7)
    uuids, node = ("a", "b", "t1", "t2"), f"w1@{BRANCH_ID}"
    running = tuple(HeldTask(uuid=each, name="mail", began_at=WALL_S, pid=7) for each in uuids)
    branch.inspections.answers[node] = WorkerAnswer(queues=("orders",), tasks=running)
    branch.surveys.held[node] = Holdings(
        tasks=tuple(OpenTask(it, "mail", "orders") for it in uuids)
    )
    branch.surveys.cancel_outcomes[node] = CancelOutcome(terminated=frozenset(uuids))
    events = (TaskEvent(TaskEventKind.STARTED, each, node, WALL_S, name="mail") for each in uuids)
    failed = TaskEvent(
        TaskEventKind.FAILED,
        "t9",
        node,
        WALL_S,
        name="mail",
        plan=IN_CHAIN,
        followers=(Follower("next", "total"),),
    )
    if "take-over" not in command:  # the broker of an application is not known yet
        running = TaskEvent(TaskEventKind.STARTED, "t9", node, WALL_S, name="mail")
        branch.send_task_events("shop", *events, failed if "continue" in command else running)
    branch.stacks.threads = (Thread(name="T1"),)
    with alert_target() as chat:
        branch.client.simulate_put(
            "/cluster/alert-targets/ops/", json={"url": chat.url}, headers=ADMIN
        )
        yield


def test_every_cause_has_an_example_with_a_command_or_an_advice():
    assert {each.cause for each in FINDINGS if each.command or each.advice} == set(Cause)


@pytest.mark.parametrize("command", COMMANDS)
@pytest.mark.usefixtures("shop")
def test_a_branch_carries_out_the_command(cli, command):
    assert not re.search(r"\b(APP|INSTANCE)\b", command)
    if "rollback" in command:
        cli("deploy", "shop", "env.EDITION=2", "--nowait")
        command += " --nowait"  # no driver runs here
    for each in command.split(" && "):
        # A terminal would ask, and no fake worker comes back for the next one's turn.
        confirmation = ["--yes", "--at-a-time", "all"] if "--all" in each else []
        words = (*shlex.split(each)[1:], *confirmation, "--timeout", "2")
        if "continue" in each:  # only a real worker keeps a message (tests/system/tasks)
            assert "the message of its task t9 is not kept" in cli(*words, code=Exit.CONFLICT).err
        elif "rotate-secret" in each:  # tests/system/cluster/test_rotation.py has the sockets
            assert "Only a running branch" in cli(*words, code=Exit.CONFLICT).err
        elif "cancel -a" in each:  # no fake reads a queue
            assert "Only a running branch" in cli(*words, code=Exit.PARTLY).err
        else:
            cli(*words)


@pytest.fixture
def watch(branch):
    branch.service = service_of(replace(branch.service.parts, watched_app="shop"))


@pytest.mark.parametrize(("command", "additions"), WATCHED)
def test_a_watch_carries_out_the_command(watch, branch, url, cli, command, additions):
    node = "w1@box"
    command = command.replace(" w1", f" {node}")
    uuids = ("a", "b", "t1", "t2", "t9")
    running = tuple(HeldTask(uuid=each, name="mail", began_at=WALL_S, pid=7) for each in uuids)
    announced = Announcement("shop" if additions else "", additions=frozenset(additions))
    for name in (node, "w2@box"):
        branch.surveys.workers[name] = WorkerProfile(
            queues=("orders",), lasting_queues=("orders",), announcement=announced
        )
    branch.service.watching.step()
    branch.inspections.answers[node] = WorkerAnswer(queues=("orders",), tasks=running)
    branch.inspections.stacks |= dict.fromkeys(uuids, (StackFrame(function="f", file="f", line=1),))
    branch.surveys.held[node] = Holdings(
        tasks=tuple(OpenTask(it, "mail", "orders") for it in uuids)
    )
    branch.surveys.cancel_outcomes[node] = CancelOutcome(terminated=frozenset(uuids))
    events = (TaskEvent(TaskEventKind.STARTED, each, node, WALL_S, name="mail") for each in uuids)
    branch.send_task_events("shop", *events)
    branch.surveys.cancel_outcomes["w2@box"] = CancelOutcome()
    branch.surveys.held["w2@box"] = Holdings()
    branch.controls.answers |= {name: {node: answer} for name, answer in ANSWERS.items()}
    if "--total" in command:
        cli("limit mail -a shop --at-once 1 --per to", code=None)
    verb = command.split()[1]
    assert additions or verb not in {"retry", "continue"}  # they would find no message
    if verb != "continue":  # only a real worker keeps a message (tests/system/tasks)
        ran = cli(*shlex.split(command)[1:], "--timeout", "2", code=None)
        lacks_broker = ran.code == Exit.PARTLY and "Only a running branch has open_rules" in ran.err
        assert ran.code == Exit.OK or lacks_broker, ran
        assert "ignore the limit" not in ran.err


def test_each_command_that_a_rule_quotes_is_among_those_that_are_run():
    texts = (text for path in RULES if "diagnosis" in path.parts for text in texts_in(path))
    quoted = {line for text in texts for line in re.findall(r"'(cyme [^'{]*)", text)}
    not_run = {line for line in quoted if not any(each.startswith(line) for each in COMMANDS)}
    assert not_run == set()
