"""A branch loads all of its own modules at the start, and no library that it does not use."""

import ast
import subprocess
import sys
from pathlib import Path

import cyme
from tests.branch.running import environment

#: Each of these costs a start tens of milliseconds, or megabytes.
HEAVY = {
    *("celery.app", "celery.backends", "celery.worker", "cyme.cli", "cyme.client", "cyme.tasks"),
    *("dateutil", "ephem", "prometheus_client", "psycopg", "pymysql", "rich", "yaml"),
}


def test_a_branch_that_has_answered_has_loaded_no_heavy_module(program):
    program.start(is_copy=False, variables={"PYTHONVERBOSE": "1"})
    lines = program.text.splitlines()
    loaded = {line.split("'")[1] for line in lines if line.startswith("import '")}

    assert "cyme.branch.wiring" in loaded
    assert not loaded & HEAVY
    assert program.get("/metrics") == 200
    assert "import 'prometheus_client'" in program.text


def test_the_modules_of_a_branch_use_lazy_dataclasses_and_import_cyme_at_their_top(home):
    code = "import sys, cyme.branch.serve; print(*sys.modules)"
    names = subprocess.check_output([sys.executable, "-c", code], env=environment(home), text=True)
    loaded = {name for name in names.split() if name.startswith("cyme.")}
    faults = []
    for name in sorted(loaded - {"cyme.lazy_dataclasses"}):
        path = Path(cyme.__file__).parents[1] / name.replace(".", "/")
        tree = ast.parse(
            (path / "__init__.py" if path.is_dir() else path.with_suffix(".py")).read_text()
        )
        faults += [
            f"{name}: import dataclass from cyme.lazy_dataclasses"
            for each in imports_in(tree)
            if each.module == "dataclasses" and "dataclass" in {alias.name for alias in each.names}
            if not name.startswith("cyme.worker_protocol.")  # it runs on Python 3.8
        ]
        # An upgrade may have replaced the file by the time that the function runs.
        faults += [
            f"{name}: import {each.module} at the top"
            for function in ast.walk(tree)
            if isinstance(function, ast.FunctionDef)
            for each in imports_in(function)
            if each.module.startswith("cyme.") and each.module not in loaded
        ]

    assert faults == []


def imports_in(node):
    return [each for each in ast.walk(node) if isinstance(each, ast.ImportFrom)]
