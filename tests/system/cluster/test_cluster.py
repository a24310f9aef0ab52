"""Several real branches on one machine: they meet, share, hand over, take over and come back."""

import shutil
import subprocess
import sys
from contextlib import contextmanager

import pytest

from tests.system.branches import Branch, lives
from tests.system.clusters import (
    agree,
    copies,
    everywhere,
    know_each_other,
    launch_all,
    owned_by,
    together,
)
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(240)]

#: A branch is declared failed within this, in seconds, also where the machine is busy.
FAILED_S = 25.0

DUPLICATE_EXIT = 9


@pytest.fixture(scope="module")
def cluster():
    """Yield three branches; the last one hands its instances over when it stops."""
    with together(branch1=(), branch2=(), branch3=("--drain",)) as branches:
        yield branches


@pytest.fixture
def three(cluster):
    """Yield the branches, which know each other and run nothing, whatever became of them before."""
    for branch in cluster:
        if branch.process.poll() is None:
            branch.wake()
        else:
            branch.start()
    know_each_other(cluster)
    yield cluster
    for branch in cluster:
        branch.kill_workers()
    headers = {"Authorization": f"Bearer {cluster[0].admin_token}"}
    cluster[0].ask("DELETE", "/foo/?force=true", headers=headers)


@contextmanager
def beside(branch, directory, name, *arguments):
    """Yield one more branch on the machine of another, not started yet."""
    other = Branch(branch.directory.parent / directory, arguments, name)
    try:
        yield other
    finally:
        other.end()


def all_see(observers, branch, state, timeout_s):
    """Wait until others hold a branch to be in a state."""
    everywhere(observers, lambda observer: state_of(observer, branch) == state, timeout_s)


def all_list(branches, names):
    """Wait until all branches know these instances, and no others."""
    everywhere(branches, lambda branch: branch.get("/foo/instances/") == names, 20.0)


def state_of(observer, branch):
    return observer.states()[branch.name]


def test_any_branch_answers_for_all(three):
    one = three[0]
    names = [f"w{number}" for number in range(6)]
    for name in names:
        one.put(f"/foo/instances/{name}/", is_enabled=False)
    one.put("/foo/queues/tasks/")
    all_list(three, names)
    assert len({str(one.owner("foo", name)) for name in names}) > 1, "chance placed them all alike"
    for branch in three:
        for name in names:
            branch.put(f"/foo/instances/{name}/queues/tasks/")
    agree(three)
    for branch in three:
        assert branch.instance("foo", "w3")["queues"] == ["tasks"]
    for name in names:
        reply = three[2].ask("DELETE", f"/foo/instances/{name}/")
        assert reply.status == 200, reply.body
    all_list(three, [])


def test_an_instance_moves_without_a_moment_without_a_worker(three):
    one, two, _ = three
    owned_by(one, "mover")
    old_pid = one.main_pid("foo", "mover")
    reply = two.post("/foo/instances/mover/move/?branch=branch2")
    assert reply.status == 200, reply.body
    assert reply.member("branch") == "branch2"
    two.running("foo", "mover")
    assert two.main_pid("foo", "mover") != old_pid
    eventually(lambda: not lives(old_pid), 30.0)
    assert copies(three, "mover") == ["branch2"]


@pytest.mark.long
def test_the_instances_of_a_dead_machine_run_elsewhere_until_it_is_back_but_for_pinned_ones(three):
    one, two, other = three
    for name in ("guest", "pinned"):
        owned_by(two, name)
    agree(three)
    two.die_with_workers()
    all_see([one, other], two, "failed", FAILED_S)
    assert one.instance("foo", "guest")["state"] in {"unknown", "pending", "starting", "running"}
    eventually(
        lambda: "branch2" not in {one.owner("foo", name) for name in ("guest", "pinned")}, 60.0
    )
    one.running("foo", "guest")
    one.running("foo", "pinned")
    taken_by = one.owner("foo", "pinned")
    assert one.put("/foo/instances/pinned/", pinned=True).member("branch") == taken_by
    agree([one, other])
    two.start()
    # Both were its own; once it has taken the other one back, it has passed this one by.
    eventually(lambda: one.owner("foo", "guest") == "branch2", 90.0)
    two.running("foo", "guest")
    eventually(lambda: copies(three, "guest") == ["branch2"], 40.0)
    agree(three)
    shown = two.instance("foo", "pinned")
    assert (shown["branch"], shown["pinned"]) == (taken_by, True)
    assert copies(three, "pinned") == [taken_by]
    assert two.post("/foo/instances/pinned/move/").status == 409, "it is pinned"
    assert two.put("/foo/instances/pinned/", pinned=False).member("pinned") is False
    moved = two.post("/foo/instances/pinned/move/")
    assert moved.status == 200, moved.body
    assert moved.member("branch") != taken_by


@pytest.mark.soak
def test_workers_that_outlive_their_branch_are_left_alone_and_adopted(three):
    one, two, other = three
    owned_by(two, "orphan")
    eventually(lambda: one.owner("foo", "orphan") == "branch2", 20.0)
    pid = two.main_pid("foo", "orphan")
    two.kill()

    # What only its owner can do is refused, and not half done.
    reply = one.ask("DELETE", "/foo/instances/orphan/")
    assert reply.status in {503, 504}, reply.body
    assert int(reply.headers["retry-after"]) >= 1
    all_see([one, other], two, "failed", FAILED_S)
    reply = one.ask("DELETE", "/foo/instances/orphan/")
    assert reply.status == 503, reply.body
    assert one.get("/foo/instances/") == ["orphan"]
    shown = one.ask("GET", "/foo/instances/orphan/")
    assert (shown.status, shown.member("state")) == (200, "unknown")
    assert int(shown.headers["age"]) >= 5

    def was_examined():
        return any("instance.not-claimed orphan" in each.log.read_text() for each in (one, other))

    eventually(was_examined, 40.0)
    assert one.owner("foo", "orphan") == "branch2"
    assert lives(pid)
    two.start()
    two.running("foo", "orphan")
    assert two.main_pid("foo", "orphan") == pid
    assert copies(three, "orphan") == ["branch2"]


