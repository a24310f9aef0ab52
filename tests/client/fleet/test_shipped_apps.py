"""The export of an app whose code is shipped."""

import subprocess

import pytest

from cyme.client.fleet.exporting import written
from cyme.client.fleet.model import Fleet, FleetApp
from cyme.client.fleet.procfile import as_procfile


@pytest.mark.parametrize("place", [{}, {"workdir": "/bundle/backend"}])
def test_the_procfile_of_shipped_code_runs_in_its_project(place, tmp_path):
    (tmp_path / "backend").mkdir()
    code = {
        "bundle": "a" * 16,
        "worker_command": "printenv DIRS",
        "env": {"DIRS": "/bundle/src:/bundles"},
    }
    exported = written(Fleet({"shop": FleetApp(parameters=code | place, instances={"w1": {}})}))
    assert "cyme deploy shop --from ." in exported.text
    line = as_procfile(exported).text.partition("\nw1: ")[2]
    printed = subprocess.check_output(["/bin/sh", "-c", line], cwd=tmp_path, text=True)
    assert printed == f"{tmp_path}/src:/bundles\n"
