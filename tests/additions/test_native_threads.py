"""An addition gets the standard library's own function, whoever has patched it."""

import time
from unittest.mock import Mock

import pytest

from cyme.inside.worker import native_threads


@pytest.mark.parametrize("loaded", [None, "unused gevent", "gevent", "eventlet"])
def test_a_patch_is_undone_by_the_library_that_made_it(monkeypatch, loaded):
    modules = {
        "unused gevent": {"gevent.monkey": Mock(is_module_patched=lambda _: False)},
        "gevent": {"gevent.monkey": Mock(get_original=lambda *_: "gevent")},
        "eventlet": {"eventlet.patcher": Mock(original=lambda _: Mock(sleep="eventlet"))},
    }
    monkeypatch.setattr(native_threads, "sys", Mock(modules=modules.get(loaded, {})))
    expected = loaded if loaded in {"gevent", "eventlet"} else time.sleep
    assert native_threads.native(time, "sleep") == expected
