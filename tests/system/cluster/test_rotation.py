"""The secret and the addresses of a running cluster change."""

import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from cyme.client import Client
from tests.system.computers import office as open_office
from tests.system.computers import token_after
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.redis, pytest.mark.timeout(400)]

#: A branch that dies before or after a step of its keyring.
DYING = """
from gevent import monkey
monkey.patch_all()
import os, sys
from cyme.branch.__main__ import main
from cyme.hosting.cluster.keyring import Keyring
when, step = sys.argv.pop(1).split()
real = getattr(Keyring, step)
def dying(*arguments):
    if when == "after":
        real(*arguments)
    os._exit(9)
setattr(Keyring, step, dying)
main()
"""

#: Passes the connections to its port 443 on to the hosts in a file, in turn.
BALANCER = """
import asyncio, itertools, pathlib
turns = itertools.count()
async def copy(reader, writer):
    while data := await reader.read(65536):
        writer.write(data)
    writer.close()
async def serve(reader, writer):
    hosts = pathlib.Path("backends").read_text().split()
    back = await asyncio.open_connection(hosts[next(turns) % len(hosts)], 8443)
    await asyncio.gather(copy(reader, back[1]), copy(back[0], writer))
async def main():
    await (await asyncio.start_server(serve, "0.0.0.0", 443)).serve_forever()
asyncio.run(main())
"""


class Team:
    def __init__(self, office, stack):
        self.office, self.stack, self.machines = office, stack, []

    def form(self, count, *options):
        self.machines.append(self.office.computer("m1"))
        init = ("cyme-branch", "init", "-i", "m1", *options)
        printed = self.machines[0].output(*init, CYME_BROKER=self.office.broker)
        self.token = token_after("cyme-branch join", printed)
        self.laptop = self.office.computer("laptop")
        self.laptop.output("cyme", "login", token_after("cyme login", printed))
        return [self.machines[0], *(self.add() for _ in range(count - 1))]

    def add(self, token=None):
        name = f"m{len(self.machines) + 1}"
        self.machines.append(self.office.computer(name))
        self.machines[-1].output("cyme-branch", "join", token or self.token, "-i", name)
        return self.machines[-1]

    def spawn(self, computer, program, *arguments):
        command = computer.host.command(sys.executable, "-c", program, *map(str, arguments))
        process = subprocess.Popen(command, cwd=computer.home, env=computer.environment())
        self.stack.enter_context(process)
        self.stack.callback(process.kill)
        return process

    def doom(self, machine, step):
        machine.kill_all()
        process = self.spawn(machine, DYING, step, "--config", machine.directory / "cyme.toml")
        eventually(lambda: machine.run("cyme", "rotate-secret", "--dry-run").returncode == 0, 60)
        return process

    def rotate(self):
        return self.laptop.output("cyme", "rotate-secret", "--yes")

    def wait_whole(self):
        """Wait until all machines are in one cluster, and return its secret."""
        eventually(lambda: all(it.alive() == len(self.machines) for it in self.machines), 60)
        (secret,) = set(map(secret_of, self.machines))
        return secret


@pytest.fixture
def team(tmp_path):
    with open_office(tmp_path) as office, ExitStack() as stack:
        yield Team(office, stack)


def secret_of(machine):
    return (machine.directory / "cluster.secret").read_bytes()


def start(machine):
    return machine.run("cyme-branch", "--config", machine.directory / "cyme.toml", "--detach")


@pytest.mark.soak
def test_logins_outlast_rotations_and_an_absent_machine_needs_a_new_token(team):
    first, second = team.form(2)
    invitation, old = team.laptop.invitation("ann"), secret_of(first)
    first.output("cyme", "rotate-secret", "--yes")
    assert secret_of(first) == secret_of(second) != old

    second.output("cyme-branch", "shutdown", "-D", second.directory)
    refused = first.run("cyme", "rotate-secret")
    assert (refused.returncode > 0, "shut out m2" in refused.stderr) == (True, True)
    assert "until they join again: m2" in first.output("cyme", "rotate-secret", "--yes")
    returned = start(second)
    assert (returned.returncode, "m2 is shut out" in returned.stderr) == (2, True), returned

    other = team.office.computer("other")
    assert "secret has changed" in other.run("cyme-branch", "join", team.token).stderr
    other.output("cyme", "login", invitation)
    assert "again" in second.output("cyme-branch", "join", first.invitation("--machine"))

    # The laptop was closed all the time, and the machine that is left took no part in the change.
    first.kill_all()
    assert [each["purpose"] for each in team.laptop.items("tokens")].count("join") == 1
    (trusted,) = team.laptop.home.rglob("authority-*.pem")
    assert trusted.read_text() == (first.directory / "authority.pem").read_text()
    files = {path.name for path, content in first.files().items() if secret_of(first) in content}
    assert files == {"cluster.secret"}


@pytest.mark.soak
@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    ("victim", "steps"),
    [
        (0, ("after store", "before decide", "after decide")),
        (1, ("before store", "after store", "before follow", "after follow")),
    ],
    ids=["proposer", "follower"],
)
def test_a_rotation_can_be_repeated_after_a_branch_dies_at_any_step(team, victim, steps):
    team.form(2)
    for step in steps:
        interrupt(team, victim, step)
    assert "join" not in [each["purpose"] for each in team.laptop.items("tokens")]


