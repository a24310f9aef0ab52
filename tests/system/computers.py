"""Hosts on which a user types commands: each has its own network and its own home."""

from __future__ import annotations

import json
import os
import re
import signal
import subprocess
import sys
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

from tests.system.branches import clean_environment
from tests.system.hosts import Host, Network, network
from tests.waiting import eventually

COMMAND_TIMEOUT_S = 120.0


@dataclass
class Computer:
    host: Host
    home: Path

    @property
    def directory(self):
        """The directory of a branch that ``init`` or ``join`` has set up."""
        return self.home / ".local/state/cyme/branch"

    def environment(self, **variables):
        path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
        return {**clean_environment(self.home), "PATH": path, **variables}

    def run(self, *command, stdin="", **variables):
        return subprocess.run(
            self.host.command(*map(str, command)),
            cwd=self.home,
            env=self.environment(**variables),
            input=stdin,
            capture_output=True,
            text=True,
            timeout=COMMAND_TIMEOUT_S,
            check=False,
        )

    def output(self, *command, **options):
        """Run a command that must succeed."""
        done = self.run(*command, **options)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def items(self, kind, **variables):
        return json.loads(self.output("cyme", "get", kind, "-o", "json", **variables))["items"]

    def alive(self, **variables):
        return sum(each["state"] == "alive" for each in self.items("branches", **variables))

    def invitation(self, *options, **variables):
        return self.output("cyme", "invite", *options, **variables).split()[-1]

    def files(self):
        """Return the content of each file below the home."""
        return {path: path.read_bytes() for path in self.home.rglob("*") if path.is_file()}

    def pids(self):
        """Return the processes in its namespace, all of which this test has started."""
        command = ["ip", "netns", "pids", self.host.namespace]
        found = subprocess.run(command, capture_output=True, text=True, check=False)
        return [int(each) for each in found.stdout.split()]

    def kill_all(self):
        for _ in range(2):  # a process may have forked meanwhile
            for pid in self.pids():
                with suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
        eventually(lambda: not self.pids())


@dataclass
class Office:
    """Computers on a network without multicast, with a broker that all can reach."""

    network: Network
    room: Path
    broker: str
    computers: list[Computer] = field(default_factory=list)

    def computer(self, name):
        (self.room / name).mkdir()
        self.computers.append(Computer(self.network.add_host(name), self.room / name))
        return self.computers[-1]

    def power_off(self, computer):
        others = [each for each in self.network.hosts if each is not computer.host]
        self.network.cut(computer.host, *others)
        computer.kill_all()


@contextmanager
def office(room):
    with network(room) as made:
        made.drop_multicast()
        found = Office(made, room, made.add_redis())
        try:
            yield found
        finally:
            for each in found.computers:
                each.kill_all()


def token_after(command, printed):
    """Return the token of a line that ``init`` has printed."""
    (token,) = re.findall(rf"^  {command} (\S+)$", printed, re.MULTILINE)
    return token
