"""The programs that unpack an archive, and that resolve and install its dependencies."""

from __future__ import annotations

import os
import re
import shlex
import sys
import tempfile
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import TypeVar
from urllib.parse import urlsplit

from msgspec import Struct
from uv import find_uv_bin

from cyme.base.formats import archives
from cyme.base.text.words import listed
from cyme.hosting.shipping import disk, programs, uv_variables
from cyme.hosting.shipping.dependencies import exports, pythons
from cyme.hosting.shipping.dependencies.files import NotUnderstood
from cyme.hosting.shipping.dependencies.reading import (
    INDIRECT_LOGIN,
    read_dependencies,
    split_logins,
)
from cyme.hosting.shipping.dependencies.syntax import is_public
from cyme.hosting.shipping.dependencies.uv import other_version
from cyme.hosting.shipping.dependencies.values import Dependencies, Format, Selection
from cyme.hosting.shipping.locks import ITSELF, Lock
from cyme.hosting.shipping.programs import BuildFailed, Output
from cyme.interpreter import homes
from cyme.interpreter.programs import Interpreter
from cyme.values import replace
from cyme.worker_protocol.other_user import HOME_VARIABLE

OWN_MINOR = f"{sys.version_info.major}.{sys.version_info.minor}"

#: The prefix of the directories beside the homes in which the branch unpacks.
UNPACKING = "unpacking-"

T = TypeVar("T")

_MIRRORS = ("UV_DEFAULT_INDEX", "UV_INDEX_URL")


