"""Writes messages to standard error, also for code that has no session."""

from __future__ import annotations

import sys

from cyme.cli import environment
from cyme.cli.text.clean import one_line
from cyme.cli.text.paint import Paint, painted


def info(text: str, paint: Paint | None = None) -> None:
    colour = environment.takes_colour(sys.stderr)
    sys.stdout.flush()
    sys.stderr.write(painted(one_line(text), paint, colour=colour) + "\n")
    sys.stderr.flush()


def warn(*texts: str) -> None:
    for text in texts:
        info(text, Paint.BUSY)
