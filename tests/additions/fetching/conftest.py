from unittest.mock import Mock

import pytest

from cyme.inside.worker.fetching import addition, fetcher, messages, waiting
from tests.additions.fetching.scene import Scene


@pytest.fixture
def scene(worker, clock, monkeypatch):
    scene = Scene(worker.app)
    monkeypatch.setattr(addition, "SessionStore", lambda *_: scene.store)
    for module, name in (addition, "Keeper"), (fetcher, "Loop"), (waiting, "threading"):
        monkeypatch.setattr(module, name, Mock())
    for module in (fetcher, waiting):
        monkeypatch.setattr(module, "Link", scene.new_link)
    for module in (fetcher, waiting, messages):
        monkeypatch.setattr(module, "time", clock)
    scene.start()
    return scene
