"""The hooks by which an application takes part in the start and the end of its workers."""

from celery import bootsteps, signals

from cyme.inside.loading import Loaded
from cyme.inside.programs import lifecycle


def greet(**_):
    pass


class Step(bootsteps.Step):
    __qualname__ = "shop.Step"


def test_each_hook_has_the_name_that_its_author_knows(app):
    signals.worker_ready.connect(greet, retry=True)
    app.steps["worker"].add("shop.steps:Metrics")
    app.steps["consumer"].add(Step)
    found = lifecycle.lifecycle_hooks(Loaded(app, {}, ports=[9100]))
    assert found["lifecycle_hooks"] == [
        "port 9100 (opened on import)",
        f"{__name__}.greet (worker_ready)",
        "shop.steps.Metrics (boot step)",
        f"{__name__}.Step (boot step)",
    ]
    assert "port 9100 (opened on import)" not in found["harmless_hooks"]


def test_beyond_the_limit_harmless_hooks_are_left_out(app, monkeypatch):
    monkeypatch.setattr(lifecycle, "HOOKS_MAX", 1)
    signals.worker_ready.connect(greet)
    app.steps["worker"].add(type("Opening", (), {"start": open, "__module__": "shop"}))
    assert lifecycle.lifecycle_hooks(Loaded(app, {})) == {
        "lifecycle_hooks": ["shop.Opening (boot step)"],
        "harmless_hooks": [],
    }
