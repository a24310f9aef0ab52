"""Runs the tests of each file ``jobs_*.py`` as one module, so that each shop starts only once.

A job takes the fixtures ``shop`` and ``person``. Where a kind of worker cannot do it, the job reads
the one step that the page names.
"""

from importlib import import_module
from pathlib import Path

import pytest

pytestmark = pytest.mark.timeout(300)

for file in sorted(Path(__file__).parent.glob("jobs_*.py")):
    module = f"{__package__}.{file.stem}"
    pytest.register_assert_rewrite(module)
    members = vars(import_module(module))
    globals().update({name: job for name, job in members.items() if name.startswith("test_")})
