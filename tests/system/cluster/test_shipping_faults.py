"""Shipping under kills, partitions and full disks, and a large project on many branches."""

# ruff: noqa: T201 - the outcomes are for whoever runs these tests with -s

import json
import os
import shutil
import ssl
import subprocess
import sys
import time
from contextlib import ExitStack, contextmanager, suppress
from itertools import product
from types import SimpleNamespace

import psutil
import pytest

from cyme.branch.directory import AUTHORITY_FILE, LOCK_FILE
from cyme.models.branches import BranchState
from cyme.models.releases import OPEN
from cyme.peers.ranking import ranking
from tests import package_index, waiting
from tests.system.shipped import company as open_company
from tests.waiting import eventually

pytestmark = [pytest.mark.soak, pytest.mark.redis, pytest.mark.timeout(1800)]

MB = 10**6
NAMES = ("m1", "m2", "m3")
DEPLOY = ("cyme", "deploy", "shop", "--from", ".", "--watch=2")
STEPS = ("upload", "fetch", "build", "before", "trial")

#: Each fault and each step occurs.
SPREAD = (
    ("kill", "upload"),
    ("partition", "fetch"),
    ("full disk", "build"),
    ("kill", "before"),
    ("kill of the driver", "trial"),
)
PAIRS = product(("full disk", "kill", "partition", "kill of the driver"), STEPS)
#: ``CYME_TEST_ROUNDS=20`` plays each fault at each step.
ROUNDS = [*dict.fromkeys([*SPREAD, *PAIRS])][: int(os.environ.get("CYME_TEST_ROUNDS", len(SPREAD)))]

#: A fault lasts until the release has ended, but at most for this many seconds.
FAULT_S = 15

SENDER = """\
import itertools, pathlib, sys, time, celery
app, out = celery.Celery(broker=sys.argv[1]), pathlib.Path(sys.argv[2])
for number in itertools.count():
    if (out / "enough").exists():
        break
    app.send_task("note", [number])
    time.sleep(0.1)
(out / "sent").write_text(str(number))
"""


@pytest.fixture
def disks():
    """Give directories small disks, which outlast the processes of ``company``."""
    with ExitStack() as stack:

        def mount(directory):
            options = ("-t", "tmpfs", "-o", "size=600m,mode=700")
            subprocess.run(["mount", *options, "tmpfs", directory], check=True)
            stack.callback(subprocess.run, ["umount", directory], check=True)

        yield mount


@pytest.fixture
def company(tmp_path, disks):
    with open_company(tmp_path) as made:
        (made.project / "manage.py").unlink()
        (made.project / "shop/settings.py").unlink()
        (made.project / "requirements.txt").write_text("celery\nredis\npackaging\ntax\n")
        yield made
        for name, machine in made.machines.items():  # a small disk takes its log with it
            shutil.copy(machine.directory / "cyme-branch.log", tmp_path / f"{name}.log")


def branch_of(machine):
    return psutil.Process(int((machine.directory / LOCK_FILE).read_text()))


def latest_release(machine):
    printed = machine.output("cyme", "get", "releases", "-a", "shop", "-o", "json")
    return json.loads(printed)["items"][0]


def archives_of(machine):
    return {each.stem for each in machine.directory.glob("bundles/archives/*")}


def is_whole(company):
    states = {each["state"] for each in company.laptop.items("instances")}
    return states == {"running"} and company.laptop.alive() == len(company.machines)


@contextmanager
def killed(_company, machine):
    machine.kill_all()
    yield
    machine.output("cyme-branch", "init")


@contextmanager
def cut_off(company, machine):
    others = [each for each in (company.laptop, *company.machines.values()) if each is not machine]
    company.office.network.cut(machine.host, *(each.host for each in others))
    yield
    company.office.network.heal()


@contextmanager
def filled(_company, machine):
    branch, filler = branch_of(machine), machine.home / "filler"
    branch.suspend()  # or the step is over before the disk is full
    with suppress(OSError), filler.open("wb", buffering=0) as file:
        while True:
            file.write(bytes(MB))
    branch.resume()
    yield
    filler.unlink()


