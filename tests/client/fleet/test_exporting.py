"""An exported fleet, as a file and as a Procfile."""

import tomllib

import pytest

from cyme.base.text.urls import MASK
from cyme.client.fleet import Fleet, FleetApp
from cyme.client.fleet.exporting import Exported, Verbatim, written
from cyme.client.fleet.procfile import as_procfile


def table(parameters):
    return tomllib.loads(written(Fleet({"shop": FleetApp(parameters)})).text)["apps"]["shop"]


def procfile(text, shipped=()):
    return as_procfile(Exported(text, {}, shipped)).text.splitlines()


def test_the_bundle_is_left_out():
    assert table({"bundle": "a" * 16, "pool": "solo"}) == {"pool": "solo"}


def test_a_masked_value_becomes_a_reference():
    assert table({"arguments": MASK}) == {"arguments": "${SHOP_ARGUMENTS}"}


def test_a_value_that_has_its_references_is_written_as_it_is():
    parameters = {"workdir": Verbatim("${HOME}/shop"), "env": {"API_TOKEN": Verbatim("${TOKEN}")}}
    assert table(parameters) == parameters


@pytest.mark.parametrize(("is_paused", "workers"), [("false", ["shop-auto-1"]), ("true", [])])
def test_a_paused_policy_adds_no_worker_to_the_procfile(is_paused, workers):
    lines = procfile(f"[apps.shop]\ncelery_app='shop'\nscaling={{max=2, is_paused={is_paused}}}")
    assert [line.partition(":")[0] for line in lines if line[0] != "#"] == workers


def test_a_script_in_the_shipped_code_runs_with_python():
    text = "[apps.shop]\nworker_command='manage.py work'\nenv={A='${B}'}\ninstances.w1={}"
    assert 'w1: A="${B}" exec python manage.py work' in procfile(text, ("shop",))
