"""Podman, a broker and the project of ``docs/containers``, on a network that leads nowhere."""

import os
import shutil
import subprocess
import sys
from contextlib import closing, suppress
from http.client import HTTPConnection
from pathlib import Path

from tests.own_servers import program
from tests.system.guest import ROOT
from tests.system.platforms.ledger import Ledger
from tests.waiting import eventually

EXAMPLES = ROOT / "docs/containers"
SLOW_S = 300
#: The example's schedule gets this period.
PERIOD_S = 30

_PODMAN = """
[containers]
# Podman's defaults are above the hard limits of some machines.
default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
http_proxy = false
[network]
network_backend = "netavark"
network_config_dir = "{room}/networks"
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
runtime = "runc"
tmp_dir = "{room}/tmp"
"""
_STORAGE = '[storage]\ndriver = "overlay"\ngraphroot = "{room}/images"\nrunroot = "{room}/run"\n'


class Site:
    """Logs go to ``room``. ``stack`` ends all that is started."""

    def __init__(self, room, network, stack):
        self.room, self.network, self.stack = room, network, stack
        self.project, self.ledger = room / "shop", Ledger(room / "ledger")
        self.node = network.add_host("node")
        self.env = {"PATH": os.environ["PATH"], "HOME": str(room), "PYTHONPATH": str(ROOT)}

    # --- programs -------------------------------------------------------------------------------

    def _on_node(self, command):
        # 'ip netns exec' would hide the control groups from Podman.
        return ["nsenter", f"--net=/run/netns/{self.node.namespace}", *map(str, command)]

    def attempt(self, *command):
        options = {"env": self.env, "cwd": self.project, "timeout": 3 * SLOW_S, "text": True}
        return subprocess.run(self._on_node(command), capture_output=True, check=False, **options)

    def run(self, *command):
        done = self.attempt(*command)
        assert done.returncode == 0, f"{command}\n{done.stdout}{done.stderr}"
        return done.stdout.strip()

    def spawn(self, name, *command):
        with (self.room / f"{name}.log").open("ab") as log:
            streams = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log}
            return subprocess.Popen(self._on_node(command), env=self.env, cwd=self.room, **streams)

    def serve(self, name, *command):
        process = self.spawn(name, *command)
        self.stack.callback(process.wait)
        self.stack.callback(process.kill)
        return process

    def get(self, address, port, path, headers=(), timeout_s=30):
        """Return the status and the body of a reply; zero without one."""
        with suppress(OSError), closing(HTTPConnection(address, port)) as http:
            http.sock = self.node.connected(address, port)
            http.sock.settimeout(timeout_s)
            http.request("GET", path, headers=dict(headers))
            reply = http.getresponse()
            return reply.status, reply.read()
        return 0, b""

    # --- images ---------------------------------------------------------------------------------

    def set_up(self, base, storage):
        shutil.copytree(EXAMPLES, self.project)
        shutil.copy(Path(__file__).with_name("shop.py"), self.project)
        (self.project / "requirements.txt").write_text("celery\ngevent\nredis\n")
        fleet = self.project / "fleet.toml"
        fleet.write_text(fleet.read_text().replace('"1h"', f'"{PERIOD_S}s"'))
        self.ledger.create()
        for name, text in (("CONTAINERS_CONF", _PODMAN), ("CONTAINERS_STORAGE_CONF", _STORAGE)):
            (storage / name).write_text(text.format(room=storage))
            self.env[name] = str(storage / name)
        self.stack.callback(self.attempt, "podman", "rm", "--all", "--force", "--time=0")
        image = "docker.io/library/python:3.12-slim"
        if self.attempt("podman", "image", "exists", image).returncode:
            path = "ENV=PATH=/usr/local/bin:/usr/sbin:/usr/bin"
            self.run("podman", "import", "--change", path, base, image)
        self._build("--tag=cyme", ROOT)

    def build(self, target, release):
        image = f"shop-{target}:{release}"
        self._build(f"--target={target}", f"--build-arg=RELEASE={release}", f"--tag={image}", ".")
        return image

    def _build(self, *arguments):
        limits = ("--ulimit=nofile=4096:4096", "--ulimit=nproc=4096:4096")
        self.run("podman", "build", "--network=none", "--pull=never", *limits, *arguments)

    # --- the broker -----------------------------------------------------------------------------

    def start_broker(self, kind):
        address = self.node.address
        if kind == "redis":
            self.serve(kind, program("redis-server"), "--requirepass", "shop", "--save", "")
            port, url = 6379, f"redis://:shop@{address}:6379/0"
        else:
            self._start_rabbitmq()
            port, url = 5672, f"amqp://shop:shop@{address}:5672//"
        self.env["CELERY_BROKER_URL"] = url
        self.await_port(address, port)

    def _start_rabbitmq(self):
        server = program("/usr/lib/rabbitmq/bin/rabbitmq-server")
        (self.room / "rabbitmq.conf").write_text("default_user = shop\ndefault_pass = shop\n")
        (self.room / "plugins").write_text("[].")
        self.env |= {
            "RABBITMQ_NODENAME": "shop@localhost",
            "RABBITMQ_CONF_ENV_FILE": os.devnull,
            "RABBITMQ_CONFIG_FILE": str(self.room / "rabbitmq.conf"),
            "RABBITMQ_ENABLED_PLUGINS_FILE": str(self.room / "plugins"),
            "RABBITMQ_MNESIA_BASE": str(self.room / "rabbitmq"),
            "RABBITMQ_LOG_BASE": str(self.room),
        }
        # Erlang's port mapper is a daemon, and ends with the namespace.
        self.serve("rabbitmq", "unshare", "--pid", "--kill-child", "--mount-proc", server)

    def await_port(self, address, port):
        def listens():
            with suppress(OSError), self.node.connected(address, port):
                return True
            return False

        eventually(listens, SLOW_S)

    def send(self, task, seconds, times=1, queue="celery"):
        """Return the ids of the sent tasks."""
        call = f"app.send_task('shop.{task}', [{seconds}], queue={queue!r})"
        sending = f"{call}.id for _ in range({times})"
        return self.run(sys.executable, "-Bc", f"from shop import app; print(*({sending}))").split()

    def begin_task(self, seconds):
        """Return the run of a new task when it has started."""
        (sent,) = self.send("export", seconds)
        return eventually(lambda: self.ledger.runs(id=sent), SLOW_S)[0]