FAULTS = {"kill": killed, "kill of the driver": killed, "partition": cut_off, "full disk": filled}


def reader_of(uploader):
    return min(set(NAMES) - {uploader})


def begin_deploy(company, number, step):
    """Return the process of a deploy that has just reached a step, and the branch of its upload."""
    machines = company.machines
    known = set().union(*map(archives_of, machines.values()))
    company.edit(number)
    process = company.begin(*DEPLOY, "--before", f"python prepare.py {5 * (step == 'before')}")
    # After a fault, the laptop may talk to another branch.
    uploader, *_ = eventually(lambda: [it for it in NAMES if archives_of(machines[it]) - known], 90)
    reader = machines[reader_of(uploader)]
    signs = {
        "upload": lambda: True,
        "fetch": lambda: archives_of(reader) - known,
        "build": lambda: signs["fetch"]() and any(reader.directory.glob("bundles/scratch/*")),
        "before": lambda: str(number) in company.lines("prepared"),
        "trial": lambda: any(each.endswith(f" {number}") for each in company.lines("notes")[-20:]),
    }
    eventually(lambda: signs[step]() or process.poll() is not None, 120)
    assert process.poll() is None, process.communicate()[0]
    return process, uploader


def runs_release(machine, number):
    for pid in machine.pids():
        with suppress(OSError), open(f"/proc/{pid}/cwd/release.txt") as file:  # noqa: PTH123
            if file.read() == str(number) and "worker" in " ".join(psutil.Process(pid).cmdline()):
                return True
    return False


def victim_of(company, number, fault, step, uploader):
    if fault == "kill of the driver":
        branches = [SimpleNamespace(id=name, state=BranchState.ALIVE) for name in NAMES]
        return ranking("releases of shop", branches)[0]
    if step == "before":
        return latest_release(company.laptop)["shipment"]["before"]["branch"]
    if step == "trial":
        return max(NAMES, key=lambda name: runs_release(company.machines[name], number))
    is_source = step == "upload" or (step == "fetch" and fault != "full disk")
    return uploader if is_source else reader_of(uploader)


def deploy_with_fault(company, number, fault, step):
    """Return the exit code of the command, once the cluster is whole again."""
    began = time.monotonic()
    process, uploader = begin_deploy(company, number, step)
    victim = victim_of(company, number, fault, step, uploader)
    with FAULTS[fault](company, company.machines[victim]), suppress(subprocess.TimeoutExpired):
        process.wait(FAULT_S)
    printed, _ = process.communicate(timeout=180)
    eventually(lambda: latest_release(company.laptop)["state"] not in OPEN, 180)
    eventually(lambda: is_whole(company), 180)
    release = latest_release(company.laptop)
    print(
        f"ROUND {number}: {fault} ({victim}) at {step}: exit {process.returncode}, release "
        f"{release['number']} {release['state']}, {time.monotonic() - began:.0f} s, "
        f"load {os.getloadavg()[0]:.1f}: {printed.splitlines()[-1]}",
        flush=True,
    )
    assert "Traceback" not in printed
    assert "no archive named" not in printed
    return process.returncode


def check_notes(company):
    notes, prepared = [each.split() for each in company.lines("notes")], company.lines("prepared")
    assert [each for each in notes if each[1] != each[2]] == []
    assert len(prepared) == len(set(prepared))
    assert {each[1] for each in notes} <= set(prepared)


def test_a_fault_at_any_step_mixes_no_code_and_loses_no_task(company, disks, monkeypatch):
    monkeypatch.setattr(waiting, "POLL_S_MAX", 0.03)  # some steps last a fraction of a second
    for name in NAMES:
        computer = company.office.computer(name)
        disks(computer.home)
        company.add_machine(name, computer=computer)
    (company.project / "ballast").write_bytes(os.urandom(10 * MB))
    company.deploy("--env-file", ".env", "--before", "python prepare.py 0")
    company.run("cyme", "scale", "shop", "2", "--wait")
    sender = company.begin(sys.executable, "-c", SENDER, company.office.broker, company.out)

    codes = {}
    for number, (fault, step) in enumerate(ROUNDS, 2):
        codes[fault, step] = deploy_with_fault(company, number, fault, step)
        check_notes(company)
    company.edit(99)
    company.deploy("--before", "python prepare.py 0")
    assert "release 99 " in company.versions()

    (company.out / "enough").touch()
    sender.communicate(timeout=30)
    sent = set(map(str, range(int(company.lines("sent")[0]))))
    eventually(lambda: sent <= {each.split()[0] for each in company.lines("notes")}, 120)
    print(f"TASKS: {len(sent)} sent, {len(company.lines('notes'))} run")
    check_notes(company)
    assert not [each for each in company.releases() if each["state"] in OPEN]
    # After the build, a release may get by without that disk.
    assert all(codes.get(("full disk", step)) != 0 for step in STEPS[:3])


