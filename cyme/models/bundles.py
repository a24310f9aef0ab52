"""Bundles: shipped code, together with the exact versions of its dependencies.

The name of a bundle is the digest of its archive, a dash, and the digest of its lock. A bundle for
an app with its own interpreter has no lock.

Each branch prepares a bundle in a directory of its own choice. Records therefore name the place
``/bundle``, and ``localized`` puts the branch's directory there.
"""

from __future__ import annotations

import re
from dataclasses import replace
from enum import StrEnum
from functools import lru_cache
from typing import NamedTuple

from cyme.errors import InvalidRequest
from cyme.models.worker_spec import WorkerSpec, env_map
from cyme.worker_protocol.other_user import HOME_VARIABLE

#: In ``workdir`` and in the values of ``env``, this stands for the directory of the bundle.
PLACE = "/bundle"

#: The directory of a branch that has one directory for each bundle.
DIRECTORY = "bundles"
#: A bundle's virtual environment. It has this name only when it is complete.
ENVIRONMENT = ".venv"
#: Names that environment, so that its programs are on the ``PATH`` of tasks.
ENVIRONMENT_VARIABLE = "CYME_BUNDLE_ENVIRONMENT"

_NAME = r"[0-9a-f]{16}(?:-[0-9a-f]{16})?"
_IN_PATH = re.compile(rf"/{DIRECTORY}/({_NAME})(?:/|\Z)")


class StepState(StrEnum):
    """The state of a build, or of the command before a release."""

    WAITING = "waiting"
    FETCHING = "fetching"
    BUILDING = "building"
    RUNNING = "running"
    DONE = "done"
    FAILED = "failed"


class Build(NamedTuple):
    """How far one branch has prepared a bundle."""

    branch: str
    state: str = StepState.WAITING
    detail: str = ""
    log: str = ""  # its end, if the build has failed


class CommandRun(NamedTuple):
    """The command that runs once before a release restarts a worker."""

    command: str
    branch: str  # the only one that may run it
    state: str = StepState.WAITING
    detail: str = ""
    output: str = ""  # its end, without secrets
    skipped: int = 0  # the lines of the output before that end


class Shipment(NamedTuple):
    """What a release records of the way of its bundle to the branches."""

    commit: str = ""
    has_changes: bool = False  # whether the files differed from that commit
    builds: tuple[Build, ...] = ()
    before: CommandRun | None = None


def is_name(text: str) -> bool:
    return re.fullmatch(_NAME, text) is not None


def name_of(archive: str, lock: str) -> str:
    return f"{archive}-{lock}" if lock else archive


def parts_of(bundle: str) -> tuple[str, str]:
    """Return the digests of the archive and of the lock; the second may be empty."""
    archive, _, lock = bundle.partition("-")
    return archive, lock


def bundle_in(path: str) -> str | None:
    """Return the bundle that a path on a machine leads into."""
    match = _IN_PATH.search(path)
    return match[1] if match else None


def path_in_bundle(path: str) -> str:
    """Return a path on a machine relative to the bundle that it leads into; empty if none."""
    match = _IN_PATH.search(path)
    return path[match.end() :] if match else ""


def is_in_bundle(workdir: str | None) -> bool:
    """Return whether a ``workdir`` of a record with a bundle means a directory of that bundle."""
    return workdir is None or f"{workdir}/".startswith(f"{PLACE}/")


def subdirectory(workdir: str | None) -> str:
    """Return a ``workdir`` relative to its bundle; empty for the top, or for another place."""
    return workdir.removeprefix(PLACE).strip("/") if workdir and is_in_bundle(workdir) else ""


def with_one_place(before: WorkerSpec, after: WorkerSpec) -> WorkerSpec:
    """Return the changed spec of an app, with either a bundle or a directory of the machines.

    The one that the change has brought replaces the other.
    """
    if after.bundle is None or is_in_bundle(after.workdir):
        return after
    if after.bundle == before.bundle:
        return replace(after, bundle=None)
    if after.workdir != before.workdir:
        raise InvalidRequest.of("workdir", f"must be in the shipped code, such as {PLACE}/backend")
    return replace(after, workdir=None)


def local_path(text: str, bundle: str, branch_dir: str) -> str:
    """Return a path, or a list as in ``PATH``, with this branch's directory of a bundle.

    That replaces ``PLACE``, and also the directory of the bundle on any other branch.
    """
    elsewhere = rf"(?<![^:])(?:{PLACE}|[^:]*/{DIRECTORY}/{re.escape(bundle)})(?![^/:])"
    return re.sub(elsewhere, lambda _: f"{branch_dir}/{DIRECTORY}/{bundle}", text)


def localized(spec: WorkerSpec, branch_dir: str, home: str = "") -> WorkerSpec:
    """Return a spec with the paths that its bundle has on a branch, or in the home of its user."""
    return spec if spec.bundle is None else _localized(spec, spec.bundle, home or branch_dir, home)


@lru_cache(maxsize=4096)
def _localized(spec: WorkerSpec, bundle: str, branch_dir: str, home: str) -> WorkerSpec:
    env = dict(env_map(spec))
    python = spec.python
    if home:
        env[HOME_VARIABLE] = home
    _, lock = parts_of(bundle)
    if python is None and lock:
        env[ENVIRONMENT_VARIABLE] = f"{PLACE}/{ENVIRONMENT}"
        python = f"{PLACE}/{ENVIRONMENT}/bin/python"
    variables = ((name, local_path(env[name], bundle, branch_dir)) for name in sorted(env))
    return replace(
        spec,
        workdir=local_path(spec.workdir or PLACE, bundle, branch_dir),
        python=python and local_path(python, bundle, branch_dir),
        env=tuple(variables) or spec.env,
    )
