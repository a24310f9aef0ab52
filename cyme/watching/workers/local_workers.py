"""Answers other branches about the worker processes of this machine."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping

from cyme.models.workers import TaskHolders
from cyme.peers.remote import remote


class LocalWorkers:
    """Both calls leave out the instances that have no worker here."""

    def __init__(
        self,
        holders: Callable[[Collection[str]], Mapping[str, TaskHolders]],
        uptimes: Callable[[Collection[str]], Mapping[str, float]],
    ) -> None:
        self._holders = holders
        self._uptimes = uptimes

    @remote(writes=False)
    def task_holders_here(self, instances: tuple[str, ...]) -> Mapping[str, TaskHolders]:
        """Return which tasks the workers of some instances may have."""
        return self._holders(instances)

    @remote(writes=False)
    def uptimes_here(self, instances: tuple[str, ...]) -> Mapping[str, float]:
        """Return the uptime of the workers of some instances, in seconds."""
        return self._uptimes(instances)
