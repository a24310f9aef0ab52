"""The fork servers of a branch. ``cyme.inside.programs.fork_server`` describes the protocol.

Laws:

* one server forks only workers that have the same interpreter, directory, variables and options;
* a server forks nothing after its code has changed, or for a restart that was requested after it
  began to load;
* a server ends ``LIFE_S`` after it has loaded, when no instance uses it, and with its branch;
* the end of a server affects no worker;
* a server that fails to load or to fork leads to a cold start, and never to a failed one;
* a server that must not fork becomes the worker itself if it can, so its load is not wasted.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from gevent.pool import Group

from cyme.controller.application.environment import command_line
from cyme.hosting.supervisor.celery_multi.fork_server import (
    OWN_VARIABLES,
    Fork,
    ForkServer,
    NotForked,
    SharedLaunch,
    Unusable,
    masked_reason,
    split_command,
)
from cyme.interpreter.programs import Interpreter
from cyme.models.application import ApplicationSource
from cyme.models.workers import CodeVersion, Launch
from cyme.worker_protocol import linux

logger = logging.getLogger(__name__)

SERVERS_MAX = 16
#: One start tries at most this many servers.
ATTEMPTS_MAX = 3

#: The marker of a worker is at most this much longer than the directory of all workers.
_MARKER_EXTRA_BYTES = 256


class ForkServers:
    """Starts fork servers when workers need them, and ends them.

    Args:
        root: The directory of all workers.
    """

    def __init__(self, root: Path, interpreter: Interpreter) -> None:
        self._root = root
        self._interpreter = interpreter
        self._servers: dict[SharedLaunch, ForkServer] = {}
        self._head_starts: dict[ApplicationSource, ForkServer] = {}
        self._refusals: dict[str, str] = {}  # the latest of each instance
        self._greenlets = Group()

    @contextmanager
    def head_start(self, guess: Launch, source: ApplicationSource) -> Iterator[None]:
        """Start a server that ``fork`` may complete within a block."""
        is_full = len(self._head_starts) >= SERVERS_MAX
        if source in self._head_starts or is_full or not linux.HAS_PROC:
            yield
            return
        shared = self._shared(guess, CodeVersion())
        server = self._head_starts[source] = ForkServer(shared, source, self._interpreter)
        self._greenlets.spawn(self._run, server, shared)
        try:
            yield
        finally:
            if self._head_starts.get(source) is server:
                self._head_starts.pop(source).retire()

    def _shared(self, launch: Launch, version: CodeVersion) -> SharedLaunch:
        env = {name: value for name, value in launch.env.items() if name not in OWN_VARIABLES}
        command = split_command(command_line(launch, self._root))[0]
        return SharedLaunch(
            command, tuple(sorted(env.items())), launch.workdir, version.release, version.files
        )

    def fork(self, launch: Launch, version: CodeVersion, timeout_s: float) -> Fork:
        """Return a process that has loaded the application of a launch, whose links are resolved.

        Raises:
            NotForked: No server can fork the worker, or become it.
        """
        if not linux.HAS_PROC:
            raise NotForked("a fork server needs Linux")
        shared = self._shared(launch, version)
        why = self._refusals.pop(launch.instance, "")
        if why and version.needs_cold_start:  # another load would only delay the worker
            self._refusals[launch.instance] = why
            raise NotForked(masked_reason(why, launch))
        for _ in range(ATTEMPTS_MAX):
            server = self._server(shared, version, timeout_s)
            server.instances.add(launch.instance)
            self.forget(launch.instance, but=server)
            try:
                return server.fork(launch)
            except Unusable as exc:
                logger.info("replacing the fork server of %s: %s", launch.instance, exc)
                server.retire()
                why = str(exc)
            except NotForked as exc:
                why = self._refusals[launch.instance] = str(exc)
                break
        raise NotForked(masked_reason(why, launch))

    def forget(self, instance: str, but: ForkServer | None = None) -> None:
        """Note that an instance needs its server no more, and end the server if it was the last."""
        self._refusals.pop(instance, None)
        for server in self._servers.values():
            if server is not but and instance in server.instances:
                server.instances.remove(instance)
                if not server.instances:
                    server.retire()

    def stop(self, timeout_s: float) -> None:
        self._greenlets.kill(timeout=timeout_s)

    def _server(self, shared: SharedLaunch, version: CodeVersion, timeout_s: float) -> ForkServer:
        if (existing := self._servers.get(shared)) is not None:
            if existing.began_at >= version.not_before and not existing.is_retired:
                return existing
            self._servers.pop(shared).retire()
        if len(self._servers) >= SERVERS_MAX:
            self._servers.pop(next(iter(self._servers))).retire()
        server = self._take_head_start(shared, version)
        if server is None:
            server = ForkServer(shared, version.source, self._interpreter)
            self._greenlets.spawn(self._run, server, None)
        server.complete(shared, timeout_s)
        self._servers[shared] = server
        return server

    def _take_head_start(self, shared: SharedLaunch, version: CodeVersion) -> ForkServer | None:
        server = self._head_starts.pop(version.source, None) if version.source else None
        if server is None:
            return None
        if server.began_at < version.not_before or not server.shared.can_become(shared):
            server.retire()
            return None
        return server

    def _run(self, server: ForkServer, guess: SharedLaunch | None) -> None:
        linux.inherit_orphans(is_on=True)
        try:
            server.run(guess, " " * (len(os.fsencode(self._root)) + _MARKER_EXTRA_BYTES))
        finally:
            if self._servers.get(server.shared) is server:
                del self._servers[server.shared]
            linux.inherit_orphans(is_on=len(self._greenlets) > 1)
