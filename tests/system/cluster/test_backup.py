"""A lost branch starts again from its backup. ``test_restoring`` has several machines, as root."""

import sys

import pytest

from cyme.client import Client
from tests.system.branches import Branch
from tests.system.links import two_ports
from tests.waiting import eventually

pytestmark = [pytest.mark.long, pytest.mark.slow, pytest.mark.redis, pytest.mark.timeout(240)]


class RestoredBranch(Branch):
    """A branch that ``cyme-branch restore`` starts. Its ``arguments`` name the backup."""

    def command(self):
        return [
            *(self.python, "-m", "cyme", "restore", "--foreground", "--without-multicast"),
            *("--bind", f"127.0.0.1:{two_ports()}"),
            *("--address", *self.options),
        ]


@pytest.mark.feature("audit", "backups")
def test_a_restored_branch_has_the_workers_and_the_records_of_the_lost_one(
    start_branch, room, redis_url, target, request
):
    lost = start_branch("--broker", redis_url)
    lost.put("/shop/instances/w1/", pool="solo")
    lost.running("shop", "w1")
    lost.ask("GET", f"/shop/queue/dq.w1/{target.url}/before")
    (task,) = eventually(lambda: lost.get("/cluster/tasks/?state=SUCCESS"), 60)
    with Client(lost.url, token=lost.admin_token) as client:
        backup = client.backup(room / "backup")
    assert (backup.apps, backup.instances, backup.warnings) == (1, 1, [])
    lost.die_with_workers()

    (room / "new").mkdir()
    settings = room / "new/plain.toml"
    settings.write_text("auto-tls = false")  # ``Branch`` speaks plain HTTP
    arguments = (backup.file, "--config", str(settings))
    new = RestoredBranch(room / "new/branch", arguments, "new", python=sys.executable)
    request.addfinalizer(new.clean_up)
    new.start()

    new.running("shop", "w1")
    assert new.owner("shop", "w1") == "new"
    eventually(lambda: new.ask("GET", f"/cluster/tasks/{task['uuid']}/").status == 200, 60)
    new.ask("GET", f"/shop/queue/dq.w1/{target.url}/after")
    eventually(lambda: len(new.get("/cluster/tasks/?state=SUCCESS")) == 2, 60)
    with Client(new.url, token=new.admin_token) as client:
        entries = client.audit().entries
    assert ("branch1", "/shop/instances/w1/") in {(each.branch, each.path) for each in entries}
