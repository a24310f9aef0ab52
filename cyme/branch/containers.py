"""A branch in a container: whether its workers can outlive it, and when it is ready."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterable
from pathlib import Path

import psutil

from cyme.branch.settings import Settings
from cyme.models.status import InstanceState
from cyme.worker_protocol.linux import read_proc

#: Minimal init programs for containers, which only start one process and reap zombies.
_SMALL_INITS = frozenset({"tini", "docker-init", "dumb-init", "catatonit", "podman-init"})

#: Heroku and Kubernetes set these in their containers.
_PLATFORM_VARIABLES = ("DYNO", "KUBERNETES_SERVICE_HOST")

_PASSING_FILE_SYSTEMS = frozenset({"overlay", "tmpfs"})
#: An emptyDir, and the unnamed volumes that containerd, CRI-O and Docker make for an image.
_PASSING_VOLUME = re.compile(r"kubernetes\.io~empty-dir|/volumes/[0-9a-f]{64}\b|/userdata/mounts/")


class WorkersReadiness:
    """Keeps a rolling update from replacing good pods with those whose workers cannot work.

    After the workers have run, a restart or an outage of the broker does not count. The platform
    would otherwise cut the page off when people need it.
    """

    def __init__(self, states: Callable[[], Iterable[InstanceState]]) -> None:
        self._states = states
        self._have_run = False

    def obstacle(self) -> str:
        """Return why the container is not ready, or an empty text. Anybody may read it."""
        states = set(self._states()) - {InstanceState.STOPPED}
        if not states:
            return ""
        self._have_run |= states == {InstanceState.RUNNING}
        if states <= {InstanceState.BACKOFF, InstanceState.DISABLED}:
            return "all workers of this container fail"
        return "" if self._have_run else "a worker of this container does not run yet"


def is_workers_container(settings: Settings) -> bool:
    """Return whether a container exists to run the workers of a fleet file."""
    return settings.fleet_file is not None and is_container_process()


def stops_workers(settings: Settings) -> bool:
    """Return whether the workers stop with this branch, by its setting or by necessity.

    When the first process of a container ends, the kernel kills all others.
    """
    if settings.stop_workers_at_exit is not None:
        return settings.stop_workers_at_exit
    return is_container_process()


def ends_with_container(directory: Path) -> bool:
    """Return whether this process is in a container whose successor will lack a directory."""
    if not (is_container_process() or any(map(os.environ.get, _PLATFORM_VARIABLES))):
        return False
    try:
        return is_passing(directory, os.fsdecode(read_proc("self", "mountinfo")))
    except OSError:
        return False


def is_passing(directory: Path, mounts: str) -> bool:
    """Return whether a container's directory is on no lasting volume, by its ``mountinfo``."""
    verdicts = {}
    for line in mounts.splitlines():
        mount, _, system = line.partition(" - ")
        source, point = mount.split()[3:5]
        is_temporary = system.partition(" ")[0] in _PASSING_FILE_SYSTEMS
        verdicts[point] = point == "/" or is_temporary or bool(_PASSING_VOLUME.search(source))
    places = (str(each).replace(" ", r"\040") for each in (directory, *directory.parents))
    return next((verdicts[each] for each in places if each in verdicts), False)


def is_container_process() -> bool:
    """Return whether a container ends with this process."""
    return is_first_of_container(os.getpid(), os.getppid(), _name_of_first())


def is_first_of_container(pid: int, parent: int, first: str) -> bool:
    """Return whether a process is the first of a container, or the child of a minimal init.

    ``first`` is the name of process 1.
    """
    is_child_of_small_init = parent == 1 and first in _SMALL_INITS
    return pid == 1 or is_child_of_small_init


def _name_of_first() -> str:
    try:
        return psutil.Process(1).name()
    except psutil.Error:
        return ""
