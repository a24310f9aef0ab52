"""The pause before a reader of the lines tries again."""

from __future__ import annotations

import random
import time
from typing import Final

#: While a worker reads the list of lines, the branch waits up to this long, in seconds.
READER_RETRY_PAUSE_S: Final = 0.05


def pause() -> None:
    time.sleep(random.uniform(0, READER_RETRY_PAUSE_S))  # noqa: S311 - keeps two readers apart