def interrupt(team, victim, step):
    """Kill a branch and the command; the first machine is the proposer."""
    machines = team.machines
    old, dying = secret_of(machines[0]), team.doom(machines[victim], step)
    command = team.spawn(
        team.laptop, "from cyme.cli.main import main; main()", "rotate-secret", "-y"
    )
    assert dying.wait(60) == 9
    command.kill()
    assert start(machines[victim]).returncode == 0
    if step in {"before decide", "after store"} and victim == 0:
        eventually(lambda: "is not finished" in machines[1].run("cyme", "status").stdout, 30)
        assert team.wait_whole() == old
    elif not step.endswith("store"):
        eventually(lambda: old not in map(secret_of, machines), 30)
    eventually(lambda: machines[0].alive() == 2, 60)
    assert "Shut out" not in team.rotate()
    assert team.wait_whole() != old
    assert "is not finished" not in team.laptop.run("cyme", "status").stdout


@pytest.mark.soak
def test_a_proposer_that_switched_alone_learns_that_the_others_went_on(team):
    first, second, _ = team.form(3)
    team.doom(first, "after decide")
    assert "Run the command again" in team.laptop.run("cyme", "rotate-secret", "-y").stderr
    eventually(lambda: "is not finished" in second.run("cyme", "status").stdout, 60)
    assert second.run("cyme", "status").stdout.count("is not finished") == 1
    assert "until they join again: m1" in team.rotate()
    assert "m1 is shut out" in start(first).stderr
    first.output("cyme-branch", "join", second.invitation("--machine"))
    team.wait_whole()


@pytest.mark.soak
def test_rotations_at_the_same_time_end_with_one_secret_and_touch_no_worker(team):
    machines = team.form(3)
    team.laptop.output("cyme", "create", "app", "shop")
    team.laptop.output("cyme", "create", "instance", "w1", "-a", "shop", "--wait")

    def workers():
        return [
            file.read_text() for it in machines for file in it.directory.glob("workers/*/*.pid")
        ]

    (pid,), secrets = workers(), {team.wait_whole()}
    for _ in range(3):
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda it: it.output("cyme", "rotate-secret", "--yes"), machines))
        secrets.add(team.wait_whole())
    assert len(secrets) == 4
    assert workers() == [pid]
    assert "branch.failed" not in team.laptop.output("cyme", "events")
    team.laptop.output("cyme", "status")


@pytest.mark.soak
def test_a_branch_behind_a_partition_is_shut_out_only_after_its_deletion(team):
    first, second, third = team.form(3)
    team.laptop.output("cyme", "create", "app", "shop")
    old = secret_of(first)
    team.office.network.cut(third.host, first.host, second.host)
    for side in (first, third):
        assert "partition" in side.run("cyme", "rotate-secret", "--yes").stderr
    assert set(map(secret_of, team.machines)) == {old}
    first.output("cyme", "delete", "branch", "m3", "--yes")
    team.rotate()
    team.office.network.heal()
    eventually(lambda: not third.pids(), 60)
    assert "m3 is shut out" in (third.directory / "cyme-branch.log").read_text()
    third.output("cyme-branch", "join", first.invitation("--machine"))
    assert team.wait_whole() != old


@pytest.mark.soak
def test_a_load_balancer_leads_to_the_cluster_after_all_known_machines_are_gone(team):
    balancer = team.office.computer("balancer")
    team.spawn(balancer, BALANCER)

    def lead_to(*machines):
        (balancer.home / "backends").write_text(" ".join(it.host.address for it in machines))

    lead_to(balancer)  # nothing listens there
    first, second = team.form(2, "--cluster-address", "balancer.test:443")
    second.kill_all()
    third = team.add()
    team.office.power_off(first)
    lead_to(first, third)
    fourth = team.add()
    lead_to(third, fourth)
    assert start(second).returncode == 0
    eventually(lambda: second.alive() == 3, 30)
    second.kill_all()
    assert team.laptop.output("cyme", "cluster-address") == "balancer.test:443\n"
    trusting = ("--cacert", first.directory / "authority.pem")
    balancer.output("curl", "-fsS", *trusting, "https://balancer.test/cluster/authority/")


@pytest.mark.feature("rotation")
def test_branches_of_one_machine_change_their_shared_secret(start_branch, room):
    first, second = start_branch(), start_branch(name="branch2")
    (file,) = room.rglob("*.secret")
    old = file.read_bytes()
    with Client(first.url, token=first.admin_token) as client:
        eventually(lambda: len(client.all_branches()) == 2)
        done = client.membership.rotate_secret()
    assert (len(done["branches"]), list(done["unconfirmed"]), dict(done["stale_files"])) == (
        2,
        [],
        {},
    )
    assert file.read_bytes() != old
    start_branch(name="branch3")
    with Client(second.url) as client:
        eventually(lambda: [each.state for each in client.all_branches()] == ["alive"] * 3)
