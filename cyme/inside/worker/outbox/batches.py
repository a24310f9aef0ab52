"""The addition ``event-batches``, which lets the events of a busy worker wait for each other."""

from __future__ import annotations

from functools import partial

from cyme.inside.worker.hooks import Hooks
from cyme.inside.worker.outbox.outbox import outbox_of


def install(hooks: Hooks) -> None:
    hooks.after(partial(setattr, outbox_of(hooks), "does_batch", True))
