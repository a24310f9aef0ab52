"""Machines form a cluster with one command each, and leave it again."""

import re
import subprocess
import sys
import time
from pathlib import Path

import pytest

from tests.certificates import self_signed
from tests.house.checkout import ROOT
from tests.system.computers import office as open_office
from tests.system.computers import token_after
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.redis, pytest.mark.timeout(400)]

SHOP = """
import pathlib, time
from celery import Celery
app = Celery("shop")

@app.task(name="work")
def work(path, seconds):
    pathlib.Path(path).write_text("begun")
    time.sleep(seconds)
    pathlib.Path(path).write_text("ended")
"""


@pytest.fixture
def office(tmp_path):
    with open_office(tmp_path) as made:
        yield made


def readme_lines():
    text = (ROOT / "README.rst").read_text()
    shown = text[text.index(".. begin-cluster") : text.index(".. end-cluster")]
    return re.findall(r"^    (\w+)\$ (.*)$", shown, re.MULTILINE)


@pytest.mark.long
@pytest.mark.feature("joining")
def test_the_readme_makes_a_cluster_that_outlasts_its_first_machine(office, record_property):
    lines = readme_lines()
    computers = {name: office.computer(name) for name in dict(lines)}
    first, second, third, laptop = computers.values()
    outputs, began = [], time.monotonic()
    for name, line in lines:
        command, needs_token, _ = line.partition(" TOKEN")
        token = [token_after(command, outputs[0])] if needs_token else []
        outputs.append(computers[name].output(*command.split(), *token))
    record_property("seconds", time.monotonic() - began)
    assert outputs[-1].count("alive") == 3
    assert f"at {second.host.address} with the TCP ports 8443, 7700 and 7701" in outputs[1]

    used = office.computer("other").run("cyme", "login", token_after("cyme login", outputs[0]))
    assert (used.returncode > 0, "used already" in used.stderr) == (True, True)

    office.power_off(first)
    fourth = office.computer("machine4")
    token = laptop.invitation("--machine")
    fourth.output("cyme-branch", "join", CYME_JOIN_TOKEN=token)
    eventually(lambda: fourth.alive() == 3, 60)
    eventually(lambda: laptop.alive() == 3)

    # The laptop logged in before the fourth machine existed.
    office.power_off(second)
    office.power_off(third)
    assert fourth.host.address in {each["url"][8:-5] for each in laptop.items("branches")}

    secret = (fourth.directory / "cluster.secret").read_bytes()
    assert secret == (first.directory / "cluster.secret").read_bytes()
    assert not any(secret in content for content in laptop.files().values())
    for path, content in fourth.files().items():
        assert token.encode() not in content
        assert secret not in content or path.name == "cluster.secret"
    for pid in fourth.pids():
        for part in ("cmdline", "environ"):
            assert token.encode() not in Path(f"/proc/{pid}/{part}").read_bytes()


@pytest.mark.soak
def test_a_second_run_changes_nothing_and_starts_a_branch_that_has_ended(office):
    first, second = office.computer("machine1"), office.computer("machine2")
    printed = first.output("cyme-branch", "init", "--label", "zone=a", CYME_BROKER=office.broker)
    token = token_after("cyme-branch join", printed)
    second.output("cyme-branch", "join", "-", stdin=f"cyme-branch join {token}\r\n")
    assert office.broker in (second.directory / "cyme.toml").read_text()
    assert [each["labels"] for each in first.items("branches")].count({"zone": "a"}) == 1

    def state():
        names = ("cyme.toml", "cluster.secret", "branch.lock")
        files = [(each.directory / name).read_bytes() for each in (first, second) for name in names]
        return files, (first.directory / "cluster-tokens.json").read_bytes()

    before = state()
    assert "set up already" in first.output("cyme-branch", "init", "--label", "zone=b")
    assert "set up already" in second.output("cyme-branch", "join", token)
    assert state() == before

    second.kill_all()
    assert "is started" in second.output("cyme-branch", "join", token)
    eventually(lambda: second.alive() == 2)


@pytest.mark.soak
def test_a_machine_leaves_after_its_task_has_ended(office, tmp_path):
    first, second = office.computer("machine1"), office.computer("machine2")
    printed = first.output("cyme-branch", "init", "-i", "m1", CYME_BROKER=office.broker)
    token = token_after("cyme-branch join", printed)
    second.output("cyme-branch", "join", token, "-i", "m2")
    (tmp_path / "shop.py").write_text(SHOP)
    first.output("cyme", "create", "app", "shop", "celery_app=shop", f"workdir={tmp_path}")
    first.output("cyme", "set", "app", "shop", "env.API_KEY=hush-api-key")
    first.output("cyme", "create", "instance", "w1", "-a", "shop", "branch=m2", "--wait")

    pinned = second.run("cyme-branch", "leave", "--yes")
    assert (pinned.returncode, "w1" in pinned.stderr) == (1, True)
    assert not any(each["drained"] for each in first.items("branches"))

    first.output("cyme", "set", "instance", "w1", "pinned=false")
    first.output("cyme", "send", "shop", "work", tmp_path / "task", 8)
    eventually((tmp_path / "task").exists)
    second.output("cyme-branch", "leave", "--yes")
    assert (tmp_path / "task").read_text() == "ended"
    assert [each["id"] for each in first.items("branches")] == ["m1"]
    assert [(it["branch"], it["state"]) for it in first.items("instances")] == [("m1", "running")]
    eventually(lambda: not second.pids())
    secret = (first.directory / "cluster.secret").read_bytes()
    files = second.files().items()
    assert not [path for path, data in files if secret in data or b"hush-api-key" in data]

    second.output("cyme-branch", "join", token, "-i", "m2")
    eventually(lambda: first.alive() == 2)

    # The last machine does not miss the one through which it has joined.
    first.output("cyme-branch", "leave", "--yes")
    second.kill_all()
    second.output("cyme-branch", "join", token)
    eventually(lambda: second.run("cyme", "status").returncode == 0, 90)
    assert [each["id"] for each in second.items("branches")] == ["m2"]
    second.invitation("--machine")


