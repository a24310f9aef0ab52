"""Installs one addition in this process, for a worker that never starts."""

from types import SimpleNamespace

import celery

from cyme.inside.worker.hooks import Hooks, Points


def install(addition, app=None):
    """Run the ``install`` of a module, and return the points that it has subscribed to."""
    app = app or celery.Celery(set_as_current=False)
    hooks = Hooks(SimpleNamespace(app=app, consumer_cls=app.conf.worker_consumer), Points())
    addition.install(hooks)
    hooks.apply()
    return hooks.points
