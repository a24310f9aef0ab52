"""A worker reports where a running task is."""

import faulthandler
import gc
import os

import greenlet
import pytest

from cyme.inside.other_user import MARKER
from cyme.inside.worker import stacks
from cyme.worker_protocol.commands import STACK_COMMAND
from tests.doubles import double, recorder

DUMP = b"""Stack (most recent call first):
  File "/shop/gr\\xf6\\xdfe.py", line 12 in charge
  File "/shop/tasks.py", line 3 in pay
"""


@pytest.mark.parametrize("has_branch", [False, True])
def test_a_task_that_waits_in_its_greenlet_is_found(worker, monkeypatch, has_branch):
    @worker.app.task(name="wait", shared=False)
    def wait():
        task.parent.switch()

    if has_branch:
        monkeypatch.setenv(MARKER, "1")
    monkeypatch.setattr(worker.pool_cls, "uses_semaphore", has_branch)
    task = greenlet.greenlet(wait.apply)
    monkeypatch.setattr(
        stacks, "gc", double(gc, get_objects=lambda: ["other", greenlet.greenlet(), task])
    )
    worker.start(stacks.install)
    task.switch(task_id="t2")
    before, own, after = (worker.ask(STACK_COMMAND, task_id=each) for each in ("t1", "t2", "t3"))
    task.switch()
    assert own[0] == ("wait", __file__, wait.run.__code__.co_firstlineno + 2)
    assert before == after == []


def test_a_process_of_an_attached_worker_dumps_its_own_stack(worker, monkeypatch, clock):
    monkeypatch.setattr(stacks, "faulthandler", double(faulthandler))
    monkeypatch.setattr(stacks, "time", clock)
    monkeypatch.setattr(stacks, "DUMP_PAUSE_S", 0)
    worker.start(stacks.install)
    worker.announce_in_fork()
    (signum, pipe), options = stacks.faulthandler.register.call_args
    assert (options, os.get_blocking(pipe)) == ({"all_threads": False, "chain": True}, False)

    worker.receive("t2")
    (request,) = worker.waiting
    worker.begin()
    request.worker_pid = 77
    os.write(pipe, b'  File "late.py", line 1 in earlier\n')
    monkeypatch.setattr(
        os, "kill", kill := recorder(os.kill, side_effect=lambda *_: os.write(pipe, DUMP))
    )
    assert [worker.ask(STACK_COMMAND, task_id=each) for each in ("t1", "t2", "t3")] == [
        [],
        [("charge", "/shop/größe.py", 12), ("pay", "/shop/tasks.py", 3)],
        [],
    ]
    kill.assert_called_once_with(77, signum)


def test_a_variable_of_other_code_does_not_pass_for_the_id_of_a_task(monkeypatch):
    def wait(uuid):
        other.parent.switch()

    other = greenlet.greenlet(wait)
    monkeypatch.setattr(stacks, "gc", double(gc, get_objects=lambda: [other]))
    other.switch("t1")
    stack = stacks.stack_of(None, "t1")
    other.switch()
    assert stack == []
