"""Keeps a pool of processes from changes of its event loop that change nothing."""

from __future__ import annotations

from typing import Any

from cyme.inside.worker.hooks import Hooks, look_up

_POOL = "celery.concurrency.asynpool"


def install(hooks: Hooks) -> None:
    if hooks.pool_class.uses_semaphore:  # it is a pool of processes
        hooks.wrap(look_up(f"{_POOL}:AsynPool"), "_create_write_handlers", _create_writers)
        hooks.wrap(look_up(f"{_POOL}:ResultHandler"), "_make_process_result", _create_reader)


def _create_writers(create: Any, pool: Any, hub: Any, *args: Any, **kwargs: Any) -> None:
    """Keep the pool from removing pipes that are not in the event loop.

    Celery tries that before each poll, with one failing system call for each process.
    """
    create(pool, hub, *args, **kwargs)
    update_pipes = pool.on_poll_start

    def on_poll_start() -> None:
        if pool.outbound_buffer or hub.writers:
            update_pipes()

    pool.on_poll_start = on_poll_start


def _create_reader(create: Any, handler: Any, hub: Any) -> Any:
    return create(handler, _ResultsHub(hub))


class _ResultsHub:
    """The event loop for the reader of results, which adds its pipe again after each message.

    That is a failing system call, unless the message came in parts and so had a reader of its own.
    """

    def __init__(self, hub: Any) -> None:
        self._hub = hub

    def __getattr__(self, name: str) -> Any:
        return getattr(self._hub, name)

    def add_reader(self, fd: int, reader: Any, *args: Any) -> None:
        hub = self._hub
        if hub.readers.get(fd) != (reader, args):
            hub.add_reader(fd, reader, *args)
