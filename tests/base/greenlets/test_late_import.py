import sys
from uuid import uuid4

import gevent
import pytest

from cyme.base.greenlets.late_import import late_import
from cyme.errors import Unavailable


@pytest.fixture
def library(tmp_path, monkeypatch):
    """The directory of an empty package whose name no other test uses."""
    directory = tmp_path / f"library_{uuid4().hex}"
    directory.mkdir()
    (directory / "__init__.py").touch()
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    return directory


def test_other_greenlets_run_during_an_import_and_callers_share_it(library):
    # The import ends only after another greenlet has created the file.
    (library / "slow.py").write_text(
        "import os, time\n"
        "deadline = time.monotonic() + 20\n"
        "while not os.path.exists(__file__ + '.go') and time.monotonic() < deadline: pass\n"
        "SAW_IT = os.path.exists(__file__ + '.go')\n"
    )
    callers = [gevent.spawn(late_import, f"{library.name}.slow") for _ in range(20)]
    gevent.spawn((library / "slow.py.go").touch)

    (module,) = {each.get(timeout=60) for each in callers}

    assert module.SAW_IT


@pytest.mark.parametrize("new", ["from .old import ADDED", "from .old import f\nf(1)", "def half("])
def test_a_library_that_was_upgraded_meanwhile_asks_for_a_restart(library, new):
    (library / "old.py").write_text("def f(): pass")
    old = late_import(f"{library.name}.old")
    (library / "old.py").write_text("ADDED = 1\ndef f(added): pass")
    (library / "late.py").write_text(new)

    with pytest.raises(Unavailable, match=r"cannot load .*\.late .* restart the branch"):
        late_import(f"{library.name}.late")

    assert late_import(f"{library.name}.old") is old


def test_a_module_that_is_missing_during_an_upgrade_is_tried_again(library):
    with pytest.raises(Unavailable, match="cannot load"):
        late_import(f"{library.name}.coming")

    (library / "__init__.py").write_text("")
    (library / "coming.py").write_text("IS_THERE = True")

    assert late_import(f"{library.name}.coming").IS_THERE
