import sys
import time

import gevent
import pytest

from cyme.errors import Unavailable
from cyme.greenlets.late_import import late_import


@pytest.fixture
def library(tmp_path, monkeypatch, request):
    """The directory of an empty package whose name no other test uses."""
    directory = tmp_path / f"library_{request.node.name}"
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


def test_an_upgraded_library_is_loaded_whole(library):
    (library / "old.py").write_text("VERSION = 1")
    assert late_import(f"{library.name}.old").VERSION == 1
    loaded_at = time.time()

    while (library / "__init__.py").stat().st_ctime <= loaded_at:  # file times are coarse
        (library / "__init__.py").write_text("")
    (library / "old.py").write_text("VERSION = 2\nADDED = 'new'")
    (library / "late.py").write_text("from .old import ADDED")

    assert late_import(f"{library.name}.late").ADDED == "new"


def test_a_library_that_was_not_upgraded_is_loaded_once(library):
    (library / "one.py").write_text("class Kind: pass")
    (library / "two.py").write_text("from .one import Kind")

    assert late_import(f"{library.name}.one").Kind is late_import(f"{library.name}.two").Kind


def test_a_module_that_is_missing_during_an_upgrade_is_tried_again(library):
    with pytest.raises(Unavailable, match=r"try again .* or restart the branch"):
        late_import(f"{library.name}.coming")

    (library / "__init__.py").write_text("")
    (library / "coming.py").write_text("IS_THERE = True")

    assert late_import(f"{library.name}.coming").IS_THERE


def test_a_hard_link_from_another_environment_is_no_upgrade(library, tmp_path):
    (library / "one.py").write_text("class Kind: pass")
    (library / "two.py").write_text("from .one import Kind")
    kind = late_import(f"{library.name}.one").Kind
    loaded_at, file, link = time.time(), library / "__init__.py", tmp_path / "link"

    while file.stat().st_ctime <= loaded_at:  # file times are coarse
        link.unlink(missing_ok=True)
        link.hardlink_to(file)

    assert late_import(f"{library.name}.two").Kind is kind
