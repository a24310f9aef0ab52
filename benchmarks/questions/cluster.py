"""Questions about the cluster: how fast news spreads, and what it costs while nothing happens."""

from __future__ import annotations

import json
import random
import time
from collections.abc import Collection
from concurrent.futures import ThreadPoolExecutor

import psutil

from benchmarks.run import APP, Branch, Run, used_s


def spread(run: Run) -> None:
    """How soon is a write on one branch readable on four others?

    A queue is declared; from the reply to the first read that shows it.
    """
    writer, *readers = run.branches("one", "two", "three", "four", "five")
    app = writer.client.add(APP)

    def shown_ms(reader: Branch, path: str) -> float:
        return 1e3 * run.wait_until(lambda: reader.client.ask("GET", path), "it", period_s=0.002)

    with ThreadPoolExecutor(len(readers)) as pool:
        for number in range(run.either(1000, 200)):
            time.sleep(random.uniform(0.0, 0.1))
            app.queues.add(f"q{number}")
            paths = [f"/{APP}/queues/q{number}/"] * len(readers)
            run.add("until all others show it, ms", max(pool.map(shown_ms, readers, paths)))


def _started(run: Run, *names: str, cluster: int = 0, boot: int = 1) -> psutil.Popen:
    """Start members without the rest of a branch, which share a process, and see them take part."""
    secret = f"{run.directory.name}-{cluster}"  # is used for nothing else, so they meet no others
    process = run.start("-m", "benchmarks.member", secret, str(boot), "20", *names)
    process.stdout.readline()
    return process


def _known(processes: Collection[psutil.Popen]) -> dict[str, dict[str, str]]:
    """Return the state of each member in the view of each."""
    for process in processes:
        print(file=process.stdin, flush=True)
    answers = [json.loads(process.stdout.readline()) for process in processes]
    return {name: states for answer in answers for name, states in answer.items()}


def _wait_met(run: Run, processes: Collection[psutil.Popen], count: int) -> None:
    """Wait until all members know each other."""
    run.wait_until(lambda: {*map(len, _known(processes).values())} == {count}, "all meet")


def gossip(run: Run) -> None:
    """What do 10, 50 and 100 members cost each of them while nothing happens?

    The clusters run side by side; the processor is that of four members without company.
    """
    counts = run.either((10, 50, 100), (10, 50))
    measured = []
    for count in counts:
        names = [f"m{number}" for number in range(count)]
        alone = [_started(run, name, cluster=count) for name in names[:4]]
        shares = (names[first : first + 10] for first in range(4, count, 10))
        _wait_met(run, alone + [_started(run, *share, cluster=count) for share in shares], count)
        measured += alone
    time.sleep(75.0)  # connections without use close after a minute
    before = psutil.net_io_counters(pernic=True)["lo"].bytes_sent
    used = used_s(30.0, measured)
    sent = psutil.net_io_counters(pernic=True)["lo"].bytes_sent - before
    for count in counts:
        run.add(f"processor of one of {count}, %", 25.0 * sum(used.pop(0) for _ in range(4)) / 30.0)
    run.add("sent by each in a second, kB", sent / 1e3 / 30.0 / sum(counts))
    run.compare("processor of one of 50, %", "processor of one of 10, %")


def converge(run: Run) -> None:
    """How soon do 9 others know that a member died, or that one came?

    10 processes; a start counts from when the new life begins to take part.
    """
    members = {name: _started(run, name) for name in (f"m{number}" for number in range(10))}
    accused: set[tuple[str, str]] = set()

    def seen_s(name: str, state: str) -> list[float]:
        """Return after how long each other member sees one in a state."""
        began = time.monotonic()
        at = dict[str, float]()
        others = members.keys() - {name}

        def all_see() -> bool:
            for member, states in _known(members.values()).items():
                if member in others and states.get(name) == state:
                    at.setdefault(member, time.monotonic() - began)
                accused.update((member, each) for each in others if states.get(each) == "failed")
            return at.keys() == others

        run.wait_until(all_see, f"all see {name} as {state}", period_s=0.01)
        return list(at.values())

    for boot in range(2, run.either(20, 4) + 2):
        _wait_met(run, members.values(), len(members))
        time.sleep(random.uniform(5.0, 6.0))  # at any moment of its period
        name = random.choice(list(members))
        members.pop(name).kill()
        run.add("killed until one other holds it to have failed, s", *seen_s(name, "failed"))
        members[name] = _started(run, name, boot=boot)
        run.add("started until one other knows it, s", *seen_s(name, "alive"))
    run.add("living members held to have failed", len(accused))
