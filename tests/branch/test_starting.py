import os
import signal
import socket
import sqlite3
import ssl
from http.client import HTTPSConnection
from pathlib import Path

import pytest

from cyme.branch.registry import running
from cyme.branch.systemd import ServiceManager
from tests.branch.running import NO_BROKER, RUN_TIMEOUT_S, refused, run, start_refused
from tests.certificates import self_signed
from tests.waiting import eventually

pytestmark = pytest.mark.processes

NOBODY = 65534


@pytest.fixture
def notifications(home):
    """Yield the address of a service manager, and what it hears."""
    path = str(home / "notify")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as receiver:
        receiver.bind(path)
        receiver.settimeout(RUN_TIMEOUT_S)
        yield path, receiver


def test_a_branch_comes_up_is_alone_and_goes_down(program):
    home, state = program.home, program.home / "state"
    secret = NO_BROKER.replace("//", "//user:hushhush@")
    program.start("-i", "one", "--state-dir", "state", broker=secret, is_copy=False)
    assert program.get("/readyz") == 200
    assert program.has_logged(
        f"branch 'one' is ready: HTTP http://127.0.0.1:{program.port}", str(program.directory)
    )
    assert program.has_logged("the branch keeps trying", "redis://user:********@127.0.0.1:1/0")
    (found,) = running(state)
    assert (found.id, found.pid, found.token) == ("one", program.pid, program.admin_token)
    assert found.url == f"http://127.0.0.1:{program.port}"

    start_refused(home, 4, f"the process id {program.pid}", "--instance-dir")
    refused(_detach(program), 5, f"127.0.0.1:{program.port} is in use")
    assert not (home / "branch.pid").exists()
    assert program.get("/ping/") == 200

    assert program.stop() == 0
    assert program.has_logged(
        "its workers keep running, and the next start adopts them", "has stopped"
    )
    assert "Traceback" not in program.text
    assert "hushhush" not in program.text
    assert list((state / "branches").iterdir()) == []

    start_refused(home, 3, "belongs to branch 'one'", "'two'", arguments=["-i", "two"])

    database = sqlite3.connect(program.directory / "cyme.sqlite")
    changed = database.execute("UPDATE cyme_meta SET value = '9999' WHERE name = 'schema'")
    assert changed.rowcount == 1
    database.commit()
    database.close()
    start_refused(home, 6, "has schema 9999", "Nothing was changed")


def test_what_only_a_start_finds_out_is_refused(home):
    with socket.create_server(("127.0.0.1", 0)) as busy:
        port = busy.getsockname()[1]
        words = (f"127.0.0.1:{port} is in use by another program", "Choose another port")
        start_refused(home, 5, *words, address=f":{port}")
    start_refused(home, 2, "--workdir: cannot change to /no", arguments=["--workdir", "/no"])
    start_refused(home, 2, "/no.pem", "No such file", arguments=["--tls-cert", "/no.pem"])
    assert not (home / "branch").exists()


@pytest.mark.long
def test_a_directory_in_which_a_file_cannot_be_written_is_reported_as_any_other(home):
    (home / "branch").mkdir(mode=0o700)
    (home / "branch" / "cluster.json").mkdir()
    start_refused(home, 3, "cluster.json cannot be written")


def test_tokens_are_asked_for_on_an_address_for_other_machines(program, command):
    program.start("--insecure", host="0.0.0.0")
    assert program.get("/") == 401
    assert program.get("/", program.admin_token) == 200
    assert program.has_logged("tokens and passwords are sent unencrypted")
    made = command("token", "create", "watch", "-r", "viewer", "-D", "branch").stdout.strip()
    eventually(lambda: program.get("/", made) == 200)
    # What a terminal that is closed sends stops a branch that logs there.
    program.send(signal.SIGHUP)
    assert program.wait() == 0
    assert program.has_logged("has stopped")


def test_tls_and_tokens_open_an_address_for_other_machines(program):
    self_signed(program.home)
    files = ("--tls-cert", program.home / "cert.pem", "--tls-key", program.home / "key.pem")
    program.start(*files, host="0.0.0.0", wait=False)
    eventually(lambda: program.has_logged("is ready: HTTP https://"), RUN_TIMEOUT_S)
    trust = ssl.create_default_context(cafile=program.home / "cert.pem")
    for headers, status in (({}, 401), ({"Authorization": f"Bearer {program.admin_token}"}, 200)):
        connection = HTTPSConnection("localhost", program.port, timeout=10, context=trust)
        connection.request("GET", "/", headers=headers)
        assert connection.getresponse().status == status
        connection.close()
    assert not program.has_logged("are sent unencrypted")


def test_settings_come_from_a_file(program):
    file = program.home / "cyme.toml"
    file.write_text("id = 'from-file'\nloglevel = 'warning'\nrequire-token = true\n")
    program.start("-l", "info", variables={"CYME_CONFIG": str(file)})
    assert program.has_logged("branch 'from-file' is ready", str(file))
    # Asked for on loopback too, where that is wished.
    assert program.get("/") == 401
    assert program.get("/", program.admin_token) == 200