def test_a_release_waits_for_the_build_of_a_branch_that_returns(company):
    for name in NAMES:
        company.add_machine(name)
    company.deploy("--env-file", ".env")
    late = company.machines["m3"]
    company.run("cyme", "create", "instance", "z", "-a", "shop", "--branch", "m3", "pinned=true")
    eventually(lambda: is_whole(company), 180)
    late.kill_all()
    eventually(
        lambda: '"failed"' in company.laptop.output("cyme", "get", "branches", "-o", "json"), 60
    )

    company.edit(2)
    package_index.add_module(company.index, "tax", "2.0")
    deploy = company.begin(*DEPLOY, "--upgrade", "--watch=30", "--start-timeout=200")
    eventually(lambda: latest_release(company.laptop)["state"] == "first", 180)
    (index,) = map(psutil.Process, company.index_host.pids())
    index.suspend()
    late.output("cyme-branch", "init")
    eventually(lambda: latest_release(company.laptop)["state"] != "first", 180)
    with suppress(subprocess.TimeoutExpired):
        deploy.wait(FAULT_S)
    assert latest_release(company.laptop)["state"] == "running"
    index.resume()

    printed, _ = deploy.communicate(timeout=180)
    assert deploy.returncode == 0, printed
    assert runs_release(late, 2)
    assert "app.code-broken" not in company.laptop.output("cyme", "events", "--limit=1000")


def request_s(machine):
    """Return the seconds of a request on a new connection."""
    context = ssl.create_default_context(cafile=machine.directory / AUTHORITY_FILE)
    context.check_hostname = False
    began, address = time.monotonic(), machine.host.address
    with context.wrap_socket(machine.host.connected(address, 8443)) as connection:
        connection.sendall(f"GET /ping/ HTTP/1.1\r\nHost: {address}:8443\r\n\r\n".encode())
        assert connection.recv(1024).startswith(b"HTTP/1.1 200")
    return time.monotonic() - began


def test_100_mb_reach_five_branches_and_disturb_none(company):
    machines = [company.add_machine(f"m{number}") for number in range(5)]
    eventually(lambda: company.laptop.alive() == len(machines), 60)
    company.deploy("--env-file", ".env", f"python={sys.executable}")
    (company.project / "ballast").write_bytes(os.urandom(100 * MB))
    sizes = {branch: [branch.memory_info().rss] for branch in map(branch_of, machines)}
    idle_s, requests = max(map(request_s, machines * 3)), []
    began = time.monotonic()
    process = company.begin(*DEPLOY)

    def have_all():
        requests.extend(map(request_s, machines))
        for branch, seen in sizes.items():
            seen.append(branch.memory_info().rss)
        assert not process.poll(), process.communicate()[0]
        return all(any(each.directory.glob("bundles/*/ballast")) for each in machines)

    eventually(have_all, 600)
    growth = [round((max(seen) - seen[0]) / MB, 1) for seen in sizes.values()]
    print(
        f"LARGE: {time.monotonic() - began:.0f} s, growth {growth} MB, slowest of {len(requests)} "
        f"requests {max(requests):.2f} s ({idle_s:.2f} s before), load {os.getloadavg()[0]:.1f}"
    )
    printed, _ = process.communicate(timeout=180)
    assert process.returncode == 0, printed
    assert max(growth) <= 30
    events = company.laptop.output("cyme", "events", "--limit=1000")
    assert "branch.joined" in events
    assert "branch.suspect" not in events
