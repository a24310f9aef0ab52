"""Where the code of a worker is, once symbolic links are resolved.

Many deployments point a link such as ``current`` at each new directory. A worker is started with
the link's target, so it keeps importing from that directory after the link has moved.
"""

from __future__ import annotations

import json
import os
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

import psutil

from cyme.models.records import WorkerSpec
from cyme.models.releases import CodeLocation
from cyme.models.workers import Launch

#: The variable in which a worker carries the location that it was started in.
LOCATION_VARIABLE = "CYME_CODE_PLACE"

#: Lists of directories in which a worker finds code.
_SEARCH_PATHS = ("PYTHONPATH", "PATH")

Links = Sequence[tuple[str, str]]


def location_of(workdir: str | None, python: str | None, links: Links = ()) -> CodeLocation:
    """Return the directories that a worker would run from if it started now."""
    return CodeLocation(
        workdir=workdir and _resolved(workdir, links),
        # The interpreter of a virtual environment is itself a link, and must stay one.
        environment=python and _resolved(str(Path(python).parent.parent), links),
    )


def _resolved(directory: str, links: Links) -> str:
    target = Path(os.path.realpath(directory))
    for new, old in links:
        if target.is_relative_to(new) and (earlier := old / target.relative_to(new)).is_dir():
            return str(earlier)
    return str(target)


def _interpreter(python: str, location: CodeLocation) -> str:
    if not Path(python).is_absolute():
        return python  # the start refuses it, and names it as the user did
    return str(Path(location.environment or "", *Path(python).parts[1:][-2:]))


def resolved_spec(spec: WorkerSpec, links: Links) -> WorkerSpec:
    """Return a spec that names directories instead of links."""
    location = location_of(spec.workdir, spec.python, links)
    env = spec.env and tuple(_with_paths(dict(spec.env), spec.workdir, location).items())
    python = spec.python and _interpreter(spec.python, location)
    return replace(spec, workdir=location.workdir, python=python, env=env)


def redirected_spec(spec: WorkerSpec, links: Links) -> WorkerSpec:
    """Return a spec that avoids the rejected target of a link; unchanged if it uses none."""
    if not links or location_of(spec.workdir, spec.python, links) == location_of(
        spec.workdir, spec.python
    ):
        return spec
    return resolved_spec(spec, links)


def resolved_launch(launch: Launch) -> Launch:
    """Return a launch that names directories instead of links, and records them in the worker."""
    location = location_of(launch.workdir, launch.python)
    env = _with_paths(launch.env, launch.workdir, location)
    env[LOCATION_VARIABLE] = json.dumps([location.workdir, location.environment])
    return replace(
        launch, workdir=location.workdir, python=_interpreter(launch.python, location), env=env
    )


def _with_paths(
    env: Mapping[str, str], workdir: str | None, location: CodeLocation
) -> dict[str, str]:
    """Return an environment whose search paths lead into the resolved working directory."""
    resolved = dict(env)
    if workdir is None or location.workdir is None or Path(workdir) == Path(location.workdir):
        return resolved
    for name in resolved.keys() & _SEARCH_PATHS:
        resolved[name] = os.pathsep.join(
            str(location.workdir / Path(entry).relative_to(workdir))
            if Path(entry).is_relative_to(workdir)
            else entry
            for entry in env[name].split(os.pathsep)
        )
    return resolved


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
