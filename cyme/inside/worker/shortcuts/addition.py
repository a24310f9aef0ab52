"""Installs the shortcuts."""

from __future__ import annotations

from cyme.inside.worker.hooks import Hooks
from cyme.inside.worker.shortcuts.frames import shorten_frames
from cyme.inside.worker.shortcuts.log_lines import shorten_log_lines
from cyme.inside.worker.shortcuts.pipes import shorten_pipes


def install(hooks: Hooks) -> None:
    shorten_frames(hooks)
    shorten_log_lines(hooks)
    shorten_pipes(hooks)
