"""The command of each cause can be run as it is printed."""

import re
import shlex

import pytest

from cyme.cli.exits import Exit
from cyme.features.diagnosis.rules.cluster import ClusterFacts, refuses_tokens, with_cluster
from cyme.features.diagnosis.rules.diagnose import diagnose
from cyme.features.diagnosis.rules.findings import Cause, Diagnosis
from cyme.features.diagnosis.rules.observations import WORDS, observed
from cyme.features.diagnosis.rules.workflows import due_steps
from cyme.hosting.rotation.use_cases import unfinished
from cyme.models.branches import BranchInfo, BranchState
from cyme.models.inspection import HeldTask, WorkerAnswer
from cyme.models.limits import TaskLimit
from cyme.models.open_tasks import CancelOutcome, Holdings, OpenTask
from cyme.models.prepared_tasks import BeatEntry, BeatSchedule
from cyme.models.stacks import Thread
from cyme.models.task_events import Follower, TaskEvent, TaskEventKind
from cyme.monitoring.accounts.samples import Sides
from cyme.monitoring.outcomes import RETURN_S
from cyme.monitoring.reconciliation.worker import Shortfall
from cyme.values import replace
from tests.alert_targets import alert_target
from tests.api.branch import ADMIN, BRANCH_ID
from tests.rules.diagnosis.builders import HOUR_S, NOW, counted, facts, rising, scheduled, worker
from tests.rules.diagnosis.test_deviations import GROWS, Broker
from tests.rules.diagnosis.test_harm import CRASHED, dying, ended
from tests.rules.diagnosis.test_lost_work import DONE, HELD, REVOKED, Shop, revokes
from tests.rules.diagnosis.test_open_workflows import IN_CHAIN, part
from tests.rules.diagnosis.test_progress import NAMED, behind
from tests.support import WALL_S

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
    yield from dying(3, every_s=5.0).findings()
    bereft = usual()
    ended(bereft, "lost")
    yield from bereft.run("." * 5, after_s=RETURN_S).findings(workers=CRASHED)


def of_lost_work():
    revoked = revokes(on_arrival=True)
    yield from Shop().run(60, mail=DONE).run(60, mail=REVOKED).why(revoked=revoked).findings
    holding = worker("w1", scheduled(8 * HOUR_S))
    yield from Shop().run(60, mail=DONE).run(60, mail=HELD).why(holding).findings


def of_cluster():
    yield from (refuses_tokens(BRANCH_ID, "it was away"), unfinished(BRANCH_ID))
    for cause, words in WORDS.items():
        yield observed(cause, SUBJECTS.get(words.about, BRANCH_ID), "so", "shop")
    failed = BranchInfo(id="b1", state=BranchState.FAILED)
    known = ClusterFacts(now=1.0, branches=(failed,), fenced=BRANCH_ID)
    yield from with_cluster(Diagnosis(), known).findings


FINDINGS = [*of_situations(), *of_deviations(), *of_lost_work(), *of_cluster()]
COMMANDS = sorted({each.command for each in FINDINGS if each.command.startswith("cyme ")})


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
        else:
            cli(*words)
