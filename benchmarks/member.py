# ruff: noqa: E402 - patching comes before all other imports
"""Some members of a cluster in one process: the real node, driver and sockets, nothing else.

They have no HTTP server, no workers and no disk, so one machine can run far more of them than
branches, and only the cluster's cost is measured. The arguments are the cluster's name (also its
secret), the boot number, the number of instances for each member, and the members' names. For each
input line, the process prints each member's view of every member's state.
"""

from __future__ import annotations

from gevent import monkey

monkey.patch_all()

import json
import sys
import zlib

from gevent.fileobject import FileObject

from cyme.branch.system_clock import SystemClock
from cyme.hosting.cluster.codec import wire
from cyme.hosting.cluster.driver import Driver
from cyme.hosting.cluster.protocol.node import NodeSettings
from cyme.hosting.cluster.sockets.links import ZmqLinks
from cyme.models.member import Profile
from cyme.models.records import AppName, BranchId, Instance, InstanceName, WorkerSpec
from cyme.models.status import InstanceState, InstanceStatus
from cyme.store.journal.log import Journal
from cyme.store.records import RecordStore
from tests.support import MemoryStore

RUNNING = InstanceStatus(state=InstanceState.RUNNING, reason="it answers", pids=(4711,))


def started(cluster: str, boot: int, instances: int, name: str) -> Driver:
    """Start the cluster component of a branch."""
    here = BranchId(name)
    nonce = f"{name}.{boot}"
    links = ZmqLinks("127.0.0.1", 0, secret=cluster.encode(), cluster=cluster)
    links.open()
    profile = Profile(calls_at=links.calls_at, heartbeats_at=links.heartbeats_at, nonce=nonce)
    clock = SystemClock()
    records = RecordStore(MemoryStore(), clock, name)
    driver = Driver(
        NodeSettings(
            branch=here,
            boot=boot,
            profile=profile,
            seed=zlib.crc32(nonce.encode()),
            size_of=wire.size_of,
        ),
        cluster=wire.cluster_tag(cluster),
        links=links,
        records=records,
        journal=Journal(clock),
        clock=clock,
        remember=lambda _: None,
        on_halt=sys.exit,
    )
    driver.start()
    for number in range(instances):
        record = Instance(
            name=InstanceName(f"{name}-{number}"),
            app=AppName("bench"),
            home=here,
            owner=here,
            stamp=records.next_stamp(),
            spec=WorkerSpec(),
        )
        records.commit([record], 30.0)
        driver.on_status(record.name, RUNNING)
    return driver


def main() -> None:
    cluster, boot, instances, *names = sys.argv[1:]
    drivers = {name: started(cluster, int(boot), int(instances), name) for name in names}
    print("ready", flush=True)
    for _ in FileObject(sys.stdin.fileno(), "r", close=False):
        views = {
            name: {of.branch: of.state for of in driver.node.cluster.statements()}
            for name, driver in drivers.items()
        }
        print(json.dumps(views), flush=True)


if __name__ == "__main__":
    main()
