"""The tokens of a cluster of real branches."""

import os
import subprocess
import sys
import time
from pathlib import Path

import pytest

from cyme import Client
from cyme.hosting.cluster.protocol.fence import STALL_S
from cyme.hosting.cluster.protocol.node import TICK_S
from tests.system.clusters import know_each_other, launch_all
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(240)]

WAIT_S = 30


def status(branch, token):
    return branch.ask("GET", "/", headers={"Authorization": f"Bearer {token}"}).status


def admin(branch):
    return Client(branch.url, token=branch.admin_token)


@pytest.mark.long
@pytest.mark.feature("tokens")
def test_no_branch_that_was_away_accepts_a_revoked_token(start_branch):
    first, second = start_branch(), start_branch(name="branch2")
    know_each_other([first, second])
    with admin(first) as client:
        ann, bob = (client.cluster_tokens.add(name, "admin").token for name in ("ann", "bob"))
        third = start_branch(name="branch3")
        know_each_other([first, second, third])
        eventually(lambda: status(third, ann) == 200, WAIT_S)
        second.kill()
        third.kill()
        assert client.cluster_tokens.delete("ann") == ["branch2", "branch3"]
        assert [each.name for each in client.cluster_tokens.all()] == ["bob"]
    assert (status(first, ann), status(first, bob)) == (401, 200)

    first.kill()
    launch_all([second, third])
    know_each_other([second, third])
    assert {status(it, token) for it in (second, third) for token in (ann, bob)} == {503}
    assert status(second, second.admin_token) == 200
    first.start()
    for branch in (first, second, third):
        eventually(lambda it=branch: (status(it, ann), status(it, bob)) == (401, 200), WAIT_S)
    assert not any(ann in each.log.read_text() for each in (first, second, third))


@pytest.mark.soak
def test_a_paused_branch_catches_up_first_and_the_dead_can_be_deleted(start_branch):
    first, second = start_branch(), start_branch(name="branch2")
    know_each_other([first, second])
    with admin(first) as client:
        ann, bob = (client.cluster_tokens.add(name, expires_s=600).token for name in ("ann", "bob"))
        second.pause()
        # With the tests' quick timers, a branch has failed before its pause is a stall.
        is_stall_at = time.monotonic() + STALL_S + 2 * TICK_S
        eventually(lambda: first.states()["branch2"] == "failed", WAIT_S + STALL_S)
        eventually(lambda: time.monotonic() > is_stall_at, 2 * STALL_S)
        client.cluster_tokens.delete("ann")
    second.wake()
    assert status(second, ann) in {401, 503}
    eventually(lambda: status(first, bob) == status(second, bob) == 200, WAIT_S)

    first.kill()
    second.kill()
    second.start()
    assert status(second, bob) == 503
    eventually(lambda: second.ask("DELETE", "/branches/branch1/").status == 202, WAIT_S)
    assert (status(second, ann), status(second, bob)) == (401, 200)
    second.stop()
    second.start()
    assert status(second, bob) == 200


@pytest.mark.soak
def test_a_ci_ships_and_inspects_its_app_and_sees_no_other(start_branch, room):
    branch, project = start_branch("--require-token"), room / "project"
    project.mkdir()
    with admin(branch) as client:
        client.add("payroll").queues.add("payroll")
        token = client.cluster_tokens.add("ci", "admin", app="shop").token
    env = {**os.environ, "HOME": str(room), "CYME_URL": branch.url, "CYME_TOKEN": token}

    def cyme(line):
        command = [Path(sys.executable).with_name("cyme"), *line.split()]
        done = subprocess.run(
            command, cwd=project, env=env, capture_output=True, text=True, timeout=120, check=False
        )
        printed = done.stdout + done.stderr
        assert (done.returncode, "payroll" in printed) == (0, False), printed
        return done.stdout

    for version in (1, 2):
        (project / "shop.py").write_text(f"import celery\napp = celery.Celery()\nV = {version}\n")
        cyme(f"deploy shop --from . celery_app=shop python={sys.executable} --watch 1")
    cyme("rollback shop")
    assert "V = 1" in cyme("exec shop -- cat shop.py")
    for line in ("logs -a shop", "get apps", "get queues"):
        assert "shop" in cyme(line)
    assert "1 running" in cyme("status")
