import threading

import pytest

from cyme.inside.worker.fetching import addition, fetcher, messages, waiting
from tests.additions.fetching.scene import Scene
from tests.doubles import double, recorder


@pytest.fixture
def scene(worker, clock, monkeypatch):
    scene = Scene(worker.app)
    monkeypatch.setattr(addition, "SessionStore", lambda *_: scene.store)
    monkeypatch.setattr(addition, "Keeper", recorder(addition.Keeper))
    monkeypatch.setattr(fetcher, "Loop", recorder(fetcher.Loop))
    monkeypatch.setattr(waiting, "threading", double(threading))
    for module in (fetcher, waiting):
        monkeypatch.setattr(module, "Link", scene.new_link)
    for module in (fetcher, waiting, messages):
        monkeypatch.setattr(module, "time", clock)
    scene.start()
    return scene
