import os
import shutil
import subprocess
import tempfile
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.own_servers import program
from tests.system.guest import build_base
from tests.system.hosts import network
from tests.system.platforms.sites import Site


@pytest.fixture(scope="session")
def materials(tmp_path_factory):
    """Yield the base image, and a directory for Podman."""
    for name in ("podman", "runc", "catatonit", "mmdebstrap", "nsenter"):
        program(name)
    if os.geteuid() != 0:
        pytest.skip("only root can build the base image")
    room = tmp_path_factory.mktemp("materials")
    base = build_base(Path(os.environ.get("CYME_TEST_GUEST_CACHE", room)))
    storage = Path(tempfile.mkdtemp(prefix="podman-", dir="/var/tmp"))  # it needs a short path
    yield base, storage
    subprocess.run(["umount", "-qR", storage / "images/overlay"], check=False)
    shutil.rmtree(storage)


@pytest.fixture
def site(materials, tmp_path):
    with network(tmp_path) as hosts, ExitStack() as stack:
        made = Site(tmp_path, hosts, stack)
        made.set_up(*materials)
        yield made
