"""The programs that unpack an archive, and that resolve and install its dependencies."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

import msgspec
from uv import find_uv_bin

from cyme import archives
from cyme.features.shipping import programs
from cyme.features.shipping.dependencies.reading import (
    INDIRECT_LOGIN,
    Dependencies,
    Format,
    read_dependencies,
    split_logins,
)
from cyme.features.shipping.disk import check_room
from cyme.greenlets.threads import in_thread
from cyme.interpreter.programs import Interpreter

#: uv does not read pip's variables, and would look for a private package on the public index.
_OF_PIP = {
    "PIP_INDEX_URL": "UV_INDEX_URL",
    "PIP_EXTRA_INDEX_URL": "UV_EXTRA_INDEX_URL",
    "PIP_TRUSTED_HOST": "UV_INSECURE_HOST",
}
_OF_OTHER_ENVIRONMENTS = ("VIRTUAL_ENV", "CONDA_PREFIX", "PYTHONPATH", "UV_SYSTEM_PYTHON")


class Lock(msgspec.Struct, frozen=True, kw_only=True):
    """Makes all branches install the same. It is stored as JSON; a new field needs a default."""

    file: str
    is_chosen: bool  # whether the user has named that file
    directory: str
    format: Format
    python: str  # the minor version, such as 3.12
    inputs: str  # the digest of the ``Dependencies`` that it was resolved from
    has_local: bool
    pins: str = ""  # a requirements file; empty if uv reads the project's own lock

    @classmethod
    def read(cls, path: Path) -> Lock:
        try:
            return msgspec.json.decode(path.read_bytes(), type=cls)
        except msgspec.DecodeError as exc:
            raise programs.BuildFailed(f"{path.name} is no lock that this Cyme can read") from exc


@dataclass(frozen=True, repr=False)
class Tools:
    """The tools of one build. They get the app's variables, which may have an index's password."""

    interpreter: Interpreter
    variables: Mapping[str, str]
    scratch: Path
    cache: Path

    @property
    def environment(self) -> Path:
        """The virtual environment under construction. It still works after a move."""
        return self.scratch / "environment"

    def unpack(self, archive: Path) -> Path:
        code = self.scratch / "code"
        self._run("unpacking", sys.executable, "-I", "-S", archives.__file__, archive, code)
        return code

    def flush(self) -> None:
        """Write everything to the disk, so that a power cut leaves no empty files."""
        self._run("writing to the disk", "sync", "-f", self.scratch)

    def create_environment(self, python: str) -> str:
        """Create an empty environment for a version or a range, and return its minor version."""
        own = f"{sys.version_info.major}.{sys.version_info.minor}"
        request = sys.executable if python in {"", own} else python
        options = ("--relocatable", "--no-project", "--no-config", f"--python={request}")
        self._uv(f"the search for Python {python or own}", "venv", *options, self.environment)
        settings = (self.environment / "pyvenv.cfg").read_text()
        return str(re.findall(r"version_info = (\d+\.\d+)", settings)[0])

    def clone_environment(self, original: Path) -> None:
        """Share the files of an environment. uv replaces a file, and never writes into one."""
        self._run("linking the environment", "cp", "-al", original, self.environment)

    def resolve(self, dependencies: Dependencies, code: Path, preferred: str) -> str:
        """Return exact versions with hashes. Those in ``preferred`` stay where they still fit."""
        pins, _ = split_logins(self._compile(dependencies, code, preferred))
        return pins

    def _compile(self, dependencies: Dependencies, code: Path, preferred: str) -> str:
        options = dependencies.options_in(code)
        lines = [*options, *dependencies.requirements]
        if any(each.startswith("--find-links file:") for each in options):
            # uv would keep the old hash of a vendored wheel that was built again.
            preferred = re.sub(r"[\s\\]+--hash=\S+", "", preferred)
        pins = self._file("pins.txt", preferred)
        inputs: list[str | Path] = ["pyproject.toml"]
        if not dependencies.is_project:
            inputs = [self._file("requirements.in", "\n".join(lines))]
        if dependencies.constraints:
            inputs += ["-c", self._file("constraints.in", "\n".join(dependencies.constraints))]
        self._uv(
            f"resolving {dependencies.file}",
            *("pip", "compile", *inputs, "--python", self.environment, "--output-file", pins),
            *("--quiet", "--no-header", "--no-annotate", "--no-strip-markers", "--generate-hashes"),
            cwd=code / dependencies.directory,
            logins=dependencies.logins,
        )
        return dependencies.without_logins(pins.read_text())

    def install(self, lock: Lock, code: Path) -> None:
        """Make the environment match a lock. uv leaves the packages alone that match already."""
        command: tuple[str | Path, ...]
        logins = {}
        if lock.format is Format.UV:
            command = "sync", "--frozen", "--no-dev", "--all-packages"
        elif lock.format is Format.PYLOCK:
            command = "pip", "sync", code / lock.file
        else:
            # The options and the logins may have a password, so the lock has no copy of them.
            dependencies = in_thread(lambda: read_dependencies(code, "", lock.file))
            options, logins = dependencies.options_in(code), dependencies.logins
            if INDIRECT_LOGIN in lock.pins:  # only a resolution finds those again
                _, indirect = split_logins(self._compile(dependencies, code, lock.pins))
                logins = logins | indirect
            command = "pip", "sync", self._file("pins.txt", "\n".join([*options, lock.pins]))
            if lock.has_local and Path(lock.file).name == "pyproject.toml":
                command += ("pyproject.toml",)  # the pins do not say which index a package is from
        command += "--python", self.environment
        self._uv(f"installing {lock.file}", *command, cwd=code / lock.directory, logins=logins)

    def _file(self, name: str, text: str) -> Path:
        (self.scratch / name).write_text(text, "utf-8")
        return self.scratch / name

    def _uv(
        self,
        what: str,
        *arguments: str | Path,
        cwd: Path | None = None,
        logins: Mapping[str, str] | None = None,
    ) -> None:
        uv = find_uv_bin(), "--no-progress", "--color=never"
        self._run(what, *uv, *arguments, cwd=cwd, logins=logins)

    def _run(
        self,
        what: str,
        *command: str | Path,
        cwd: Path | None = None,
        logins: Mapping[str, str] | None = None,
    ) -> None:
        programs.run(
            self.interpreter,
            command,
            what=what,
            env={**self._variables(), **(logins or {})},
            cwd=cwd or self.scratch,
            check=lambda: check_room(self.scratch),
        )

    def _variables(self) -> dict[str, str]:
        given = self.interpreter.environment(self.variables)
        # The branch's own Python comes first if it is in the project's range.
        path = Path(sys.executable).resolve().parent, given.get("PATH", os.defpath), os.defpath
        return {
            "UV_CACHE_DIR": str(self.cache),
            "UV_COMPILE_BYTECODE": "1",
            "UV_PYTHON_PREFERENCE": "system",
            **{ours: given[pips] for pips, ours in _OF_PIP.items() if pips in given},
            **{name: given[name] for name in given if name not in _OF_OTHER_ENVIRONMENTS},
            "UV_PROJECT_ENVIRONMENT": str(self.environment),
            "PATH": os.pathsep.join(map(str, path)),
        }
