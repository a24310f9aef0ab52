"""The question what an idle worker sends to its broker, where a provider may charge for that."""

from __future__ import annotations

import time

from benchmarks.day.brokers import Broker, RabbitMQ, Redis
from benchmarks.run import ROOT, Run
from tests.support.days.setups import UNTROUBLED, draw_setup

SERVERS = {"RabbitMQ": "rabbitmq-3.10", "Redis": "redis-7.0"}
QUEUES = [f"q{number}" for number in range(50)]
#: The queues of the worker, and whether its task has a limit.
CASES = {
    "one queue": (QUEUES[:1], False),
    "50 queues": (QUEUES, False),
    "50 queues and a limit": (QUEUES, True),
}
BARS = {
    f"{server}, {case} beside {server}, plain": "max <= 3" for server in SERVERS for case in CASES
}


def idle(run: Run) -> None:
    """How many commands a minute do an idle worker and its branch send, beside a plain worker?

    It starts its own RabbitMQ and Redis. The plain worker has 50 queues.
    """
    brokers = {server: _started(run, server) for server in SERVERS}
    worker = ("-m", "celery", "-A", "benchmarks.naps", "worker", "-c1", "-Q", ",".join(QUEUES))
    plain = [
        run.start(*worker, variables={"CELERY_BROKER_URL": each.url}) for each in brokers.values()
    ]
    _count(run, brokers, "plain")
    for process in plain:
        run.stop(process)

    client = run.branches("one")[0].client
    apps = [
        client.add(server.lower(), broker.url, celery_app="benchmarks.naps", workdir=str(ROOT))
        for server, broker in brokers.items()
    ]
    for number, (case, (queues, has_limit)) in enumerate(CASES.items()):
        for app in apps:
            for queue in queues:
                app.queues.add(queue)
            if has_limit:
                app.limits.add("benchmarks.naps.nap", at_once=1)
        instances = [
            app.instances.add(f"{app.name}{number}", queues=queues, wait_s=120) for app in apps
        ]
        _count(run, brokers, case)
        for server in SERVERS:
            run.compare(f"{server}, {case}", f"{server}, plain")
        for instance in instances:
            instance.delete()


def _started(run: Run, server: str) -> Broker:
    nearby = {"broker": SERVERS[server], "round_trip_s": 0, "is_small_plan": False}
    setup = draw_setup(0, {**nearby, **UNTROUBLED})
    broker = (RabbitMQ if setup.is_amqp else Redis)(run, setup, server)
    broker.start()
    return broker


def _count(run: Run, brokers: dict[str, Broker], case: str) -> None:
    time.sleep(run.either(90.0, 20.0))  # the start of a worker does not count
    minutes = run.either(5, 1)
    before = {server: broker.sample() for server, broker in brokers.items()}
    time.sleep(60 * minutes)
    for server, broker in brokers.items():
        run.add(f"{server}, {case}", (broker.sample() - before[server])["commands"] / minutes)
