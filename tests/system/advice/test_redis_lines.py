"""Each line for ``redis-cli`` has its effect, on each kind of way to the server."""

import os
import pty
import select
import subprocess
import termios
import time
from contextlib import contextmanager, suppress

import pytest
import redis

from cyme.brokers.urls import tool_options
from cyme.models.broker import Broker
from cyme.watching.diagnosis.rules.remedies import ToolLine
from tests import own_servers
from tests.waiting import eventually

pytestmark = pytest.mark.long

PASSWORD = " it's $ecret\\"
IN_URL = "%20it%27s%20%24ecret%5C"


@contextmanager
def on_a_port(directory, login="", *options):
    port = own_servers.free_port()
    with own_servers.redis_server(directory, *options, port=port):
        yield f"redis://{login}127.0.0.1:{port}/1"


def with_a_password(directory):
    return on_a_port(directory, f":{IN_URL}@", "--requirepass", PASSWORD)


def with_a_user(directory):
    user = ("--user", "ada", "on", f">{PASSWORD}", "~*", "+@all")
    return on_a_port(directory, f"ada:{IN_URL}@", "--requirepass", "another", *user)


@contextmanager
def over_tls(directory):
    with own_servers.redis_over_tls(directory) as (port, authority):
        yield f"rediss://localhost:{port}/1?ssl_ca_certs={authority}"


@contextmanager
def on_a_socket(directory):
    with own_servers.redis_on_a_socket(directory) as path:
        yield f"redis+socket://{path}?db=1"


class Server:
    def __init__(self, url):
        self.address = tool_options(Broker(url))
        self.client = redis.Redis.from_url(url.replace("redis+socket", "unix"))

    def run(self, line, shell="sh", **values):
        """Run a line in a terminal, type the password when it asks, and return the screen."""
        ours, theirs = pty.openpty()
        termios.tcsetwinsize(ours, (24, 80))  # or redis-cli asks the terminal for its width
        command = [shell, "-c", line.at(self.address, **values)]
        terminal = dict.fromkeys(("stdin", "stdout", "stderr"), theirs)
        process = subprocess.Popen(command, env=os.environ | {"TERM": "xterm"}, **terminal)
        os.close(theirs)
        screen = b""
        is_typed = False
        deadline = time.monotonic() + 30
        with suppress(OSError):  # the terminal closes with the shell
            while time.monotonic() < deadline:
                if select.select([ours], [], [], 0.2)[0]:
                    screen += os.read(ours, 65536)
                elif b"assword:" in screen and not is_typed:
                    is_typed = bool(os.write(ours, f"{PASSWORD}\r".encode()))
        os.close(ours)
        try:
            assert process.wait(5) == 0, screen
        finally:
            process.kill()
        return screen.decode()


@pytest.fixture(
    scope="module", params=[on_a_port, with_a_password, with_a_user, over_tls, on_a_socket]
)
def server(request, tmp_path_factory):
    own_servers.program("redis-cli")
    with request.param(tmp_path_factory.mktemp("r")) as url:
        server = Server(url)
        with server.client:
            eventually(lambda: own_servers.answers(server.client))
            yield server


@pytest.mark.cure(ToolLine.REDIS_MEMORY, ToolLine.REDIS_DISK, ToolLine.REDIS_ROLE)
def test_the_lines_that_show_the_state(server):
    assert "maxmemory:" in server.run(ToolLine.REDIS_MEMORY)
    assert "rdb_last_bgsave_status:" in server.run(ToolLine.REDIS_DISK)
    assert "role:master" in server.run(ToolLine.REDIS_ROLE)


@pytest.mark.cure(ToolLine.LARGEST_KEYS)
def test_the_line_that_shows_the_largest_keys(server):
    server.client.set("the-cache", "x" * 1000)
    assert "the-cache" in server.run(ToolLine.LARGEST_KEYS, database=1)


@pytest.mark.cure(ToolLine.RAISE_MAXMEMORY, ToolLine.SPARE_QUEUES, ToolLine.KEEP_DATA)
def test_the_lines_that_change_a_setting_change_no_other(server):
    before = server.client.config_get()
    server.run(ToolLine.RAISE_MAXMEMORY, megabytes=200)
    server.run(ToolLine.SPARE_QUEUES)
    server.run(ToolLine.KEEP_DATA)
    assert dict(server.client.config_get().items() - before.items()) == {
        "maxmemory": str(200 * 2**20),
        "maxmemory-policy": "volatile-lru",
        "appendonly": "yes",
    }


@pytest.mark.cure(ToolLine.EXPIRE_RESULTS)
@pytest.mark.parametrize("shell", ["sh", "bash"])
def test_stored_results_expire_and_no_other_key_does(server, shell):
    ids = ["1", "with a space", 'with a " and a\nDEL celery']
    results = [f"{prefix}celery-task-meta-{each}" for each in ids for prefix in ("", "shop:")]
    server.client.mset(dict.fromkeys([*results, "celery"], "x"))
    assert PASSWORD not in server.run(ToolLine.EXPIRE_RESULTS, shell, database=1, seconds=200)
    assert all(0 < server.client.ttl(each) <= 200 for each in results)
    assert server.client.ttl("celery") == -1


@pytest.mark.parametrize("url", ["sentinel://:hush@one/0", "redis://one/0;redis://two/0"])
def test_there_is_no_line_if_the_url_does_not_name_the_server(url):
    lines = [each for each in ToolLine if "{redis}" in each.value]
    assert {each.at(tool_options(Broker(url))) for each in lines} == {""}
