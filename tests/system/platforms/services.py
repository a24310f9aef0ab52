"""Two services with the Deployments of the example. As a program, it sends their day.

The services differ only in their apps and their queues. They have the same names for their tasks,
groups and releases, so nothing but the app tells them apart.
"""

import heapq
import signal
import sys
import time
from itertools import product, repeat
from threading import Event
from typing import NamedTuple

import yaml

from cyme.values import replace
from tests.support.days import UNTROUBLED, Burst, ErrorKind, Flow, Span, TaskKind, Traffic, generate
from tests.system.platforms.shop import GENERATED, app

APPS = ("shop", "billing")
DAY_S = 3600

#: For each group: its pool, the slots that its generated tasks are sized for, and their rate.
_LOADS = {"default": ("prefork", 2, 1.5), "mail": ("gevent", 4, 1.0), "reports": ("solo", 1, 0.8)}

_WORK = TaskKind(
    name="shop.work", median_s=0.03, longest_s=1, errors=((ErrorKind("KeyError", "run"), 0.03),)
)
_CALL = TaskKind(name="shop.call_api", median_s=0.5, sigma=0.3, longest_s=2)
#: Two groups share a task that fails now and then, and one of them runs most of it.
_FLOWS = {"default": (Flow(_WORK, 4),), "mail": (Flow(_WORK, 0.5),)}
_BURSTS = {"mail": tuple(Burst(_CALL, 6, Span(at, at + 0.1)) for at in range(5, DAY_S, 30))}


class Deployment(NamedTuple):
    app: str
    group: str

    @property
    def name(self):
        return f"{self.app}-{self.group}"

    @property
    def queue(self):
        if self.app != "shop":
            return self.name
        return "celery" if self.group == "default" else self.group


DEPLOYMENTS = tuple(Deployment(*each) for each in product(APPS, _LOADS))


def billing_manifest(example):
    """Return the workers of the example as those of a second service."""
    deployments = []
    for each in yaml.safe_load_all(example.replace("app: shop-workers", "app: billing-workers")):
        group = each["metadata"]["name"].removeprefix("shop-")
        if group not in _LOADS:
            continue
        own = Deployment("billing", group)
        each["metadata"]["name"] = own.name
        each["spec"]["replicas"] = 1
        (container,) = each["spec"]["template"]["spec"]["containers"]
        container["env"].append({"name": "CYME_APP", "value": own.app})
        container["command"] = ["celery", "-A", "shop", "worker", "--include", "cyme_worker.attach"]
        # The last two replace the example's queue. Its group 'default' has the image's command.
        container["args"] = ["-Q", own.queue, *container.get("args", ["", "", "-c", "2"])[2:]]
        deployments.append(each)
    return yaml.safe_dump_all(deployments)


def traffic_of(deployment, seed):
    """Return the usual and the rare tasks of a generated day, and the tasks of the scene."""
    group = deployment.group
    pool, slots, rate_per_s = _LOADS[group]
    setup = {**UNTROUBLED, "broker": "redis-7.0", "pool": pool, "slots": slots, "workers": 1}
    day = generate(seed, DAY_S, rate_per_s=rate_per_s, **setup)
    flows = [
        replace(each, kind=replace(each.kind, longest_s=3))
        for each in day.traffic.flows
        if each.kind.name.removeprefix("shop.") in GENERATED
    ]
    return Traffic(seed=seed, flows=(*flows, *_FLOWS.get(group, ())), bursts=_BURSTS.get(group, ()))


def main(seed):
    """Send until TERM, and print the id, the Deployment and the time of each sent task."""
    is_over = Event()
    signal.signal(signal.SIGTERM, lambda *_: is_over.set())
    days = [
        zip(traffic_of(each, seed + number).jobs(), repeat(each))
        for number, each in enumerate(DEPLOYMENTS)
    ]
    began = time.monotonic()
    for job, deployment in heapq.merge(*days, key=lambda each: each[0].at_s):
        if is_over.wait(began + job.at_s - time.monotonic()):
            return
        (task,) = job.tasks
        (error,) = task.attempts
        arguments = [task.run_s, error.exception if error else ""]
        sent = app.send_task(task.kind.name, arguments, queue=deployment.queue)
        print(sent.id, deployment.name, time.time(), flush=True)  # noqa: T201 - the test reads it


if __name__ == "__main__":
    main(int(sys.argv[1]))
