"""Makes the lock of a bundle from an unpacked project, or refuses the project."""

from __future__ import annotations

import platform
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from msgspec.structs import replace

from cyme.base.text.words import first_few, listed
from cyme.hosting.shipping.dependencies import finding, images, offers, pythons, reading
from cyme.hosting.shipping.dependencies.files import NotUnderstood, project_in, recode_tables
from cyme.hosting.shipping.dependencies.syntax import normal
from cyme.hosting.shipping.dependencies.values import Dependencies, Format, Selection
from cyme.hosting.shipping.locks import ITSELF, Lock
from cyme.hosting.shipping.programs import BuildFailed
from cyme.hosting.shipping.tools import OWN_MINOR, Tools
from cyme.models.requests.bundles import Choices

#: Stands for the lock of an app that has none.
NO_LOCK = Lock(
    file="",
    is_chosen=False,
    directory="",
    format=Format.NONE,
    python="",
    inputs="",
    has_local=False,
)

_FILES_SHOWN_MAX = 3

#: Many projects keep such a lock after they have moved to a requirements.txt.
_OFTEN_ABANDONED = frozenset({"poetry.lock", "pdm.lock", "Pipfile.lock"})


class Resolver:
    """One resolution. Its methods raise ``BuildFailed`` or ``OSError``."""

    def __init__(
        self,
        tools: Tools,
        code: Path,
        workdir: str,
        choices: Choices,
        earlier: Lock,
        # These explain the lock to the user, once it is made.
        python_origin: str = "",
        file_reason: str = "",
        unused_files: tuple[str, ...] = (),
    ) -> None:
        self.tools = tools
        self.code = code
        self.workdir = workdir
        self.choices = choices
        self.earlier = earlier
        self.python_origin = python_origin
        self.file_reason = file_reason
        self.unused_files = unused_files
        self.warnings: list[str] = []

    def lock(self, *, has_own_python: bool) -> Lock:
        if has_own_python and (self.choices.extras or self.choices.groups):
            self._warn("Extras and groups have no effect, because the app has its own interpreter.")
        lock = NO_LOCK if has_own_python else self._of_environment()
        build = self.earlier.build if self.choices.build is None else self.choices.build
        return replace(lock, build=build, build_directory=self.workdir if build else "")

    def _of_environment(self) -> Lock:
        code = self.code
        earlier = self.earlier
        is_still_named = earlier.is_chosen and (code / earlier.file).exists()
        named = self.choices.requirements or (earlier.file if is_still_named else None)
        file = self._file(named)
        if not named and file != earlier.file and not self.choices.frozen:
            file = self._unless_abandoned(file)
        python, allowed = self._python(file)
        # An app that has all members of its workspace may import any of them.
        has_all = earlier.file == file and not earlier.member
        selection = Selection(
            python=python,
            extras=_names(self.choices.extras, earlier.extras),
            groups=_names(self.choices.groups, earlier.groups)
            or self.tools.as_owner(lambda: finding.main_groups(code / file)),
            member=""
            if has_all
            else self.tools.as_owner(lambda: finding.member_of(code, file, self.workdir)),
        )
        dependencies = self.tools.dependencies(code, file, selection)
        self.tools.as_owner(lambda: recode_tables(code / dependencies.directory))
        self._check(dependencies, selection)
        with self._naming_other_files():
            pins, resolved_with = self._pins(dependencies, python)
        has_itself = dependencies.installs_itself and self._can_install_itself(dependencies)
        minor = pythons.minor_of(python)
        return Lock(
            file=file,
            is_chosen=named is not None,
            directory=dependencies.directory,
            format=dependencies.format,
            python=allowed.within(minor) or python,
            inputs=dependencies.digest,
            has_local=dependencies.has_local or has_itself,
            pins=pins + (ITSELF if has_itself else ""),
            resolved_with=resolved_with,
            wished_python=allowed.wish,
            # All machines have the same minor version.
            fallback_python=allowed.fallback if pythons.minor_of(allowed.fallback) == minor else "",
            member=selection.member,
            extras=selection.extras,
            groups=selection.groups,
            other_extras=offers.unselected(
                dependencies.extras, selection.extras, dependencies.needs
            ),
            other_groups=offers.unselected(
                dependencies.groups, selection.groups, dependencies.needs
            ),
        )

    def _file(self, named: str | None) -> str:
        earlier = self.earlier.file
        found = self.tools.as_owner(lambda: finding.find(self.code, self.workdir, named, earlier))
        self.file_reason = found.reason
        self.unused_files = found.unused
        if found.preferred != found.file:
            self._warn(
                f"The app keeps {found.file}, although the project has {found.preferred}. To "
                f"change that, deploy with --requirements {found.preferred}."
            )
        elif earlier and earlier != found.file and not named:
            self._warn(
                f"The dependencies now come from {found.file}, and no longer from {earlier}."
            )
        return found.file

    @contextmanager
    def _naming_other_files(self) -> Iterator[None]:
        """A deploy that fails shows no plan, which would name them."""
        try:
            yield
        except BuildFailed as exc:
            if not self.unused_files:
                raise
            others = first_few(self.unused_files, _FILES_SHOWN_MAX)
            advice = f"--requirements chooses another file, such as {others}"
            raise BuildFailed(f"{exc.detail}. {advice}", exc.log) from exc

    def _unless_abandoned(self, file: str) -> str:
        """Return the requirements.txt beside a lock that does not satisfy its project."""
        path = self.code / file
        other = str(Path(file).with_name("requirements.txt"))
        if path.name not in _OFTEN_ABANDONED or other not in self.unused_files:
            return file
        selection = Selection(python=platform.python_version())
        stale = self.tools.as_owner(lambda: reading.staleness(path, selection))
        if not (unmet := stale and self.tools.as_owner(lambda: reading.unmet(path, selection))):
            return file
        self._warn(f"{file} is out of date: {unmet}. The dependencies come from {other}.")
        self.file_reason = "the lock is out of date"
        self.unused_files = tuple(file if each == other else each for each in self.unused_files)
        return other

    def _python(self, file: str) -> tuple[str, pythons.Pythons]:
        """Create the environment. Return its version, and all that the project allows."""
        override = self.tools.variables.get(pythons.OVERRIDE)
        allowed = self.tools.as_owner(
            lambda: pythons.allowed(self.code, file, self.workdir, override)
        )
        kept = "" if self.choices.upgrade else pythons.minor_of(self.earlier.python)
        stated = (
            {} if kept else self.tools.as_owner(lambda: images.versions(self.code, self.workdir))
        )
        image = next(iter(stated), "")
        # A forgotten Dockerfile must not move an app that exists, not even with --upgrade.
        if override or self.earlier.python:
            image = image if image == pythons.minor_of(self.earlier.python) else ""
        python = self.tools.create_environment(
            *allowed.requests(kept, image, OWN_MINOR),
            wish=allowed.wish,
            fallback=allowed.fallback,
            origin=allowed.origin,
        )
        if allowed.doubt:
            self._warn(allowed.doubt)
        if allowed.fallback and not allowed.includes(python):
            self._warn(
                f"{allowed.origin} asks for Python {allowed}, which uv can neither find on this "
                f"machine nor download. The workers get {python}."
            )
            self.python_origin = allowed.origin
            return python, allowed.relaxed()
        is_kept = not str(allowed) and pythons.minor_of(python) != OWN_MINOR
        self.python_origin = "the earlier release" if is_kept else allowed.origin
        if image == pythons.minor_of(python) != OWN_MINOR and allowed.within(OWN_MINOR):
            self.python_origin = stated[image]
        if image and (note := images.not_taken(stated, python)):
            self._warn(note)
        if allowed.wish not in {"", python}:
            self._warn(
                f"{allowed.origin} names Python {allowed.wish}. A machine without it takes another "
                f"patch, here {python}."
            )
        return python, allowed

    def _check(self, dependencies: Dependencies, selection: Selection) -> None:
        file = dependencies.file
        if absent := reading.absent_paths(self.code, dependencies):
            fault = (
                f"{file} needs {listed(absent)}, which the shipped files lack. Ship a directory "
                "above both, and name the project with workdir=. A submodule must be checked out"
            )
            if dependencies.format is Format.REQUIREMENTS:
                raise BuildFailed(fault)
            self._warn(f"{fault}.")  # only uv knows whether the selection has that package
        with suppress(NotUnderstood):  # that is no evidence of a stale lock
            self._check_fresh(dependencies, selection)
        offers.check(dependencies, selection)
        if bypass := self.tools.bypassed_mirror(dependencies):
            self._warn(f"{bypass}.")

    def _check_fresh(self, dependencies: Dependencies, selection: Selection) -> None:
        path = self.code / dependencies.file
        stale = self.tools.as_owner(lambda: reading.staleness(path, selection))
        if not stale or (dependencies.format is Format.UV and self.tools.accepts_lock(path.parent)):
            return
        why, command = stale
        unmet = self.tools.as_owner(lambda: reading.unmet(path, selection))
        fault = f"{dependencies.file} is out of date: {unmet or why}. Renew it with '{command}'"
        if not unmet:
            self._warn(f"{fault}. Its versions still satisfy the project, and are installed.")
            return
        if self.choices.frozen:
            self._warn(f"{fault}.")
            return
        others = [it for it in self.unused_files if it.endswith(finding.FILES)]
        other = f". --requirements {others[0]} takes that file instead" if others else ""
        raise BuildFailed(f"{fault}, or install it as it is with --frozen{other}")

    def _pins(self, dependencies: Dependencies, python: str) -> tuple[str, str]:
        """Return the exact versions, and the Python that Cyme has resolved them with."""
        if dependencies.is_pinned:
            return "\n".join(dependencies.requirements), ""
        earlier = NO_LOCK if self.choices.upgrade else self.earlier
        pins = earlier.pins.removesuffix(ITSELF)
        is_same_python = pythons.minor_of(earlier.python) == pythons.minor_of(python)
        # Only its build tool knows the dependencies of a package in the archive.
        if earlier.inputs == dependencies.digest and is_same_python and not dependencies.has_local:
            return pins, earlier.resolved_with
        return self.tools.resolve(dependencies, self.code, pins), python

    def _can_install_itself(self, dependencies: Dependencies) -> bool:
        """Many applications are no valid package, and their owners install them with --no-root."""
        if self.earlier.pins.endswith(ITSELF) and not self.choices.upgrade:
            return True
        directory = self.code / dependencies.directory
        if not self.tools.as_owner(lambda: project_in(directory)).keys() & {
            "build-system",
            "project",
        }:
            self._warn("The project itself is not installed: pyproject.toml has no [build-system].")
            return False
        try:
            self.tools.install_itself(directory)
        except BuildFailed as exc:
            lines = [each.strip() for each in exc.log.splitlines() if "error" in each.lower()]
            cause = lines[-1].replace(f"{self.code}/", "") if lines else exc.detail
            self._warn(f"The project itself is not installed, because it does not build: {cause}")
            return False
        return True

    def _warn(self, sentence: str) -> None:
        self.warnings.append(sentence)


def _names(given: tuple[str, ...] | None, earlier: tuple[str, ...]) -> tuple[str, ...]:
    return earlier if given is None else tuple(sorted({normal(each) for each in given if each}))
