import os
from pathlib import Path

import pytest

from tests.api.branch import made_branch  # noqa: F401 - the fixture "branch"
from tests.controller.conftest import made_house, three, town  # noqa: F401 - fixtures
from tests.safeguards.accounts import Accounts


@pytest.fixture
def accounts(monkeypatch):
    return Accounts(monkeypatch)


@pytest.fixture
def is_durable(monkeypatch):
    """Return whether a file or a directory was flushed to the disk at its present size."""
    sizes = {}

    def fsync(descriptor):
        status = os.fstat(descriptor)
        sizes[status.st_ino] = status.st_size

    def is_durable(path: Path):
        return sizes.get(path.stat().st_ino) == path.stat().st_size

    monkeypatch.setattr(os, "fsync", fsync)
    return is_durable