class Tools(Struct, frozen=True):
    """The tools of one build. They get the app's variables, which may have an index's password."""

    interpreter: Interpreter
    variables: Mapping[str, str]
    scratch: Path
    cache: Path
    home: Path | None = None  # that of the user whom the programs run as

    __repr__ = object.__repr__

    def as_owner(self, work: Callable[[], T]) -> T:
        """Read or write the files of the build, with the rights of their user."""
        return homes.as_owner(self.home, work)

    @property
    def environment(self) -> Path:
        """The virtual environment under construction. It still works after a move."""
        return self.scratch / "environment"

    def unpack(self, archive: Path) -> Path:
        code = self.scratch / "code"
        if self.home is None:
            self._run("unpacking", sys.executable, "-I", "-S", archives.__file__, archive, code)
            return code
        # Only the branch can read the archive, and must not write where the user can put a link.
        private = Path(tempfile.mkdtemp(prefix=UNPACKING, dir=self.home.parent))
        of_branch = replace(self, variables={}, scratch=private, home=None)
        owner = self.home.stat()
        try:
            unpacked = of_branch.unpack(archive)
            of_branch.hand_over(f"{owner.st_uid}:{owner.st_gid}", unpacked, private)
            return self.as_owner(lambda: unpacked.rename(code))
        finally:
            disk.remove(private)

    def hand_over(self, owner: str, tree: Path, parent: Path) -> None:
        """Give a tree to a user. Its private parent keeps the user out until the end."""
        self._run("changing the owner", "chown", "-hR", owner, tree)
        self._run("changing the owner", "chown", owner, parent)

    def flush(self) -> None:
        """Write everything to the disk, so that a power cut leaves no empty files."""
        self._run("writing to the disk", "sync", "-f", self.scratch)

    def create_environment(
        self, *requests: str, wish: str = "", fallback: str = "", origin: str = "the project"
    ) -> str:
        """Create an empty environment with the first Python that uv finds; return its version."""
        # Any allowed Python of the machine is better than a download.
        attempts = [(each, "--no-python-downloads") for each in (wish, *requests) if each]
        downloads = [(each,) for each in (*requests, fallback) if each]
        log = ""
        for request, *options in (*attempts, *downloads):
            try:
                self._uv(
                    "the search for Python",
                    *("venv", "--relocatable", "--no-project", "--no-config", *options),
                    f"--python={self._own_python() if request == OWN_MINOR else request}",
                    self.environment,
                    more=uv_variables.of_pyenv(self._variables()),
                )
                return self._python_version()
            except BuildFailed as exc:
                log = exc.log
        other = pythons.minor_of(requests[0]) if requests[0].count(".") > 1 else OWN_MINOR
        raise BuildFailed(
            f"{origin} asks for Python {requests[-1]}, which uv can neither find on this machine "
            f"nor download. Install it there, or deploy with env.{pythons.OVERRIDE}={other}",
            log,
        )

    def _own_python(self) -> str:
        return sys.executable if homes.can_reach(self.home, sys.executable) else OWN_MINOR

    def _python_version(self) -> str:
        """Ask the interpreter, because the machine may have upgraded it since ``pyvenv.cfg``."""
        script = "import sys; print(*sys.version_info[:3], sep='.')"
        return self._run("Python", self.environment / "bin/python", "-ISc", script).split()[-1]

    def accepts_lock(self, directory: Path) -> bool:
        """Return whether uv finds ``uv.lock`` up to date, with or without the machine's index."""
        check = "lock", "--check", "--offline", "--python", self.environment
        indexes = (*_MIRRORS, "UV_INDEX", "UV_EXTRA_INDEX_URL")
        for hidden in ((), indexes):
            with suppress(BuildFailed):
                more = dict.fromkeys(["UV_FROZEN", *hidden])
                self._uv("checking uv.lock", *check, cwd=directory, more=more)
                return True
        return False

    def bypassed_mirror(self, dependencies: Dependencies) -> str | None:
        """Return a sentence if the machine has a mirror, and the lock names other hosts."""
        mirror = next(filter(None, map(self._variables().get, _MIRRORS)), "")
        with suppress(ValueError):  # uv reports a wrong URL
            host = urlsplit(mirror).hostname
            hosts = dependencies.hosts
            if host and hosts and host not in hosts and not is_public(mirror):
                return (
                    f"{dependencies.file} has the URL of each file, so uv downloads from "
                    f"{listed(sorted(hosts))} and not from the mirror {host}"
                )
        return None

    def clone_environment(self, original: Path) -> None:
        """Share the files of an environment. uv replaces a file, and never writes into one."""
        self._run("linking the environment", "cp", "-al", original, self.environment)

    def dependencies(self, code: Path, file: str, selection: Selection) -> Dependencies:
        """Return what a file asks for. Where Cyme does not understand a lock, its tool does."""
        try:
            return self.as_owner(lambda: read_dependencies(code, file, selection))
        except NotUnderstood:
            if not (command := exports.command(file, selection)):
                raise
        exported = self._file("exported.txt", "")
        # The output of a program arrives cut, and mixed with its warnings.
        redirected = "sh", "-c", 'exec "$@" > "$0"', exported
        tool = find_uv_bin(), "tool", "run", "--python", self._own_python(), *command
        self._run(
            f"reading {file} with its own tool",
            *redirected,
            *tool,
            cwd=(code / file).parent,
            more={"VIRTUAL_ENV": str(self.environment)},
        )
        return self.as_owner(lambda: exports.read(exported, file, selection))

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
        # Otherwise uv would hide its warning about an unknown extra.
        inputs += ["--quiet"] if dependencies.extras is not None else []
        output = self._uv(
            f"resolving {dependencies.file}",
            *("pip", "compile", *inputs, "--python", self.environment, "--output-file", pins),
            *("--no-header", "--no-annotate", "--no-strip-markers", "--generate-hashes"),
            *dependencies.arguments,
            cwd=code / dependencies.directory,
            more=dependencies.logins,
        )
        if unknown := re.search(r"@ file:\S+ does not have an extra named `(.+)`", output):
            raise BuildFailed(f"{dependencies.file} has no extra {unknown[1]}")
        return dependencies.without_logins(self.as_owner(pins.read_text))

    def install(self, lock: Lock, code: Path) -> None:
        """Make the environment match a lock. uv leaves the packages alone that match already."""
        python = self._python_version()
        directory = code / lock.directory
        # The options and the logins may have a password, so the lock has no copy of them.
        dependencies = self.dependencies(code, lock.file, lock.selection(python))
        command: list[str | Path]
        if lock.format is Format.UV:
            command = ["sync", "--frozen", *dependencies.arguments]
        elif lock.format is Format.PYLOCK:
            command = ["pip", "sync", code / lock.file, *dependencies.arguments]
        else:
            command = ["pip", "sync", *self._pins(lock, dependencies, code, python)]
        command += ["--python", self.environment]
        more = dependencies.logins | _link_mode(lock)
        try:
            self._uv(f"installing {lock.file}", *command, cwd=directory, more=more)
        except BuildFailed as exc:
            hosts = sorted(each for each in dependencies.hosts if f"//{each}" in exc.log)
            if not hosts or "Failed to download" not in exc.log:
                raise
            raise BuildFailed(
                f"uv cannot download from {hosts[0]}. {lock.file} has the URL of each file, which "
                "no mirror replaces. Lock with an index that the machine reaches, or run "
                "'uv export --no-dev -o requirements.txt' and add --requirements requirements.txt",
                exc.log,
            ) from exc
        if lock.format is Format.PYLOCK and lock.pins.endswith(ITSELF):
            self.install_itself(directory)

    def _pins(
        self, lock: Lock, dependencies: Dependencies, code: Path, python: str
    ) -> list[str | Path]:
        """Return the arguments that install the pins, and add their logins to the dependencies."""
        pins = lock.pins
        # Another patch may need more, as redis needs async-timeout before Python 3.11.3.
        is_other_patch = lock.resolved_with not in {"", python}
        if is_other_patch or INDIRECT_LOGIN in pins:  # only a resolution finds those logins again
            own, indirect = split_logins(self._compile(dependencies, code, pins))
            dependencies.logins.update(indirect)
            if is_other_patch:
                pins = own + (ITSELF if pins.endswith(ITSELF) else "")
        file = self._file("pins.txt", "\n".join([*dependencies.options_in(code), pins]))
        # The pins do not say which index a package is from.
        if dependencies.indexes:
            return [file, self._file("sources/pyproject.toml", dependencies.sources())]
        if Path(lock.file).name != "pyproject.toml":
            return [file, *dependencies.arguments]
        return (
            [file, "pyproject.toml", *dependencies.arguments] if dependencies.has_local else [file]
        )

    def install_itself(self, directory: Path) -> None:
        command = "pip", "install", "--no-deps", "--link-mode=copy", "--python", self.environment
        self._uv("installing the project", *command, "--editable=.", cwd=directory)

    def run_build(self, lock: Lock, code: Path, variables: Mapping[str, str], python: Path) -> None:
        """Run the build command of a bundle, with the programs beside an interpreter."""
        program, *arguments = shlex.split(lock.build)
        path = self.interpreter.environment(variables).get("PATH", os.defpath)
        more = {**variables, **_link_mode(lock), "PATH": f"{python.parent}{os.pathsep}{path}"}
        if lock.format is not Format.NONE:
            more |= {"VIRTUAL_ENV": str(self.environment), "UV_NO_SYNC": "1"}
        command = python if program in {"python", "python3"} else program, *arguments
        self._run("the command of --build", *command, cwd=code / lock.build_directory, more=more)

    def _file(self, name: str, text: str) -> Path:
        path = self.scratch / name
        self.as_owner(lambda: path.parent.mkdir(exist_ok=True))
        self.as_owner(lambda: path.write_text(text, "utf-8"))
        return path

    def _uv(
        self,
        what: str,
        *arguments: str | Path,
        cwd: Path | None = None,
        more: Mapping[str, str | None] | None = None,
    ) -> str:
        plain = "--no-progress", "--color=never"
        uv: list[str | Path] = [find_uv_bin(), *plain]
        if cwd and (required := self.as_owner(lambda: other_version(cwd))):
            # In the project, this uv refuses all work.
            uv += ["--directory", self.scratch, "tool", "run", "--python", self._own_python()]
            uv += [f"--from=uv{required}", "uv", *plain, "--directory", cwd]
        return self._run(what, *uv, *arguments, cwd=cwd, more=more)

    def _run(
        self,
        what: str,
        *command: str | Path,
        cwd: Path | None = None,
        more: Mapping[str, str | None] | None = None,
    ) -> str:
        """Return the end of a program's output. None in ``more`` removes a variable."""
        output = Output()
        cwd = cwd or self.scratch
        version = self.as_owner(lambda: uv_variables.of_version(cwd))
        variables = {**version, **self._variables(), **(more or {})}
        variables[HOME_VARIABLE] = str(self.home or "")
        programs.run(
            self.interpreter,
            command,
            what=what,
            env={name: value for name, value in variables.items() if value is not None},
            cwd=cwd,
            check=lambda: disk.check_room(self.scratch),
            output=output,
        )
        return str(output)

    def _variables(self) -> dict[str, str]:
        return {
            "UV_CACHE_DIR": str(self.cache),
            **uv_variables.translated(self.interpreter.environment(self.variables)),
            "UV_PROJECT_ENVIRONMENT": str(self.environment),
        }


def _link_mode(lock: Lock) -> dict[str, str]:
    """A build command may write into a package, whose files uv would share with its cache."""
    return {"UV_LINK_MODE": "copy"} if lock.build else {}
