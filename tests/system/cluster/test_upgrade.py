"""A cluster that the last release has made upgrades one machine at a time, and its tasks go on."""

import subprocess
import sys
from itertools import pairwise

import pytest

from cyme.version import __version__
from tests.house.checkout import ROOT
from tests.system.computers import office as open_office
from tests.system.computers import token_after
from tests.system.releases import LATEST, install, unpack
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.redis, pytest.mark.timeout(900)]

SHOP = """
import time
from celery import Celery
app = Celery("shop")

@app.task(name="work")
def work(ledger, number):
    with open(ledger, "a") as file:
        file.write(f"{number} {time.monotonic()}\\n")
"""
PRODUCER = """
import celery, itertools, sys, time
app = celery.Celery(broker=sys.argv[1])
for number in itertools.count():
    app.send_task("work", [sys.argv[2], number])
    time.sleep(0.1)
"""


@pytest.mark.long
def test_each_machine_needs_the_installation_and_one_command(tmp_path, record_property):
    earlier = unpack(LATEST, tmp_path)
    with open_office(tmp_path) as office:
        laptop, *machines = map(office.computer, ("laptop", "m1", "m2", "m3"))
        cyme, ledger = install(laptop.home, earlier) / "cyme", tmp_path / "ledger"
        programs = [install(each.home, earlier) / "cyme-branch" for each in machines]
        printed = machines[0].output(programs[0], "init", "-i", "m1", CYME_BROKER=office.broker)
        token = token_after("cyme-branch join", printed)
        for machine, program in zip(machines[1:], programs[1:], strict=True):
            machine.output(program, "join", token, "-i", machine.home.name)
        laptop.output(cyme, "login", token_after("cyme login", printed))
        (laptop.home / "shop").mkdir()
        (laptop.home / "shop/shop.py").write_text(SHOP)
        deploy = (cyme, "deploy", "shop", "--from", "shop", "--watch", 1)
        laptop.output(*deploy, "celery_app=shop", f"python={sys.executable}")
        for name in {"m1", "m2", "m3"} - {each["branch"] for each in laptop.items("instances")}:
            place = (f"branch={name}", "pinned=false", "--wait")
            laptop.output(cyme, "create", "instance", f"w-{name}", "-a", "shop", *place)

        def workers():
            return {it: it.read_text() for it in tmp_path.glob("m?/.local/**/workers/*/*.pid")}

        def versions():
            return sorted(each["version"].partition("+")[0] for each in laptop.items("branches"))

        before = workers()
        assert (len(before), versions()) == (3, [LATEST] * 3)
        command = laptop.host.command(sys.executable, "-c", PRODUCER, office.broker, str(ledger))
        with subprocess.Popen(command) as producer:
            try:
                eventually(ledger.exists, 60)
                for done, machine in enumerate(machines, 1):
                    printed = machine.output(install(machine.home, ROOT) / "cyme-branch", "upgrade")
                    assert ("run another version" in printed) == (done < 3)
                    assert versions() == [LATEST] * (3 - done) + [__version__] * done
                    eventually(lambda: laptop.run(cyme, "status").returncode == 0, 60)
            finally:
                producer.terminate()
        assert workers() == before

        (laptop.home / "shop/shop.py").write_text(SHOP + "# the next release\n")
        laptop.output(*deploy)
        runs = [line.split() for line in ledger.read_text().splitlines()]
        assert sorted(int(number) for number, _ in runs) == list(range(len(runs)))
        pause_s = max(b - a for a, b in pairwise(sorted(float(at) for _, at in runs)))
        record_property("tasks and longest pause", (len(runs), pause_s))
        assert pause_s < 3
