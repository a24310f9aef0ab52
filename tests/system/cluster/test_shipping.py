"""One command takes a project from a laptop to empty machines."""

import re
import shlex

import pytest

from tests import package_index
from tests.house.checkout import ROOT
from tests.system.shipped import PACE, SECRET
from tests.system.shipped import company as open_company
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.redis, pytest.mark.timeout(900)]

SOON = ("--takeover", "10")


@pytest.fixture
def company(tmp_path):
    with open_company(tmp_path) as made:
        yield made


def readme_lines():
    text = (ROOT / "README.rst").read_text()
    shown = text[text.index(".. begin-shipping") : text.index(".. end-shipping")]
    return [shlex.split(each, comments=True) for each in re.findall(r"\$ (.*)", shown)]


@pytest.mark.long
def test_the_readme_ships_a_project_that_outlasts_all_its_first_machines(company):
    first = [company.add_machine(name) for name in ("m1", "m2", "m3")]
    ship, ship_again, roll_back = readme_lines()
    printed = company.run(*ship, *PACE)
    assert "Left out: .env." in printed
    assert all(f"{name}: built" in printed for name in company.machines)
    assert printed.count("Applying contenttypes.0001_initial") == 1
    eventually(lambda: "tick 1 1" in company.lines("notes"), 90)
    company.run(
        "cyme", "export", "-f", company.out / "fleet.toml", "--env-file", company.out / "env"
    )

    package_index.add_module(company.index, "tax", "2.0")
    requests = (company.index / "requests").read_text()
    company.edit(2)
    printed += company.run(*ship_again, *PACE)
    company.run(
        "cyme", "apply", "-f", company.out / "fleet.toml", "--env-file", company.out / "env"
    )
    assert "release 2 with tax 1.0" in company.versions()
    assert "does not undo 'python manage.py migrate'" in company.run(*roll_back)
    assert "release 1 with tax 1.0" in company.versions()
    assert (company.index / "requests").read_text() == requests

    company.office.power_off(first[0])  # it has received the uploads
    late = company.add_machine("m4", *SOON)
    eventually(lambda: len(list(late.directory.glob("bundles/*/.venv"))) == 2, 180)
    (instance,) = company.laptop.items("instances")
    if instance["branch"] not in {"m1", "m4"}:
        company.office.power_off(company.machines[instance["branch"]])
    for name in {"m2", "m3"} - {instance["branch"]}:
        late.output("cyme", "drain", name)

    def places():
        return [(each["branch"], each["state"]) for each in late.items("instances")]

    eventually(lambda: places() == [("m4", "running")], 240)
    assert "release 1 with tax 1.0" in late.output("cyme", "send", "shop", "versions", "--wait")

    printed += late.output("cyme", "events")
    for machine in company.machines.values():
        printed += (machine.directory / "cyme-branch.log").read_text()
        for path in machine.directory.glob("bundles/archives/*"):
            printed += path.read_text()
    assert package_index.PASSWORD not in printed
    assert SECRET not in printed


@pytest.mark.soak
def test_a_failed_build_or_command_restarts_no_worker_and_runs_nothing_twice(company):
    for name in ("m1", "m2"):
        company.add_machine(name)
    company.deploy("--env-file", ".env")
    (instance,) = company.laptop.items("instances")

    company.edit(2)
    package_index.add_module(company.index, "tax", "2.0")
    company.office.network.cut(company.machines["m2"].host, company.index_host.host)
    slow = ("env.UV_HTTP_TIMEOUT=25", "--before", "python prepare.py 0")
    printed = company.deploy("--upgrade", *slow, code=1)
    assert "its build failed on branch m2" in printed
    assert "| error" in printed
    assert package_index.PASSWORD not in printed
    company.office.network.heal()

    company.edit(3)
    printed = company.deploy("--before", "python prepare.py soon", code=1)
    assert "| preparing with ********" in printed
    assert "ValueError" in company.releases()[0]["shipment"]["before"]["output"]
    assert company.laptop.items("instances")[0]["pids"] == instance["pids"]

    company.edit(4)
    company.deploy("--before", "python prepare.py 600", "--nowait")
    eventually(lambda: "4" in company.lines("prepared"), 120)
    runner = company.machines[company.releases()[0]["shipment"]["before"]["branch"]]
    runner.kill_all()
    runner.output("cyme-branch", "init")
    eventually(lambda: company.releases()[0]["state"] == "failed", 120)
    assert "does not run it again" in company.releases()[0]["reason"]
    assert company.lines("prepared") == ["3", "4"]
    assert "release 1 with tax 1.0" in company.versions()
