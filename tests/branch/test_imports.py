"""A branch loads each half at once, and no library that it does not use."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

import cyme
from tests.branch.running import environment
from tests.waiting import eventually

pytestmark = pytest.mark.processes

#: Each of these costs a start tens of milliseconds, or megabytes.
HEAVY = {
    *("celery.app", "celery.backends", "celery.worker", "cyme.cli", "cyme.client", "cyme.tasks"),
    "packaging.specifiers",
    *("dateutil", "ephem", "prometheus_client", "psycopg", "pymysql", "rich", "yaml"),
    *("cyme.api.flower", "cyme.branch.storing"),
}

#: ruff demands this mark on every import that is not at the top of its file.
IMPORT_IN_FUNCTION = re.compile(r"from (cyme[\w.]+) import .*# noqa: .*PLC0415")


@pytest.mark.long
def test_a_branch_that_has_answered_has_loaded_no_heavy_module(program):
    program.start(is_copy=False, variables={"PYTHONVERBOSE": "1"}, wait=False)
    eventually(program.answers, 100)  # it writes thousands of lines first
    lines = program.text.splitlines()
    loaded = {line.split("'")[1] for line in lines if line.startswith("import '")}

    assert "cyme.branch.wiring" in loaded
    assert not loaded & HEAVY
    assert program.get("/metrics") == 200
    assert "import 'prometheus_client'" in program.text


def test_the_modules_of_a_branch_import_cyme_at_their_top(home):
    code = "import sys, cyme.branch.serve, cyme.branch.hosting.half; print(*sys.modules)"
    names = subprocess.check_output([sys.executable, "-c", code], env=environment(home), text=True)
    loaded = {name for name in names.split() if name.startswith("cyme.")}
    faults = []
    for name in sorted(loaded):
        path = Path(cyme.__file__).parents[1] / name.replace(".", "/")
        text = (path / "__init__.py" if path.is_dir() else path.with_suffix(".py")).read_text()
        # An upgrade may have replaced the file by the time that the function runs.
        late = set(IMPORT_IN_FUNCTION.findall(text)) - loaded
        faults += [f"{name}: import {each} at the top" for each in sorted(late)]

    assert not faults, "\n".join(faults)


def test_the_watching_half_loads_neither_the_hosting_half_nor_its_libraries(home):
    code = "import sys, cyme.branch.serve, cyme.branch.fleet_start; print(*sys.modules)"
    names = subprocess.check_output([sys.executable, "-c", code], env=environment(home), text=True)
    hosting = {"cyme.hosting", "cyme.api.service.hosting", "cyme.branch.hosting", "zmq"}

    assert "cyme.branch.watching_half" in names.split()
    assert not hosting & set(names.split())
