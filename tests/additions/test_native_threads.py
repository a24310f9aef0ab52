"""An addition gets the standard library's own function, whoever has patched it."""

import sys
import time
from types import SimpleNamespace

import pytest
from gevent import monkey

from cyme.inside.worker import native_threads
from tests.doubles import double


@pytest.mark.parametrize("loaded", [None, "unused gevent", "gevent", "eventlet"])
def test_a_patch_is_undone_by_the_library_that_made_it(monkeypatch, loaded):
    # An import of eventlet is slow, and it warns.
    patcher = SimpleNamespace(original=lambda _: double(time, sleep="eventlet"))
    modules = {
        "unused gevent": {"gevent.monkey": double(monkey, is_module_patched=lambda _: False)},
        "gevent": {"gevent.monkey": double(monkey, get_original=lambda *_: "gevent")},
        "eventlet": {"eventlet.patcher": patcher},
    }
    monkeypatch.setattr(native_threads, "sys", double(sys, modules=modules.get(loaded, {})))
    expected = loaded if loaded in {"gevent", "eventlet"} else time.sleep
    assert native_threads.native(time, "sleep") == expected
