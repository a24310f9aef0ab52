"""The broker of one side: its process, its faults, and what the clients use of it."""

from __future__ import annotations

import os
import shutil
import socket
import struct
import time
from abc import ABC, abstractmethod
from collections import Counter
from contextlib import suppress
from threading import RLock

import psutil
import redis

from benchmarks.day.network import Proxy, Tap, reserved_port
from benchmarks.day.programs import server_of
from benchmarks.run import TIMEOUT_S, Run
from cyme.testing.days import Fault, FaultKind, Setup
from cyme.testing.days.chance import stream
from cyme.testing.days.setups import SMALL_PLAN_BYTES

WEEK_S = 7 * 86_400


class Broker(ABC):
    """A server on loopback, which ends with its run."""

    url: str  # for the workers and the branch, at the set-up's distance
    direct_url: str  # for the sender
    process: psutil.Popen

    def __init__(self, run: Run, setup: Setup, name: str = "broker") -> None:
        self._run, self._setup, self._name = run, setup, name
        self._data = run.directory / name
        self._reservations: list[socket.socket] = []
        self._before_restart = Counter[str]()
        self._no_fault = RLock()
        self.peaks = Counter[str]()

    @abstractmethod
    def start(self) -> None:
        """Return when the server takes connections."""

    def sample(self) -> Counter[str]:
        """Update the peaks, and return the totals since the first start."""
        with self._no_fault:
            totals, levels = self._read()
            self.peaks |= Counter(levels)
            return self._before_restart + Counter(totals)

    def suffer(self, fault: Fault) -> None:
        """Return when the fault is over."""
        with self._no_fault:
            if fault.kind is FaultKind.PAUSE:
                self._server().suspend()
                time.sleep(fault.duration_s)
                self._server().resume()
            elif fault.kind in {FaultKind.RESTART, FaultKind.DATA_LOSS}:
                self._restart(fault)
            else:
                self._drop(fault)

    def _restart(self, fault: Fault) -> None:
        self._before_restart = self.sample()
        self._server().terminate()
        self.process.wait(TIMEOUT_S)
        if fault.kind is FaultKind.DATA_LOSS:
            shutil.rmtree(self._data)
        time.sleep(fault.duration_s)
        self._launch()
        self._before_restart.subtract(self._read()[0])

    def _new_port(self) -> int:
        self._reservations.append(reserved_port())
        return int(self._reservations[-1].getsockname()[1])

    def _server(self) -> psutil.Process:
        return self.process

    @abstractmethod
    def _launch(self) -> None: ...

    @abstractmethod
    def _drop(self, fault: Fault) -> None:
        """Drop connections or keys."""

    @abstractmethod
    def _read(self) -> tuple[dict[str, int], dict[str, int]]:
        """Return the figures that only grow, and those that go up and down."""


class Redis(Broker):
    """Redis or Valkey. Its commands include those within scripts."""

    def start(self) -> None:
        port = self._port = self._new_port()
        self._client = redis.Redis(
            "127.0.0.1", port, socket_timeout=TIMEOUT_S, protocol=2, retry=None
        )
        self._readings = 0
        self._launch()
        if self._setup.round_trip_s:
            port = Proxy(port, self._setup.round_trip_s).start()
        self.url, self.direct_url = (f"redis://127.0.0.1:{each}/0" for each in (port, self._port))

    def _launch(self) -> None:
        self._data.mkdir(exist_ok=True)
        options = {
            "bind": "127.0.0.1",
            "port": self._port,
            "dir": self._data,
            "save": "",
            # The size of this file is what a disk or a replica would get.
            "appendonly": "yes",
            "appendfsync": "no",
            "auto-aof-rewrite-percentage": 0,
            # A title would overwrite the variable by which the run finds its processes.
            "set-proc-title": "no",
        }
        if self._setup.is_small_plan:
            options["maxmemory"] = SMALL_PLAN_BYTES
            options["maxclients"] = self._setup.small_plan_connections
        words = (word for name, value in options.items() for word in (f"--{name}", str(value)))
        self.process = self._run.spawn(self._name, server_of(self._setup.broker), *words)
        self._run.wait_until(self._answers, "Redis answers")

    def _answers(self) -> bool:
        with suppress(redis.ConnectionError):
            return bool(self._client.ping())
        return False

    def _drop(self, fault: Fault) -> None:
        if fault.kind is FaultKind.DISCONNECT:
            for kind in ("normal", "pubsub"):
                self._client.client_kill_filter(_type=kind, skipme=True)
            return
        # A key's name decides, so both sides lose the same ones of Celery's keys.
        keys = self._client.keys()
        if evicted := [key for key in keys if stream(0, f"{fault.at_s} {key}").happens(0.5)]:
            self._client.delete(*evicted)
            with (self._run.directory / "evicted").open("ab") as file:
                file.writelines(key + b"\n" for key in evicted)

    def _read(self) -> tuple[dict[str, int], dict[str, int]]:
        info = self._client.info()
        totals = {
            "commands": info["total_commands_processed"] - self._readings,
            "written": info["aof_current_size"],
            "refused": info["rejected_connections"],
        }
        self._readings += 1
        return totals, {"connections": info["connected_clients"] - 1, "memory": info["used_memory"]}


