"""The interface of the components that a branch starts and stops."""

from __future__ import annotations

from typing import Protocol


class Part(Protocol):
    """A component that runs from ``start`` until ``stop``, which must respect its timeout."""

    def start(self) -> object: ...

    def stop(self, timeout_s: float, /) -> object: ...