def test_the_service_manager_hears_of_the_start_the_life_and_the_end(program, notifications):
    address, receiver = notifications
    program.start(variables={"NOTIFY_SOCKET": address, "WATCHDOG_USEC": "300000"}, wait=False)
    first = receiver.recv(4096).decode().splitlines()
    assert "READY=1" in first
    assert f"MAINPID={program.pid}" in first
    assert program.get("/readyz") == 200
    assert receiver.recv(4096) == b"WATCHDOG=1"
    assert receiver.recv(4096) == b"WATCHDOG=1"
    program.send(signal.SIGTERM)
    while not (last := receiver.recv(4096)).startswith(b"STOPPING=1"):
        assert last == b"WATCHDOG=1"
    while (last := receiver.recv(4096)) == b"WATCHDOG=1":
        pass
    assert last == b"EXTEND_TIMEOUT_USEC=60000000"
    assert program.wait() == 0


def test_a_service_manager_that_is_gone_does_no_harm(caplog):
    manager = ServiceManager("@nobody-listens-here", watchdog_s=None)
    manager.ready()
    assert "cannot notify the service manager" in caplog.text


def test_a_second_signal_ends_it_at_once(program):
    # It waits for a request under way, which this client never ends.
    program.start()
    with socket.create_connection(("127.0.0.1", program.port)) as client:
        client.sendall(
            b"PUT /foo/ HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n"
            b"Content-Length: 5\r\nExpect: 100-continue\r\n\r\n"
        )
        assert client.recv(1024).startswith(b"HTTP/1.1 100")
        program.send(signal.SIGTERM)
        eventually(lambda: program.has_logged("SIGTERM: stopping"))
        program.send(signal.SIGINT)
        assert program.wait() == 1
    assert program.has_logged("ending at once")
    assert not program.has_logged("has stopped")


def test_a_signal_during_the_start_ends_it(program):
    # A broker that accepts and never answers is waited for some seconds.
    with socket.create_server(("127.0.0.1", 0)) as silent:
        broker = f"redis://127.0.0.1:{silent.getsockname()[1]}/0"
        program.start("-l", "debug", wait=False, broker=broker)
        eventually(lambda: program.has_logged("checking the broker"))
        program.send(signal.SIGTERM)
        assert program.wait() == 0
    assert program.has_logged("stopped before the branch was ready")


def test_a_hang_up_opens_the_log_anew(program):
    log = program.home / "branch.log"
    program.start("-f", log)
    assert log.stat().st_mode & 0o777 == 0o600
    log.rename(program.home / "branch.log.1")
    program.send(signal.SIGHUP)
    eventually(lambda: log.exists() and "reopened" in log.read_text())
    assert program.stop() == 0
    assert "has stopped" in log.read_text()
    assert program.text == ""


def test_its_own_log_is_kept_small(program):
    log = program.home / "branch.log"
    program.start("-f", log, "-l", "debug", "--log-size", "1K")
    eventually(log.with_name("branch.log.1").exists)


def test_umask_and_workdir_are_taken_on_and_a_pid_file_holds_the_pid(program):
    workdir = program.home / "elsewhere"
    workdir.mkdir()
    path = workdir / "branch.pid"
    program.start("--umask", "077", "--workdir", workdir, "--pidfile", "branch.pid", "-D", "branch")
    assert path.read_text() == f"{program.pid}\n"
    assert path.stat().st_mode & 0o777 == 0o600
    assert (workdir / "branch" / "admin.token").exists()
    words = (f"The process {program.pid}", "still runs")
    start_refused(program.home, 4, *words, arguments=["--pidfile", str(path)])
    assert path.read_text() == f"{program.pid}\n"
    assert program.stop() == 0
    assert not path.exists()


@pytest.mark.skipif(os.getuid() != 0, reason="only root can become somebody else")
def test_it_takes_on_a_group_before_it_opens_its_directory(program):
    program.start("--gid", NOBODY)
    status = Path(f"/proc/{program.pid}/status").read_text()
    assert f"Gid:\t{NOBODY}\t{NOBODY}\t{NOBODY}\t{NOBODY}" in status
    assert (program.directory / "admin.token").stat().st_gid == NOBODY


def test_without_http_it_serves_none(program):
    program.start("--without-http", wait=False)
    eventually(lambda: program.has_logged("is ready: HTTP none"))
    with pytest.raises(ConnectionRefusedError):
        program.get("/ping/")
    assert program.stop() == 0


@pytest.mark.long
def test_a_branch_in_the_background_is_ready_when_the_command_returns(program):
    done = _detach(program)
    assert done.returncode == 0, done.stderr
    pid = int((program.home / "branch.pid").read_text())
    try:
        assert program.get("/readyz") == 200
        assert os.getsid(pid) == pid
        assert done.stderr.count("Did you mean CYME_BROKER?") == 1
        assert "is ready" in (program.directory / "cyme-branch.log").read_text()
    finally:
        os.kill(pid, signal.SIGTERM)
        eventually(lambda: not (program.home / "branch.pid").exists(), RUN_TIMEOUT_S)
    log = program.directory / "cyme-branch.log"
    eventually(lambda: "has stopped" in log.read_text(), RUN_TIMEOUT_S)


def _detach(program):
    return run(
        program.home,
        *(f":{program.port}", "-D", "branch", "--detach", "--pidfile", "branch.pid"),
        variables={"CYME_BROKER": NO_BROKER, "CYME_BROKR": ""},
    )