class RabbitMQ(Broker):
    """Its commands are the AMQP methods that pass the proxy."""

    _GREETING = b"AMQP\x00\x00\x09\x01"
    _FRAME_HEAD = struct.Struct(">BHI")
    _METHOD_FRAME = 1

    def start(self) -> None:
        self._port, self._methods = self._new_port(), 0
        home = self._run.directory
        (home / "plugins").write_text("[].")
        (home / "rabbitmq.conf").write_text(
            f"listeners.tcp.1 = 127.0.0.1:{self._port}\nconsumer_timeout = {WEEK_S * 1000}\n"
        )
        self._variables = {
            "PATH": f"{server_of(self._setup.broker).parent}{os.pathsep}{os.environ['PATH']}",
            "HOME": str(home),
            "ERL_EPMD_ADDRESS": "127.0.0.1",
            "ERL_EPMD_PORT": str(self._new_port()),
            "RABBITMQ_NODENAME": "day@localhost",
            "RABBITMQ_DIST_PORT": str(self._new_port()),
            "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": "-kernel inet_dist_use_interface {127,0,0,1}",
            "RABBITMQ_MNESIA_BASE": str(self._data),
            "RABBITMQ_LOG_BASE": str(home),
            "RABBITMQ_PID_FILE": str(home / "rabbitmq.pid"),
            "RABBITMQ_CONFIG_FILE": str(home / "rabbitmq"),
            "RABBITMQ_ENABLED_PLUGINS_FILE": str(home / "plugins"),
            "RABBITMQ_CONF_ENV_FILE": os.devnull,
        }
        self._launch()
        self._proxy = Proxy(self._port, self._setup.round_trip_s, self._method_counter)
        ports = (self._proxy.start(), self._port)
        self.url, self.direct_url = (f"amqp://guest:guest@127.0.0.1:{each}//" for each in ports)

    def _launch(self) -> None:
        program = server_of(self._setup.broker)
        self.process = self._run.spawn(self._name, program, variables=self._variables)
        self._run.wait_until(self._listens, "RabbitMQ listens")

    def _listens(self) -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self._port)) == 0

    def _server(self) -> psutil.Process:
        return psutil.Process(int((self._run.directory / "rabbitmq.pid").read_text()))

    def _drop(self, fault: Fault) -> None:
        assert fault.kind is FaultKind.DISCONNECT
        self._proxy.disconnect()

    def _read(self) -> tuple[dict[str, int], dict[str, int]]:
        server = self._server()
        totals = {"commands": self._methods, "written": server.io_counters().write_bytes}
        return totals, {"connections": len(self._proxy.clients), "memory": server.memory_info().rss}

    def _method_counter(self) -> Tap:
        rest, offset = b"", len(self._GREETING)

        def count(chunk: bytes) -> None:
            nonlocal rest, offset
            data = rest + chunk
            while offset + self._FRAME_HEAD.size <= len(data):
                kind, _, size = self._FRAME_HEAD.unpack_from(data, offset)
                self._methods += kind == self._METHOD_FRAME
                offset += self._FRAME_HEAD.size + size + 1
            rest, offset = data[offset:], max(0, offset - len(data))

        return count
