"""An application whose tasks keep memory for ever."""

import os

from benchmarks.naps import app, nap

_kept: list[bytes] = []


@app.task(ignore_result=True)  # type: ignore[untyped-decorator]
def leak(number: int, seconds: float, size_bytes: int) -> None:
    """Keep some memory, wait, and write down that the task has ended."""
    _kept.append(os.urandom(size_bytes))
    nap(number, seconds)
