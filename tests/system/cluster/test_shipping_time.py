"""How long a change of code takes: shipped, in place, and with rsync and uv before that."""

import shutil
import statistics
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from cyme.cli.files import read_env_files
from tests.system.clusters import show
from tests.system.shipped import company as open_company

pytestmark = [
    pytest.mark.soak,
    pytest.mark.timeout(900),
    pytest.mark.skipif(not shutil.which("rsync"), reason="it needs rsync"),
]


def timed(action, *arguments):
    began = time.monotonic()
    action(*arguments)
    return time.monotonic() - began


def test_shipping_adds_at_most_five_seconds(tmp_path):
    with open_company(tmp_path) as company, ThreadPoolExecutor() as pool:
        machines = [company.add_machine(name) for name in ("m1", "m2", "m3")]
        index = read_env_files([company.project / ".env"], print)["UV_DEFAULT_INDEX"]

        def copy_to(machine):
            machine.output("rsync", "-a", "--checksum", f"{company.project}/", "code")
            install = ("uv", "pip", "install", "-r", "code/requirements.txt", "--python=.venv")
            machine.output(*install, UV_DEFAULT_INDEX=index)

        for machine in machines:
            machine.output("uv", "venv", "--python", sys.executable)
            copy_to(machine)
        company.deploy("--env-file", ".env")
        home, other_broker = machines[0].home, f"{company.office.broker[:-1]}1"
        code = ("celery_app=shop.celery", f"workdir={home}/code", f"python={home}/.venv/bin/python")
        settings = ("env.DJANGO_SETTINGS_MODULE=shop.settings", f"broker={other_broker}")
        company.run("cyme", "create", "app", "placed")
        company.run("cyme", "deploy", "placed", *code, *settings, "--env-file", ".env")
        company.run("cyme", "create", "instance", "p1", "-a", "placed", "--wait")

        rounds = []
        for release in range(2, 5):
            company.edit(release)
            copying_s = timed(lambda: list(pool.map(copy_to, machines)))
            in_place_s = timed(company.run, "cyme", "deploy", "placed", "--watch=1")
            rounds.append((timed(company.deploy), in_place_s, copying_s + in_place_s))
    shipped_s, in_place_s, copied_s = map(statistics.median, zip(*rounds, strict=True))
    show("shipped", shipped_s)
    show("in place", in_place_s)
    show("rsync, uv and in place", copied_s)
    assert shipped_s - in_place_s <= 5
