"""Runs the steps of ``bin/test`` side by side, and sums up how they ended."""

from __future__ import annotations

import json
import os
import shlex
import signal
import subprocess
import time
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from checkout import ROOT
from leftovers import reap_orphans

LOGS = ROOT / ".pytest_cache" / "steps"

#: If more tests than this fail in a step, the cause is the code and not a busy machine.
SECOND_TRIES_MAX = 8
#: A step exits with this code if a tool that it needs is not installed.
SKIPPED = 77
#: pytest exits with this code if it has run its tests, and some have failed.
TESTS_FAILED = 1
#: pytest exits with this code if it has no test to run.
NO_TESTS = 5


@dataclass
class Step:
    """A shell command that must succeed, and how it ended."""

    title: str
    command: str
    #: The command that runs failed tests again, without their ids; empty if they get no second try.
    second_try: str = ""
    #: Whether a later run may leave out the tests that have passed.
    can_resume: bool = True
    #: The file of tests/resuming.py with the tests that have passed; None runs all tests.
    passed_file: Path | None = None
    passed_earlier: int = 0
    exit_code: int | None = None
    took_s: float = 0.0
    #: For a step of tests, what ``--outcomes`` of tests/plugin.py wrote.
    outcomes: dict[str, Any] = field(default_factory=dict)
    #: The tests that passed only at their second try, with the cause of their failure.
    shaky: dict[str, str] = field(default_factory=dict)

    @property
    def log(self) -> Path:
        """The file with the output of the command."""
        return LOGS / f"{self.title.replace(' ', '-')}.log"

    @property
    def verdict(self) -> str:
        """``ok``, ``FAILED``, or ``SKIPPED`` if the step checked nothing."""
        if self.exit_code not in {0, SKIPPED}:
            return "FAILED"
        return "SKIPPED" if self.exit_code == SKIPPED or self.outcomes.get("passed") == 0 else "ok"

    def start(self) -> subprocess.Popen[bytes]:
        """Start the command in a process group of its own."""
        outcomes = self.log.with_suffix(".json")
        outcomes.unlink(missing_ok=True)
        options = [f"--outcomes={outcomes}", "-o", f"cache_dir={self.log.with_suffix('')}"]
        if self.passed_file is not None:
            self.passed_file.touch()
            self.passed_earlier = len(self.passed_file.read_text().splitlines())
            options += ["-p", "tests.resuming", f"--passed={self.passed_file}"]
        with self.log.open("wb") as log:
            return subprocess.Popen(  # noqa: S602 - the commands are those of this file
                self.command,
                shell=True,
                cwd=ROOT,
                env={**os.environ, "PYTEST_ADDOPTS": shlex.join(options)},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                process_group=0,  # Linux compares the niceness of processes within one session.
            )

    def finish(self, exit_code: int, took_s: float) -> None:
        """Record how the command ended, and print its output if something went wrong."""
        self.exit_code = exit_code
        self.took_s = took_s
        if (outcomes := self.log.with_suffix(".json")).exists():
            self.outcomes = json.loads(outcomes.read_text())
            self.outcomes["passed"] += self.passed_earlier
        if exit_code == NO_TESTS and self.passed_earlier:
            self.exit_code = 0
        print(self, flush=True)
        if self.exit_code != 0:
            print(self.log.read_text(errors="replace"), flush=True)

    def count_second_try(self, second: Step) -> None:
        """Count the failed tests as passed that have passed in another step."""
        failed = self.outcomes["failed"]
        failed_again = second.outcomes.get("failed", {})
        tried = self.outcomes["failed_with_processes"]
        shaky = {test: failed[test] for test in tried if test not in failed_again}
        if second.outcomes.get("passed") != len(shaky):
            return  # The second try broke off or skipped a test, so it proves nothing.
        not_tried = {test: cause for test, cause in failed.items() if test not in tried}
        self.shaky = shaky
        self.exit_code = TESTS_FAILED if not_tried else second.exit_code
        self.outcomes["passed"] += len(shaky)
        self.outcomes["failed"] = not_tried | failed_again

    def __str__(self) -> str:
        counts = f": {counted([self])}" if self.outcomes else ""
        return f"{self.verdict:7}{self.took_s:7.1f} s  {self.title}{counts}"


def run(steps: Sequence[Step]) -> bool:
    """Run the steps side by side. Return False if a signal to end this program interrupted them."""
    if not steps:
        return True
    LOGS.mkdir(parents=True, exist_ok=True)
    print(
        f"Running {', '.join(step.title for step in steps)}. The output is in {LOGS}.", flush=True
    )
    running: dict[subprocess.Popen[bytes], Step] = {}

    signals: list[int] = []

    def interrupt(number: int, _frame: object) -> None:
        signals.append(number)
        for process in running:
            if process.returncode is None:
                os.killpg(process.pid, signal.SIGINT)

    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        if number == signal.SIGINT or signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, interrupt)
    begun = time.monotonic()
    running.update((step.start(), step) for step in steps)
    while running:
        time.sleep(0.1)
        for process in [each for each in running if each.poll() is not None]:
            running.pop(process).finish(process.returncode, time.monotonic() - begun)
        reap_orphans({each.pid for each in running})
    return not signals


def try_again(step: Step) -> bool:
    """Give a few failed tests with processes a second try. Return False after a signal to end.

    The try has new processes, because a fixture that several tests share may keep the failure.
    """
    failed = step.outcomes.get("failed_with_processes", [])
    if not step.second_try or step.exit_code != TESTS_FAILED:
        return True
    if not 0 < len(failed) <= SECOND_TRIES_MAX:
        return True
    second = Step(f"second try of {step.title}", f"{step.second_try} {shlex.join(failed)}")
    has_ended = run([second])
    step.count_second_try(second)
    return has_ended


def counted(steps: Sequence[Step]) -> str:
    """Return how many tests of some steps passed, failed and were skipped."""
    outcomes = [step.outcomes for step in steps if step.outcomes]
    return (
        f"{sum(each['passed'] for each in outcomes)} passed, "
        f"{sum(len(each['failed']) for each in outcomes)} failed, "
        f"{sum(sum(each['skipped'].values()) for each in outcomes)} skipped"
    )


def summarize(steps: Sequence[Step], took_s: float) -> int:
    """Print how the steps ended and return the exit code."""
    print(f"\n== summary {'=' * 68}", *steps, sep="\n")
    print(f"{took_s:14.1f} s  altogether: {counted(steps)}")
    skipped = sum((Counter(step.outcomes.get("skipped")) for step in steps), Counter[str]())
    for reason, count in skipped.most_common():
        print(f"skipped {count:4}: {reason}")
    for step in steps:
        for test, cause in step.shaky.items():
            print(f"SHAKY   {test} passed only at its second try\n        {cause}")
        for test, cause in step.outcomes.get("failed", {}).items():
            print(f"FAILED  {test}\n        {cause}")
    return int(any(step.verdict == "FAILED" for step in steps))
