import pytest

from cyme.watching.cancelling import run
from tests.watching.cancelling.scene import Scene


@pytest.fixture
def scene(monkeypatch):
    monkeypatch.setattr(run, "EVENT_S", 0.0)
    monkeypatch.setattr(run, "ENDING_POLL_S", 0.001)
    scene = Scene()
    yield scene
    scene.stop()