@pytest.mark.soak
def test_nothing_is_forgotten_of_a_machine_that_does_not_come_back(three):
    one, two, other = three
    for name in ("deleted", "moved"):
        owned_by(two, name)
    pids = {name: two.main_pid("foo", name) for name in ("deleted", "moved")}
    agree(three)
    refused = one.ask("DELETE", "/branches/branch2/")
    assert refused.status == 409, refused.body
    two.kill()
    all_see([one, other], two, "failed", FAILED_S)
    assert one.ask("DELETE", "/foo/instances/deleted/?force=true").status == 200
    eventually(lambda: not lives(pids["deleted"]), 60.0)
    assert lives(pids["moved"]), "it is its branch's, and works"
    deleted = one.ask("DELETE", "/branches/branch2/")
    assert deleted.status == 202, deleted.body
    assert one.get("/branches/") == ["branch1", "branch3"]
    eventually(lambda: one.owner("foo", "moved") != "branch2", 60.0)
    one.running("foo", "moved")
    eventually(lambda: not lives(pids["moved"]), 60.0)
    two.start()
    know_each_other(three)
    agree(three)
    assert one.owner("foo", "moved") != "branch2"


@pytest.mark.soak
def test_a_branch_that_stood_still_does_nothing_with_what_it_lost(three):
    one, two, other = three
    owned_by(two, "lost")
    agree(three)
    before = len(two.log.read_text())
    two.pause()
    for process in two.worker_processes("lost"):
        process.kill()
    all_see([one, other], two, "failed", FAILED_S)
    eventually(lambda: one.owner("foo", "lost") != "branch2", 40.0)
    holder = next(branch for branch in three if branch.name == one.owner("foo", "lost"))
    holder.running("foo", "lost")
    two.wake()
    # It learns what became of the instance before it looks at the worker that it had. Then, as it
    # is the home and never stopped, it starts the worker again and takes the instance back.
    eventually(lambda: state_of(one, two) == "alive", 20.0)
    eventually(lambda: one.owner("foo", "lost") == "branch2", 60.0)
    log = two.log.read_text()[before:]
    assert "branch.stalled" in log
    woken = log.index("branch.stalled")
    assert "instance.starting lost" not in log[woken:]
    assert woken < log.index("branch.acts", woken) < log.index("instance.restarting lost")
    two.running("foo", "lost")
    eventually(lambda: copies(three, "lost") == ["branch2"], 40.0)
    agree(three)


def refused(branch):
    """Start a branch that is to be refused; return what it logged."""
    before = len(branch.log.read_text())
    with pytest.raises(AssertionError):
        branch.start()
    assert branch.process is not None
    assert branch.process.wait(10.0) == DUPLICATE_EXIT
    return branch.log.read_text()[before:]


@pytest.mark.soak
def test_a_second_branch_of_the_same_id_is_refused_and_so_is_a_copied_directory(three):
    one = three[0]
    one.put("/foo/instances/w1/", is_enabled=False)
    with beside(one, "other", "branch1") as second:
        logged = refused(second)
    assert one.url in logged
    assert not (second.directory / "branch.id").exists(), "it can be started with another id"
    shutil.copytree(one.directory, one.directory.parent / "copy")
    with beside(one, "copy", "branch1") as copy:
        assert "--id" in refused(copy)
    know_each_other(three)
    assert one.get("/foo/instances/") == ["w1"]


@pytest.mark.soak
def test_other_clusters_and_other_secrets_do_not_meet(three):
    one = three[0]
    secret = one.directory.parent / "other.secret"
    subprocess.run([sys.executable, "-m", "cyme", "secret", str(secret)], check=True)
    with (
        beside(one, "b8", "branch8", "--cluster", "other") as other,
        beside(one, "b9", "branch9", "--cluster-secret", str(secret)) as stranger,
    ):
        launch_all([other, stranger])
        for branch in (other, stranger):
            assert branch.get("/branches/") == [branch.name]
        know_each_other(three)
        other.clean_up()


@pytest.mark.soak
def test_a_drained_branch_hands_its_instances_over(three):
    one, two, last = three
    owned_by(one, "w1")
    reply = two.post("/branches/branch1/drain/")
    assert reply.status == 202, reply.body
    eventually(lambda: two.owner("foo", "w1") != "branch1", 60.0)
    eventually(lambda: copies(three, "w1") == [two.owner("foo", "w1")], 40.0)
    assert one.member("/branches/branch1/", "drained") is True
    two.put("/foo/instances/w2/", is_enabled=False)
    assert two.owner("foo", "w2") != "branch1"
    assert two.post("/branches/branch1/undrain/").status == 200
    eventually(lambda: two.member("/branches/branch1/", "drained") is False, 20.0)
    # Started with --drain, one does the same when it stops.
    owned_by(last, "w1")
    agree(three)
    assert last.stop() == 0
    assert one.owner("foo", "w1") != "branch3"
    assert state_of(one, last) == "left"
    one.running("foo", "w1")


@pytest.mark.soak
def test_a_cluster_that_was_wholly_down_finds_itself_again(three):
    three[0].put("/foo/instances/w1/", is_enabled=False)
    agree(three)
    for branch in reversed(three):
        assert branch.stop() == 0
    launch_all(three)
    know_each_other(three)
    agree(three)
