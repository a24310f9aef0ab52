"""One node of a RabbitMQ on loopback."""

from __future__ import annotations

import os
import socket
import time
from dataclasses import dataclass
from pathlib import Path

import psutil

from benchmarks.run import TIMEOUT_S, BenchmarkFailed, Run

#: By default, Erlang has a scheduler for each processor, and each one spins while it waits.
_FRUGAL = "+S 1:1 +sbwt none +sbwtdcpu none +sbwtdio none"
_ON_LOOPBACK = "-kernel inet_dist_use_interface {127,0,0,1}"


@dataclass(frozen=True, slots=True, kw_only=True)
class Node:
    run: Run
    program: Path
    name: str
    data: Path
    port: int  # for clients
    distribution_port: int  # for other nodes and for calls
    epmd_port: int  # the same for all nodes of a cluster

    @property
    def address(self) -> str:
        return f"{self.name}@localhost"

    def configure(self, settings: dict[str, object]) -> None:
        self._file("plugins").write_text("[].")
        settings = {"listeners.tcp.1": f"127.0.0.1:{self.port}", **settings}
        lines = (f"{name} = {value}\n" for name, value in settings.items())
        self._file("conf").write_text("".join(lines))

    def launch(self) -> psutil.Popen:
        """Return when the node takes connections."""
        process = self.run.spawn(self.name, self.program, variables=self._variables())
        self.run.wait_until(lambda: process.poll() is not None or self._listens(), "a node listens")
        if process.poll() is not None:
            raise BenchmarkFailed(f"RabbitMQ has ended. See {self.name}.log.")
        return process

    def server(self) -> psutil.Process:
        # RabbitMQ writes the file again while it starts, and it is empty then for a moment.
        deadline = time.monotonic() + TIMEOUT_S
        while not (pid := self._file("pid").read_text()) and time.monotonic() < deadline:
            time.sleep(0.01)
        return psutil.Process(int(pid))

    def call(self, function: str) -> None:
        """Call a function as ``rabbitmqctl`` does, which needs seconds of a processor to start."""
        beside = self.program.parent.parent / "lib/erlang/bin/erl_call"
        program = beside if beside.exists() else "erl_call"
        arguments = ("-address", f"127.0.0.1:{self.distribution_port}", "-a", function)
        process = self.run.spawn("erl_call", program, *arguments, variables=self._variables())
        if process.wait(TIMEOUT_S):
            raise BenchmarkFailed(f"RabbitMQ has refused {function}. See erl_call.log.")

    def _listens(self) -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0

    def _file(self, suffix: str) -> Path:
        return self.run.directory / f"{self.name}.{suffix}"

    def _variables(self) -> dict[str, str]:
        return {
            "PATH": f"{self.program.parent}{os.pathsep}{os.environ['PATH']}",
            "HOME": str(self.run.directory),
            "ERL_EPMD_ADDRESS": "127.0.0.1",
            "ERL_EPMD_PORT": str(self.epmd_port),
            "RABBITMQ_NODENAME": self.address,
            "RABBITMQ_DIST_PORT": str(self.distribution_port),
            "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": f"{_FRUGAL} {_ON_LOOPBACK}",
            "RABBITMQ_MNESIA_BASE": str(self.data),
            "RABBITMQ_LOG_BASE": str(self.run.directory),
            "RABBITMQ_PID_FILE": str(self._file("pid")),
            "RABBITMQ_CONFIG_FILE": str(self._file("conf")),
            "RABBITMQ_ENABLED_PLUGINS_FILE": str(self._file("plugins")),
            "RABBITMQ_CONF_ENV_FILE": os.devnull,
        }
