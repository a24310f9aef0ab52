"""Code that runs on macOS or Windows reaches ``/proc`` only through a module with a substitute."""

import re

from tests.house.checkout import ROOT

#: The first needs only the standard library. The supervisor's module falls back to psutil.
WITH_SUBSTITUTE = {"worker_protocol/system.py", "supervisor/celery_multi/processes.py"}
#: Adoption, the fork server and workers of another user exist only on Linux.
LINUX_ONLY = ("features/adoption/", "inside/programs/fork_server/", "worker_protocol/user_files.py")


def test_portable_code_names_no_path_in_proc():
    package = ROOT / "cyme"
    readers = {
        path.relative_to(package).as_posix()
        for path in package.rglob("*.py")
        if re.search(rb'"/proc\b', path.read_bytes())
    }
    assert {each for each in readers if not each.startswith(LINUX_ONLY)} == WITH_SUBSTITUTE
