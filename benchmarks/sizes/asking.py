"""Asks one question, and measures what it costs the program that answers."""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from threading import Event, Thread
from typing import NamedTuple
from urllib.parse import urlsplit

from benchmarks.run import TIMEOUT_S

PROBE_PERIOD_S = 0.05
#: A screen has loaded when it has asked for nothing new for this many seconds.
QUIET_S = 0.4


class Cost(NamedTuple):
    processor_s: float
    clock_s: float
    stall_s: float
    peak_mib: float
    trouble: str  # such as the status of a refusal; empty if there is none


@dataclass(frozen=True, slots=True)
class Server:
    """The watch or Flower. ``probe`` is the route that shows whether it is alive."""

    pid: int
    url: str
    probe: str
    headers: dict[str, str] = field(default_factory=dict)

    def processor_s(self) -> float:
        time.sleep(0.005)  # the clock of a running process lags until the next tick
        # This is Linux's number for the clock of a process. psutil counts only hundredths.
        return time.clock_gettime(~self.pid << 3 | 2)

    def mib(self, kind: str = "VmRSS") -> float:
        (kib,) = re.findall(rf"{kind}:\s+(\d+)", Path(f"/proc/{self.pid}/status").read_text())
        return int(kib) / 1024

    def get(self, path: str) -> str:
        """Read a whole reply, and return its trouble."""
        deadline = time.monotonic() + TIMEOUT_S
        with closing(HTTPConnection(urlsplit(self.url).netloc, timeout=TIMEOUT_S)) as connection:
            try:
                connection.request("GET", path, headers=self.headers)
                reply = connection.getresponse()
                while reply.read1():
                    if time.monotonic() > deadline:
                        return "no end"
            except (OSError, HTTPException) as exc:
                return type(exc).__name__
        return "" if reply.status == HTTPStatus.OK else str(reply.status)

    def cost_of(self, ask: Callable[[], str]) -> Cost:
        is_answered = Event()
        waits_s = [0.0]

        def probe() -> None:
            while not is_answered.wait(PROBE_PERIOD_S):
                began = time.monotonic()
                self.get(self.probe)
                waits_s.append(time.monotonic() - began)

        self.get(self.probe)  # an earlier question may still hold the server
        Path(f"/proc/{self.pid}/clear_refs").write_text("5")  # resets the peak of its memory
        prober = Thread(target=probe)
        prober.start()
        before_s = self.processor_s()
        asked_at = time.monotonic()
        try:
            trouble = ask()
            clock_s = time.monotonic() - asked_at
            spent_s = self.processor_s() - before_s
        finally:
            is_answered.set()
            prober.join()
        return Cost(spent_s, clock_s, max(waits_s), self.mib("VmHWM"), trouble)


@contextmanager
def browser(program: str, server: Server) -> Iterator[Callable[[str], str]]:
    """Yield a function that loads a screen in a new tab, and returns its trouble."""
    from playwright.sync_api import Error, Request, sync_playwright  # noqa: PLC0415 - optional

    def load(path: str) -> str:
        # A screen polls, so only the first requests for each path count.
        waiting: set[Request] = set()
        statuses: dict[str, int] = {}
        changed_at = time.monotonic()

        def on_begun(request: Request) -> None:
            if request.resource_type != "eventsource" and _path_of(request.url) not in statuses:
                waiting.add(request)

        def on_ended(request: Request) -> None:
            nonlocal changed_at
            if request in waiting:
                changed_at = time.monotonic()
                statuses[_path_of(request.url)] = 0
                with suppress(Error):  # the tab may have closed
                    reply = request.response()
                    statuses[_path_of(request.url)] = reply.status if reply else 0
                waiting.remove(request)

        with context.new_page() as page:
            page.on("request", on_begun)
            page.on("requestfinished", on_ended)
            page.on("requestfailed", on_ended)
            deadline = time.monotonic() + TIMEOUT_S
            page.goto(server.url + path, timeout=TIMEOUT_S * 1000)
            while waiting or time.monotonic() < changed_at + QUIET_S:
                if time.monotonic() > deadline:
                    return "no end"
                page.wait_for_timeout(50)
        refused = (at for at, status in statuses.items() if status >= HTTPStatus.BAD_REQUEST)
        return ", ".join(f"{statuses[at]} {at}" for at in refused)

    with sync_playwright() as driver, driver.chromium.launch(executable_path=program) as chromium:
        context = chromium.new_context(extra_http_headers=server.headers)
        yield load


def _path_of(url: str) -> str:
    return urlsplit(url).path
