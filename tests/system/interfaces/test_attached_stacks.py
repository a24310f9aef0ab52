"""An attached worker reports the stack of a task, because no branch can read its processes."""

from contextlib import suppress

import pytest

from cyme.client import Client, Conflict, NotFound
from tests.inside.attached.workers import attached_worker
from tests.system.marks import soak
from tests.waiting import eventually


@pytest.mark.timeout(180)
@pytest.mark.parametrize("pool", ["prefork", soak("threads"), soak("gevent")])
@pytest.mark.feature("running_tasks")
def test_the_stack_is_shown_and_the_task_goes_on(start_branch, room, redis_url, pool):
    with attached_worker(redis_url, room, "-P", pool) as worker:
        branch = start_branch("--watch", "--broker", redis_url)
        uuid = worker.send("wait")
        worker.await_line("waits")

        def stack():
            with suppress(Conflict, NotFound), Client(branch.url) as client:
                return client.stack(uuid)

        found = eventually(stack, 90)
        calls = [(each["function"], each["file"]) for each in found["threads"][0]["frames"]]
        assert (found["instance"], found["name"]) == (worker.node, "wait")
        assert ("wait", str(room / "shop.py")) in calls
        (room / "go").touch()
        worker.await_line("succeeded")
