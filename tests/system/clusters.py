"""What tests ask of several branches at once, and how they wait for it."""

import shutil
import tempfile
import time
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import TypeVar

from tests.system.branches import TIMER_FACTOR, Branch
from tests.waiting import eventually

AnyBranch = TypeVar("AnyBranch", bound=Branch)


@contextmanager
def together(*, timer_factor=TIMER_FACTOR, **arguments):
    """Yield branches that know each other, and run with these arguments, by name.

    They are gone afterwards. Their directories have short paths, for sockets have little room.
    """
    room = Path(tempfile.mkdtemp(prefix="cyme-"))
    branches = [
        Branch(room / name, given, name, timer_factor=timer_factor)
        for name, given in arguments.items()
    ]
    try:
        launch_all(branches)
        know_each_other(branches)
        yield branches
    finally:
        for branch in branches:
            branch.clean_up()
        shutil.rmtree(room, ignore_errors=True)


def launch_all(branches, timeout_s=30.0):
    """Start branches beside one another, and wait until all of them are ready."""
    for branch in branches:
        branch.launch()
    for branch in branches:
        branch.wait_ready(timeout_s)


def everywhere(branches, holds, timeout_s):
    """Wait until something is true of every branch, for each so long at most."""
    for branch in branches:
        eventually(partial(holds, branch), timeout_s)


def know(branches, states, timeout_s=20.0):
    """Wait until all branches hold the members of the cluster to be what is given."""
    everywhere(branches, lambda branch: branch.states() == states, timeout_s)


def know_each_other(branches, timeout_s=20.0):
    """Wait until all branches hold all of them, and no others, to be alive.

    One that was started again is known when the others know of its new life.
    """
    names = {branch.name for branch in branches}
    everywhere(branches, lambda branch: alive(branch).keys() == names, timeout_s)
    eventually(lambda: all(alive(branch) == alive(branches[0]) for branch in branches), timeout_s)


def alive(branch):
    """Return in which life each branch is that one holds to be alive."""
    known = branch.member("/cluster/", "branches")
    return {each["id"]: each["boot"] for each in known if each["state"] == "alive"}


def agree(branches, timeout_s=30.0):
    """Wait until all branches know the same."""
    eventually(lambda: len({branch.digest() for branch in branches}) == 1, timeout_s)


def copies(branches, instance):
    """Return on which branches the worker of an instance runs."""
    return [branch.name for branch in branches if branch.worker_processes(instance)]


def owned_by(branch, instance):
    """Have an instance run on a branch, from which it may go."""
    branch.put(f"/foo/instances/{instance}/", is_enabled=False)
    if branch.owner("foo", instance) != branch.name:
        reply = branch.post(f"/foo/instances/{instance}/move/?branch={branch.name}")
        assert reply.status == 200, reply.body
    branch.put(f"/foo/instances/{instance}/", is_enabled=True)
    branch.running("foo", instance)


def seconds_of(wait):
    """Return how long something takes, in seconds."""
    begun = time.monotonic()
    wait()
    return time.monotonic() - begun


def show(what, figure, unit="s"):
    """Print a figure that was measured, for whoever reads the output."""
    print(f"{what}: {figure:.2f} {unit}", flush=True)  # noqa: T201
