"""Lists the Celery applications of a project, by the strength of their evidence."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from cyme.base.text.stages import Stage
from cyme.cli.importing.files import Format
from cyme.cli.importing.services import UNKNOWN
from cyme.cli.project import modules
from cyme.cli.project.commands import PROCFILE, Command
from cyme.cli.project.modules import SETTINGS, Module
from cyme.cli.project.products import Product, by_files, by_hints
from cyme.cli.project.tree import Tree
from cyme.controller.application.worker_commands import program_name
from cyme.models.command_lines import app_name
from cyme.values import replace

#: A module further down counts only if the project has no other.
_USUAL_DEPTH: Final = 3


@dataclass(frozen=True, slots=True, kw_only=True)
class Application:
    """An application, and where it was found. A worker command takes the place of its name."""

    celery_app: str
    origin: str
    workdir: Path
    env: Mapping[str, str] = field(default_factory=dict, repr=False)
    file: Path | None = None  # of its module
    is_command: bool = False
    is_guess: bool = False

    @property
    def name(self) -> str:
        """A name for its app."""
        return app_name(program_name(self.celery_app) if self.is_command else self.celery_app)

    @property
    def identity(self) -> Path | str:
        """What all spellings of its name have in common."""
        return self.file or self.celery_app

    def is_run_by(self, command: Command) -> bool:
        if command.format is Format.PROCFILE and command.app_name == self.name:
            return command.module is None or command.module.root.is_relative_to(self.workdir)
        return self.identity == (command.module.file if command.module else command.celery_app)


@dataclass(frozen=True, slots=True)
class Applications:
    """The evidence for the applications at or below ``directory``."""

    tree: Tree
    directory: Path
    commands: Sequence[Command]
    environ: Mapping[str, str] = field(repr=False)

    def found(self) -> tuple[list[Application], list[Application]]:
        """Return those with the best evidence, which are equally likely, and all others."""
        commands = [each for each in self.commands if self._counts(each)]
        started = [each for each in commands if each.format <= Format.COMPOSE]
        installed = self._installed(by_files(self.directory, self.environ))
        created = self._inside(modules.creating(self.tree))
        usual = [each for each in commands if not self._is_aside(each)]
        named = [self._of_command(each, created) for each in (started if installed else usual)]
        kinds: Sequence[Callable[[], list[Application]]] = (
            lambda: self._first(named),
            lambda: installed,
            lambda: self._likeliest(created),
            lambda: self._first([self._of_command(each, created) for each in commands]),
            lambda: self._installed(by_hints(self.directory, self.environ)),
            lambda: self._likeliest(self._inside(modules.aliasing(self.tree))),
        )
        best = next(filter(None, (kind() for kind in kinds)), [])
        # A command may name a module that only imports the application.
        creators = {each.file for each in created}
        importers = [it.file for it in named[:1] if it.file and it.file not in creators]
        rest = [it for it in created if not any(modules.imports(file, it) for file in importers)]
        every = [*named, *installed, *map(self._of_module, rest)]
        return best, _distinct([*best, *every])[len(_distinct(best)) :]

    def named(self, celery_app: str) -> Application:
        """Return an application by its name, which may be that of a module in a subdirectory."""
        for command in self.commands:
            is_same = command.celery_app == celery_app and self._counts(command)
            if is_same and not self._is_aside(command):
                return self._of_command(command, [])
        top = re.split("[.:]", celery_app)[0]
        here = self.directory
        root = next((it for it in (here, here / "src") if modules.has_module(it, top)), None)
        module = modules.locate(self.tree, celery_app, root or here, is_hint=root is None)
        if module and module.root.is_relative_to(here) and root in {None, module.root}:
            return self._of_module(module)
        return self._below(root or here, celery_app)

    def completed(self, application: Application) -> Application:
        """Add the variables by which an application finds its settings."""
        env = dict(application.env)
        for each in self._installed(by_files(self.directory, self.environ)):
            env = {**each.env, **env} if each.name == application.name else env
        settings = modules.settings_in(application.workdir / "manage.py")
        if settings and SETTINGS not in self.environ and not _chooses_settings(application):
            env.setdefault(SETTINGS, settings)
        return replace(application, env=env)

    def _counts(self, command: Command) -> bool:
        """A file may be out of date, or start another project. So it needs the module."""
        if not command.process.is_enabled and command.module is None:
            return False
        if command.module is not None:
            return command.module.root.is_relative_to(self.directory)
        is_here = (self.tree.root / command.file).parent == self.directory
        is_of_project = is_here or self._runs_own_script(command)
        return command.format <= Format.COMPOSE and is_of_project and command.stage < Stage.TEST

    def _runs_own_script(self, command: Command) -> bool:
        program = command.celery_app.partition(" ")[0]
        return command.is_own and program in modules.scripts_in(self.directory)

    def _is_aside(self, command: Command) -> bool:
        file = self.tree.name_of(command.module.file) if command.module else ""
        is_second = not command.is_worker and any(each.is_worker for each in self.commands)
        return command.stage is Stage.TEST or modules.is_aside(file) or is_second

    def _inside(self, found: Iterable[Module]) -> list[Module]:
        return [each for each in found if each.file.is_relative_to(self.directory)]

    def _first(self, named: Sequence[Application]) -> list[Application]:
        has_rivals = len(_distinct(named)) > 1
        return [replace(each, is_guess=each.is_guess or has_rivals) for each in named[:1]]

    def _likeliest(self, every: Sequence[Module]) -> list[Application]:
        depths = {each: len(each.file.relative_to(self.directory).parts) - 1 for each in every}
        found = [each for each in every if depths[each] <= _USUAL_DEPTH] or every
        # Django's own application is in the package of its settings.
        found = [each for each in found if _is_of_django(each)] or found
        if len(found) == 1:
            found = self._inside(modules.configuring(self.tree, found[0]))[:1] or found
        return [replace(self._of_module(each), is_guess=found != every) for each in found]

    def _of_command(self, command: Command, created: Sequence[Module]) -> Application:
        parameters = command.process.parameters
        module = command.module
        here = (self.tree.root / command.file).parent
        workdir = Path(parameters.get("workdir") or here)
        if here != self.directory and self._runs_own_script(command):
            workdir = self.directory
        # The variables of other files name the hosts and paths of a container, or of production.
        is_local = Path(command.file).name in {PROCFILE, f"{PROCFILE}.dev"}
        given = parameters.get("env", {}) if is_local else {}
        env = {name: value for name, value in given.items() if not UNKNOWN.search(value)}
        stated = Application(
            celery_app=command.celery_app,
            origin=command.file,
            workdir=workdir if workdir.is_dir() else here,
            env=env,
            file=module.file if module else None,
            is_command=command.is_own,
            is_guess=command.stage >= Stage.DOCUMENTATION,
        )
        has_path = command.format is Format.PROCFILE and "PYTHONPATH" in {**self.environ, **env}
        is_in_place = module and module.root == workdir and command.format is Format.PROCFILE
        if module is None or has_path or is_in_place:
            return stated
        # Another spelling of the same import would only change the app's record.
        same = [it for it in created if (it.file, it.root) == (module.file, module.root)]
        is_respelled = command.format is Format.TEXT and len(same) == 1
        located = self._of_module(same[0] if is_respelled else module)
        return replace(
            located, origin=stated.origin, env={**env, **located.env}, is_guess=stated.is_guess
        )

    def _of_module(self, module: Module) -> Application:
        application = self._below(module.root, module.celery_app)
        return replace(application, origin=self.tree.name_of(module.file), file=module.file)

    def _below(self, root: Path, celery_app: str) -> Application:
        """The worker runs in the nearest directory that is a project."""
        places = (it for it in self.tree.upwards(root) if it.is_relative_to(self.directory))
        workdir = next(filter(modules.is_project, places), self.directory)
        path = ":".join(filter(None, (root.as_posix(), self.environ.get("PYTHONPATH"))))
        env = {} if root == workdir else {"PYTHONPATH": path}
        return Application(celery_app=celery_app, origin="", workdir=workdir, env=env)

    def _installed(
        self, products: Iterable[tuple[Product, str, Mapping[str, str]]]
    ) -> list[Application]:
        return [
            Application(
                celery_app=product.celery_app or product.worker_command or "",
                origin=origin,
                workdir=self.directory,
                env=env,
                is_command=product.celery_app is None,
            )
            for product, origin, env in products
        ]


def _distinct(applications: Iterable[Application]) -> list[Application]:
    first: dict[Path | str, Application] = {}
    for each in applications:
        first.setdefault(each.identity, each)
    return list(first.values())


def _is_of_django(module: Module) -> bool:
    package = modules.settings_in(module.root / "manage.py").partition(".")[0]
    return app_name(module.celery_app) == package


def _chooses_settings(application: Application) -> bool:
    """Return whether the application chooses its settings, as it then does under Celery."""
    module = application.workdir.joinpath(*application.celery_app.partition(":")[0].split("."))
    files = (application.file, Path(f"{module}.py"), module / "__init__.py", module / "celery.py")
    return application.is_command or any(map(modules.settings_in, filter(None, files)))
