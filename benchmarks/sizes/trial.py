"""Fills a watch and Flower with the same fleet, and asks them."""

from __future__ import annotations

import json
import re
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from urllib.request import Request, urlopen

import msgspec

from benchmarks.day.network import reserved_port
from benchmarks.run import ROOT, TIMEOUT_S, BenchmarkFailed, Run
from benchmarks.sizes import questions
from benchmarks.sizes.asking import Cost, Server, browser
from benchmarks.sizes.fleet import Kind, Order, Shape
from cyme.branch.registry import running
from cyme.client import Client

#: The fleet sends so many tasks at once, and is at most two such steps ahead of its readers.
STEP = 500
#: The history has written a task after this many seconds.
WRITTEN_S = 1.0
KINDS: tuple[Kind, ...] = ("plain", "attached")

#: A program, a question, and the function that asks it and returns its trouble.
Asked = tuple[str, str, Callable[[str], str]]


class Trial:
    """Adds its figures to a run. ``costs`` has those of each question, by the program."""

    def __init__(self, run: Run, shape: Shape, flower_python: Path | None) -> None:
        self._run = run
        self._shape = shape
        self._state = run.directory / "state"
        self._known: dict[str, str] = {}
        self.costs: dict[str, dict[str, list[Cost]]] = defaultdict(lambda: defaultdict(list))
        run.spawn("real", run.python, "-m", "celery", "worker", "--concurrency=1")
        self._fleet = run.start("-m", "benchmarks.sizes.fleet", json.dumps(shape), cwd=ROOT)
        self._order("waiting")  # it answers when the real worker has left
        self._watch = self._start_watch()
        self._servers = {"Cyme": self._watch}
        if flower_python is not None:
            self._servers["Flower"] = self._start_flower(flower_python)
        run.wait_until(lambda: self._have(self._order("plain"), wait_s=1.0), "all listen")

    def _start_watch(self) -> Server:
        run = self._run
        flower = ("flower", "--address=127.0.0.1", "--port=0")
        run.start("-m", "cyme.cli", "--state-dir", self._state, *flower)
        run.wait_until(lambda: running(self._state), "the watch runs")
        (found,) = running(self._state)
        client = Client(str(found.url), token=found.token)
        workers = self._shape.workers
        run.wait_until(lambda: len(client.unmanaged_workers()) >= workers, "it has all workers", 1)
        self._known["branch"] = found.id
        login = {"Authorization": f"Bearer {found.token}"}
        return Server(found.pid, str(found.url).rstrip("/"), "/healthz/", login)

    def _start_flower(self, python: Path) -> Server:
        with reserved_port() as reservation:
            port = reservation.getsockname()[1]
            command = ("-m", "celery", "flower", "--address=127.0.0.1", f"--port={port}")
            is_open = {"FLOWER_UNAUTHENTICATED_API": "true"}
            process = self._run.spawn("flower", python, *command, variables=is_open)
            flower = Server(process.pid, f"http://127.0.0.1:{port}", "/healthcheck")
            self._run.wait_until(lambda: not flower.get(flower.probe), "Flower answers")
        return flower

    def _order(self, kind: Kind, tasks: int = 1) -> str:
        print(msgspec.json.encode(Order(kind, tasks)).decode(), file=self._fleet.stdin, flush=True)
        if last := self._fleet.stdout.readline():
            return str(last.strip())
        raise BenchmarkFailed("The program of the workers has ended.")

    def _have(self, task: str, wait_s: float = 0.0) -> bool:
        time.sleep(wait_s)
        return not any(each.get(f"/api/task/info/{task}") for each in self._servers.values())

    def _play(self, kind: Kind, tasks: int) -> str:
        """Play tasks no faster than all programs read them, and return the id of the last."""
        unread: list[str] = []
        for first in range(0, tasks, STEP):
            unread.append(last := self._order(kind, min(STEP, tasks - first)))
            while kind != "waiting" and len(unread) > (first + STEP < tasks):
                self._run.wait_until(partial(self._have, unread.pop(0)), "all have a task", 0.1)
        return last

    def fill(self) -> None:
        shape = self._shape
        for kind in KINDS:
            self._play(kind, shape.tasks // len(KINDS))
        self._known["member"] = self._play("workflow", shape.workflow)
        self._play("countdowns", shape.countdowns)
        self._play("waiting", shape.waiting)
        self._known["task"] = self._play("failed", 1)
        self._add_memory("when filled")

    def ask(self, only: str, rounds: int, idle_s: float, chromium: str | None) -> None:
        """Ask each question that the pattern ``only`` matches."""
        with ExitStack() as stack:
            idle = ("Cyme", f"nobody asks for {idle_s:g} s", partial(_sleep, idle_s))
            asked: list[Asked] = [idle, *self._requests()]
            asked += [("Cyme", f"cyme {each}", self._command) for each in questions.COMMANDS]
            if chromium is not None:
                load = stack.enter_context(browser(chromium, self._watch))
                asked += [("Cyme", each, load) for each in questions.screens()]
            for program, question, ask in asked * rounds:
                if re.search(only, question):
                    words = questions.filled(question, **self._known)
                    cost = self._servers[program].cost_of(partial(ask, words))
                    self.costs[program][question].append(cost)
        self._add_memory("after the questions")

    def _requests(self) -> Iterator[Asked]:
        watch = self._watch
        request = Request(f"{watch.url}/openapi.json", headers=watch.headers)
        with urlopen(request, timeout=TIMEOUT_S) as reply:
            description = json.load(reply)
        for route in questions.routes(description):
            yield "Cyme", route, watch.get
        for route in questions.flower_routes():
            for program, server in self._servers.items():
                yield program, route, server.get

    def _command(self, line: str) -> str:
        words = ("-m", "cyme.cli", "--state-dir", str(self._state), *line.split()[1:])
        code = self._run.spawn("commands", self._run.python, *words).wait(2 * TIMEOUT_S)
        return f"exit {code}" if code else ""

    def measure_tasks(self, tasks: int, rounds: int) -> None:
        run = self._run
        for kind in KINDS * rounds:
            before_s = {name: each.processor_s() for name, each in self._servers.items()}
            self._play(kind, tasks)
            time.sleep(WRITTEN_S)
            for name, each in self._servers.items():
                run.add(
                    f"{name}, {kind} task, us", 1e6 * (each.processor_s() - before_s[name]) / tasks
                )
        if "Flower" in self._servers:
            for kind in KINDS:
                run.compare(f"Cyme, {kind} task, us", f"Flower, {kind} task, us")
        self._add_memory("at the end")
        self._order("end")

    def _add_memory(self, when: str) -> None:
        for name, each in self._servers.items():
            self._run.add(f"{name} {when}, MiB", each.mib())


def _sleep(seconds: float, _question: str) -> str:
    time.sleep(seconds)
    return ""
