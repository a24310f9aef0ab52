"""Where the code of a worker is, once symbolic links are resolved.

Many deployments point a link such as ``current`` at each new directory. A worker is started with
the link's target, so it keeps importing from that directory after the link has moved. A deploy
records the targets, and later workers get those instead of the present ones.
"""

from __future__ import annotations

import json
import os
from collections.abc import Mapping, Sequence
from functools import lru_cache
from pathlib import Path

import psutil

from cyme.models.records import Revision, Targets, WorkerSpec
from cyme.models.releases import CodeLocation
from cyme.models.workers import Launch
from cyme.values import replace

#: The variable in which a worker carries the location that it was started in.
LOCATION_VARIABLE = "CYME_CODE_PLACE"

#: Lists of directories in which a worker finds code.
_SEARCH_PATHS = ("PYTHONPATH", "PATH")

_SPECS_MAX = 4096

Links = Sequence[tuple[str, str]]


def location_of(workdir: str | None, python: str | None) -> CodeLocation:
    """Return the directories that a worker would run from if it started now."""
    environment = _environment(python)
    return CodeLocation(
        workdir=workdir and _resolved(workdir), environment=environment and _resolved(environment)
    )


def _environment(python: str | None) -> str | None:
    # The interpreter of a virtual environment is itself a link, and must stay one.
    return python and str(Path(python).parent.parent)


def _resolved(directory: str, links: Links = ()) -> str:
    target = Path(os.path.realpath(directory))
    for new, old in links:
        if target.is_relative_to(new) and (earlier := old / target.relative_to(new)).is_dir():
            return str(earlier)
    return str(target)


@lru_cache(maxsize=_SPECS_MAX)
def named_directories(spec: WorkerSpec) -> tuple[str, ...]:
    """Return the absolute directories in which a spec looks for code."""
    search_path = dict(spec.env or ()).get("PYTHONPATH", "").split(os.pathsep)
    named = (Path(each or "") for each in (spec.workdir, _environment(spec.python), *search_path))
    return tuple(sorted({str(each) for each in named if each.is_absolute()}))


def has_own_code(own: WorkerSpec) -> bool:
    """Return whether the own settings of an instance name other code than its app does."""
    return bool(own.application_name or own.workdir or own.python or own.bundle)


def targets_of(spec: WorkerSpec, links: Links = ()) -> Targets:
    """Return where the directories of a spec lead now, without those that this machine lacks."""
    there = (each for each in named_directories(spec) if Path(each).is_dir())
    return tuple((each, _resolved(each, links)) for each in there)


def targets_of_worker(spec: WorkerSpec, location: CodeLocation) -> Targets:
    """Return where the directories of a spec led when a worker was started with it."""
    named = (spec.workdir, location.workdir), (_environment(spec.python), location.environment)
    return tuple((str(Path(each)), target) for each, target in named if each and target)


def deployed_targets(
    spec: WorkerSpec, revision: Revision, branch: str, instance: str = ""
) -> dict[str, str | None]:
    """Return the directories that a revision gives to a spec on a branch.

    A branch that the revision does not name takes the directory of another branch. The target is
    None if this machine has none of them.
    """
    if revision.deployed is None:
        redirected = set(targets_of(spec, revision.links)) if revision.links else set()
        return dict(redirected.difference(targets_of(spec))) if redirected else {}
    own = [each for each in revision.restarted or () if instance in each.names]
    entries = (*own, *sorted(revision.deployed, key=lambda each: branch not in each.names))
    targets_by_directory: dict[str, str | None] = {}
    for named in named_directories(spec):
        targets = [target for each in entries for at, target in each.targets if at == named]
        if targets:
            targets_by_directory[named] = next(
                (to for to in targets if to == named or Path(to).is_dir()), None
            )
    return targets_by_directory


def deployed_spec(
    spec: WorkerSpec, revision: Revision, branch: str, instance: str = ""
) -> WorkerSpec:
    """Return a spec with the directories of a revision in place of its links."""
    targets = deployed_targets(spec, revision, branch, instance).items()
    return with_targets(spec, tuple((named, to) for named, to in targets if to))


@lru_cache(maxsize=_SPECS_MAX)
def with_targets(spec: WorkerSpec, targets: Targets) -> WorkerSpec:
    """Return a spec whose paths lead into the targets of its directories."""
    if all(named == target for named, target in targets):
        return spec
    return replace(
        spec,
        workdir=spec.workdir and _into(spec.workdir, targets),
        python=spec.python and _into(spec.python, targets),
        env=spec.env and tuple(_with_paths(dict(spec.env), targets).items()),
    )


def _into(path: str, targets: Targets) -> str:
    for named, target in sorted(targets, key=lambda pair: -len(pair[0])):
        if Path(path).is_relative_to(named):
            return path if named == target else str(target / Path(path).relative_to(named))
    return path


def _with_paths(env: Mapping[str, str], targets: Targets) -> dict[str, str]:
    """Return an environment whose search paths lead into the targets."""
    paths = {name: env[name].split(os.pathsep) for name in env.keys() & _SEARCH_PATHS}
    moved = {name: os.pathsep.join(_into(at, targets) for at in paths[name]) for name in paths}
    return {**env, **moved}


def resolved_launch(launch: Launch) -> Launch:
    """Return a launch that names directories instead of links, and records them in the worker."""
    location = location_of(launch.workdir, launch.python)
    spec = WorkerSpec(workdir=launch.workdir, python=launch.python, env=tuple(launch.env.items()))
    targets = targets_of(spec)
    env = _with_paths(launch.env, targets)
    env[LOCATION_VARIABLE] = json.dumps([location.workdir, location.environment])
    return replace(launch, workdir=location.workdir, python=_into(launch.python, targets), env=env)


def location_of_worker(pid: int) -> CodeLocation | None:
    """Return the location that a worker was started in; None if the process is gone."""
    try:
        process = psutil.Process(pid)
        recorded = process.environ().get(LOCATION_VARIABLE)
        if recorded is None:  # an earlier Cyme started it
            return CodeLocation(workdir=process.cwd())
        workdir, environment = json.loads(recorded)
    except (psutil.Error, ValueError):
        return None
    return CodeLocation(workdir=workdir, environment=environment)
