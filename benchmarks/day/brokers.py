"""The broker of one side: its process, its faults, and what the clients use of it."""

from __future__ import annotations

import json
import re
import shutil
import socket
import struct
import time
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from threading import RLock

import kombu
import psutil
import redis

from benchmarks.day import hosts
from benchmarks.day.network import Proxy, reserved_port
from benchmarks.day.nodes import Node
from benchmarks.day.programs import server_of
from benchmarks.run import TIMEOUT_S, Run
from tests.support.days import Fault, FaultKind, Setup
from tests.support.days.chance import stream
from tests.support.days.setups import SMALL_PLAN_BYTES

WEEK_S = 7 * 86_400


class Broker(ABC):
    """A server on loopback, which ends with its run."""

    url: str  # for the workers, at the set-up's distance and with its permissions
    watch_url: str  # the same with all permissions
    direct_url: str  # for the sender and the readers
    process: psutil.Popen
    spare_connections = 0  # what a small plan allows beyond the needs of its set-up

    def __init__(self, run: Run, setup: Setup, name: str = "broker") -> None:
        self._run = run
        self._setup = setup
        self._name = name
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

    def dead_letters(self) -> int:
        """Return the number of messages that the host's policy has collected."""
        return 0

    def unacknowledged(self) -> set[str]:
        """Return the tasks that it keeps for a worker, even if that worker has ended."""
        return set()

    def _set_urls(self, template: str, administrator: str, port: int, direct_port: int) -> None:
        self.direct_url = template.format(f"{administrator}127.0.0.1:{direct_port}")
        self.url = self.watch_url = template.format(f"{administrator}127.0.0.1:{port}")
        if hosts.is_restricted(self._setup):
            self.url = template.format(f"{hosts.USER}:{hosts.PASSWORD}@127.0.0.1:{port}")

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
            port = Proxy([port], self._setup.round_trip_s).start()
        self._set_urls("redis://{}/0", "", port, self._port)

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
            options["maxclients"] = self._setup.small_plan_connections + self.spare_connections
        words = [word for name, value in options.items() for word in (f"--{name}", str(value))]
        words += hosts.redis_arguments(self._setup)
        self.process = self._run.spawn(self._name, server_of(self._setup.broker), *words)
        self._run.wait_until(self._answers, "Redis answers")

    def unacknowledged(self) -> set[str]:
        entries = map(json.loads, self._client.hvals("unacked"))
        return {message["headers"]["id"] for message, *_ in entries}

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
    """Its commands are the AMQP methods that pass the proxy.

    In a cluster, the sender uses the first node. The proxy prefers the last, which gets lost.
    """

    def start(self) -> None:
        self._methods = 0
        self._nodes = self._configured_nodes()
        self._launch()
        if self._setup.policy == "dead-letters":
            self._collect_dead_letters()
        ports = [each.port for each in reversed(self._nodes)]
        self._proxy = Proxy(ports, self._setup.round_trip_s, lambda: _Frames(self._count_method))
        self._set_urls("amqp://{}//", "guest:guest@", self._proxy.start(), ports[-1])
        if self._setup.idle_limit_s:
            self._proxy.close_idle_connections(self._setup.idle_limit_s)

    def suffer(self, fault: Fault) -> None:
        node = self._nodes[-1]
        if fault.kind is FaultKind.ALARM:
            node.call("vm_memory_monitor set_vm_memory_high_watermark [0.0001]")
            time.sleep(fault.duration_s)
            node.call("vm_memory_monitor set_vm_memory_high_watermark [0.4]")
        elif fault.kind is FaultKind.NODE_LOSS:
            node.call("rabbit stop")
            time.sleep(fault.duration_s)
            node.call("rabbit start")
        else:
            super().suffer(fault)

    def dead_letters(self) -> int:
        return self._collect_dead_letters() if self._setup.policy == "dead-letters" else 0

    def _collect_dead_letters(self) -> int:
        """Declare the queue of dead letters, and return its length."""
        exchange = kombu.Exchange(hosts.DEAD_LETTERS, "fanout")
        with kombu.Connection("127.0.0.1", port=self._nodes[0].port) as connection:
            queue = kombu.Queue(hosts.DEAD_LETTERS, exchange, channel=connection.default_channel)
            queue.declare()
            return int(queue.queue_declare(passive=True).message_count)

    def _configured_nodes(self) -> list[Node]:
        # RabbitMQ 4 declares nothing unless most of its nodes run.
        cluster_size = 3 if self._setup.broker == "rabbitmq-4.2" else 2
        epmd_port = self._new_port()
        nodes = [
            Node(
                run=self._run,
                program=server_of(self._setup.broker),
                name=f"{self._name}{number}",
                data=self._data,
                port=self._new_port(),
                distribution_port=self._new_port(),
                epmd_port=epmd_port,
            )
            for number in range(cluster_size if self._setup.is_cluster else 1)
        ]
        definitions = self._run.directory / f"{self._name}.json"
        definitions.write_text(json.dumps(hosts.rabbitmq_definitions(self._setup)))
        settings: dict[str, object] = {"consumer_timeout": WEEK_S * 1000}
        if self._setup.policy == "quorum":
            settings["default_queue_type"] = "quorum"
        nodes[0].configure({**settings, "load_definitions": definitions})
        settings["cluster_formation.peer_discovery_backend"] = "classic_config"
        for number, node in enumerate(nodes):
            settings[f"cluster_formation.classic_config.nodes.{number}"] = node.address
            if number:
                node.configure(settings)
        return nodes

    def _launch(self) -> None:
        self.process, *_ = [each.launch() for each in self._nodes]

    def _server(self) -> psutil.Process:
        return self._nodes[0].server()

    def _drop(self, fault: Fault) -> None:
        assert fault.kind is FaultKind.DISCONNECT
        self._proxy.disconnect()

    def _read(self) -> tuple[dict[str, int], dict[str, int]]:
        server = self._server()
        totals = {"commands": self._methods, "written": server.io_counters().write_bytes}
        return totals, {"connections": len(self._proxy.clients), "memory": server.memory_info().rss}

    def _count_method(self) -> None:
        self._methods += 1


class _Frames:
    """Reads what one client sends to RabbitMQ."""

    _GREETING = b"AMQP\x00\x00\x09\x01"
    _HEAD = struct.Struct(">BHI")
    _METHOD_FRAME = 1
    #: The frame of ``connection.tune-ok``, up to the interval of the heartbeat that follows.
    _TUNE_OK = re.compile(rb"\x01\0\0\0\0\0\x0c\0\x0a\0\x1f.{6}(..)", re.DOTALL)

    def __init__(self, on_method: Callable[[], None]) -> None:
        self._on_method = on_method
        self._rest = b""
        self._offset = len(self._GREETING)
        self.has_heartbeat = False

    def read(self, chunk: bytes) -> None:
        data = self._rest + chunk
        offset = self._offset
        while offset + self._HEAD.size <= len(data):
            kind, _, size = self._HEAD.unpack_from(data, offset)
            if kind == self._METHOD_FRAME:
                self._on_method()
            if tune_ok := self._TUNE_OK.match(data, offset):
                self.has_heartbeat = any(tune_ok[1])
            offset += self._HEAD.size + size + 1
        self._rest = data[offset:]
        self._offset = max(0, offset - len(data))