@pytest.mark.soak
def test_a_cluster_that_was_set_up_by_hand_keeps_its_certificate_and_takes_a_machine(office):
    old, new, laptop = (office.computer(name) for name in ("old", "new", "laptop"))
    certificate, key = self_signed(old.home, "DNS:old.test")
    secret = old.home / "secret"
    secret.touch(0o600)
    secret.write_bytes(bytes(range(128, 192)))  # as from /dev/urandom
    options = ("--tls-cert", certificate, "--tls-key", key, "--allowed-host", "old.test")
    cluster = ("--bind", "0.0.0.0", "--cluster-secret", secret, "--cluster", "shop")
    old.output("cyme-branch", "0.0.0.0:8443", "--detach", "-b", office.broker, *options, *cluster)
    own = {
        "CYME_URL": "https://old.test:8443",
        "CYME_CA": str(certificate),
        "CYME_TOKEN": (old.home / "instances/admin.token").read_text(),
    }
    new.output("cyme-branch", "join", old.invitation("--machine", **own))
    assert old.alive(**own) == 2

    laptop.output(
        "cyme", "login", "--token-stdin", stdin=old.invitation("ann", "-r", "viewer", **own)
    )
    assert laptop.alive(CYME_CA=str(certificate)) == 2
    assert len(laptop.output("cyme-list-branches").split()) == 2
    assert "role admin" in laptop.run("cyme", "invite", "--machine").stderr


@pytest.mark.soak
def test_init_keeps_the_data_and_the_secret_of_a_branch_that_exists(office):
    machine = office.computer("machine1")
    machine.output("cyme-branch", "--detach", "-i", "old", CYME_BROKER=office.broker)
    machine.output("cyme", "create", "app", "shop")
    running = machine.run("cyme-branch", "init")
    assert (running.returncode, "Stop it" in running.stderr) == (4, True)

    machine.kill_all()
    machine.output("cyme-branch", "init", CYME_BROKER=office.broker)
    assert [each["id"] for each in machine.items("branches")] == ["old"]
    assert "shop" in machine.output("cyme", "get", "apps")
    secret = (machine.home / ".local/state/cyme/default.secret").read_text().strip()
    assert (machine.home / "instances/cluster.secret").read_text() == secret


@pytest.mark.soak
def test_init_warns_of_a_broker_that_is_no_use_to_the_cluster(office):
    machine = office.computer("machine1")
    done = machine.run("cyme-branch", "init", CYME_BROKER="redis://:hush-hush@localhost:6379/0")
    assert done.returncode == 0
    assert "names this machine only" in done.stderr
    assert "the branch keeps trying" in done.stderr
    assert "hush" not in done.stdout + done.stderr
    assert machine.output("cyme-branch", "token", "create", "rescue").startswith("cyme_o_")


@pytest.mark.soak
def test_init_asks_for_the_address_if_several_could_be_right(office):
    machine = office.computer("machine1")
    machine.output("ip", "address", "add", "192.0.2.7/24", "dev", "eth0")
    unsure = machine.run("cyme-branch", "init")
    assert unsure.returncode == 2
    assert f"{machine.host.address} (eth0), 192.0.2.7 (eth0)" in unsure.stderr
    assert not machine.files()

    answering = "import pty, sys; sys.exit(pty.spawn(sys.argv[1:]))"
    with subprocess.Popen(
        machine.host.command(sys.executable, "-c", answering, "cyme-branch", "init"),
        env=machine.environment(),
        cwd=machine.home,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        bufsize=0,
    ) as terminal:
        screen = b""
        for prompt, answer in (
            ("Number:", "2"),
            ("own:", "no://such url"),
            ("own:", office.broker),
        ):
            seen = len(screen)
            while prompt.encode() not in screen[seen:]:
                screen += terminal.stdout.read(1) or pytest.fail(screen.decode())
            terminal.stdin.write(f"{answer}\n".encode())
        screen += terminal.stdout.read()
    assert b"started a cluster, at 192.0.2.7" in screen
    assert b"not a broker's URL" in screen
    assert office.broker.encode() not in screen
    assert office.broker in (machine.directory / "cyme.toml").read_text()
