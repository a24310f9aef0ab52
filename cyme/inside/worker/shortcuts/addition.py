"""Installs the shortcuts."""

from __future__ import annotations

from cyme.inside.worker.hooks import Hooks
from cyme.inside.worker.shortcuts.frames import shorten_frames
from cyme.inside.worker.shortcuts.pipes import shorten_pipes


def install(hooks: Hooks) -> None:
    shorten_frames(hooks)
    shorten_pipes(hooks)
