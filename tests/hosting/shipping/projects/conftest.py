"""The tools of a build for a test."""

import pytest

from cyme.hosting.shipping import programs
from tests.hosting.shipping.projects.workshop import Workshop


@pytest.fixture
def workshop(tmp_path, monkeypatch):
    workshop = Workshop(tmp_path)
    monkeypatch.setattr(programs, "run", workshop.run)
    return workshop
