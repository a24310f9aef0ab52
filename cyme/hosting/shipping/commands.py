"""Runs the command before a release, at most once.

The branch notes a run in a file before it begins. If it later finds that note without an outcome,
it has restarted in between, and the command has ended with it.
"""

from __future__ import annotations

import logging
import shlex
from contextlib import suppress
from pathlib import Path

import msgspec
from gevent.pool import Group
from msgspec import Struct, field

from cyme.base.greenlets.threads import in_thread
from cyme.controller.application.known import KnownApplications
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import Conflict, CymeError
from cyme.hosting.shipping import programs
from cyme.hosting.shipping.directories import BundleDirectories
from cyme.hosting.shipping.invocations import Invocation, invocation_of, note_of_written
from cyme.hosting.shipping.programs import BuildFailed, Output, failure_of
from cyme.hosting.shipping.rules.progress import NOT_REPEATED, open_command
from cyme.interpreter import homes
from cyme.interpreter.programs import Interpreter
from cyme.models.bundles import CommandRun, StepState
from cyme.models.records import App, Release, ReleaseState, WorkerSpec
from cyme.peers.remote import remote
from cyme.store.files import flush, replace_file
from cyme.values import replace

logger = logging.getLogger(__name__)


class _Note(Struct):
    """The latest run of an app on this branch."""

    release: tuple[int, float]  # its number and its start
    run: CommandRun


class _Running(Struct):
    note: _Note
    output: Output = field(default_factory=Output)

    def report(self) -> CommandRun:
        return self.note.run._replace(output=str(self.output), skipped=self.output.skipped)


class ReleaseCommands(UseCases):
    def __init__(
        self,
        context: Context,
        interpreter: Interpreter,
        bundle_directories: BundleDirectories,
        known: KnownApplications,
        directory: Path,
    ) -> None:
        super().__init__(context)
        self._interpreter = interpreter
        self._bundle_directories = bundle_directories
        self._known = known
        self._directory = directory
        self._latest: dict[str, _Running] = {}  # by app
        self._greenlets = Group()

    def stop(self, timeout_s: float) -> None:
        self._greenlets.kill(timeout=timeout_s)

    @remote(writes=False)  # a repeated call only reports
    def run_command_here(self, app: App, release: Release) -> CommandRun:
        """Begin the command of a release unless it has begun, and report how far it is."""
        self._owners.merge([app, release])
        run = open_command(release)
        latest = self._latest.get(app.name)
        if run is None or run.branch != self._peers.here:
            raise Conflict(f"Release {release.number} has no command for this branch.")
        if latest is not None and latest.note.release == _identity(release):
            return latest.report()
        if latest is not None and latest.note.run.state == StepState.RUNNING:
            return run  # the command of an earlier release ends first
        if earlier := self._before_restart(release, run):
            return earlier
        if fault := self._records.storage_fault():
            return run._replace(state=StepState.FAILED, detail=f"it has not begun: {fault}")
        current = self._current(release)
        if current is None or current.state is not ReleaseState.CHECKING:
            raise Conflict(f"Release {release.number} has ended or was replaced.")
        note = _Note(_identity(release), run._replace(state=StepState.RUNNING))
        latest = self._latest[app.name] = _Running(note)
        self._greenlets.spawn(self._run, release, latest)
        return latest.report()

    def _current(self, release: Release) -> Release | None:
        stored = self._records.release(release.app)
        return stored if stored and _identity(stored) == _identity(release) else None

    def _before_restart(self, release: Release, run: CommandRun) -> CommandRun | None:
        """Return the outcome of a run that an earlier life of this branch has begun."""
        path = self._file(release)
        try:
            note = msgspec.json.decode(path.read_bytes(), type=_Note)
        except FileNotFoundError:
            note = None
        except (OSError, msgspec.DecodeError):
            detail = f"Cyme cannot read in {path} whether it has run; check, and remove that file"
            return run._replace(state=StepState.FAILED, detail=detail)
        if note is not None and note.release == _identity(release):
            run = note.run
        if run.state != StepState.RUNNING:
            return None if run.state == StepState.WAITING else run
        detail = f"the branch has restarted, which ended the command. {NOT_REPEATED}"
        return run._replace(state=StepState.FAILED, detail=detail)

    def _run(self, release: Release, running: _Running) -> None:
        note = running.note
        state = StepState.FAILED
        detail = ""
        spec = homes.localized(release.after.spec, self._records.branch_dir, release.app)
        try:
            invocation = self._invocation(release.app, note.run.command, spec)
            self._store(release, note)
            programs.run(
                self._interpreter,
                invocation.command,
                what="it",
                env=invocation.env,
                cwd=invocation.cwd,
                check=lambda: self._check_wanted(release),
                output=running.output,
            )
            state = StepState.DONE
            directories = self._bundle_directories.of(release.app, spec)
            if written := directories.written_in(str(spec.bundle)):
                running.output.add_note(note_of_written(written))
        except (CymeError, OSError) as exc:
            detail = failure_of(exc).detail
        except Exception:  # the top of a greenlet; the release must not wait for ever
            logger.exception("the command of release %d of %s failed", release.number, release.app)
            detail = "internal error; see the branch's log"
        outcome = running.report()._replace(state=state, detail=detail)
        with suppress(OSError):  # the first note still prevents a second run
            self._store(release, replace(note, run=outcome))
        note.run = outcome

    def _invocation(self, app: str, command: str, spec: WorkerSpec) -> Invocation:
        invocation = invocation_of(shlex.split(command), spec, self._interpreter)
        if spec.broker is None and not self._embedded.reaches(self._peers.here, app):
            return invocation  # no worker reads the embedded broker of this machine
        # Only a plan loads the new code before the command. Else the running code stands for it.
        running = self._find_application(None, self._records.app(app))
        application = self._known.checked(spec) or running
        return invocation.with_broker(spec, application, self._default_broker)

    def _check_wanted(self, release: Release) -> None:
        """End the command only at a caller's request. Half a migration is worse than a whole."""
        current = self._current(release)
        if current is not None and current.taken_back_by:
            raise BuildFailed(f"{current.taken_back_by} rolled the release back")

    def _file(self, release: Release) -> Path:
        return self._directory / f"{release.app}.json"

    def _store(self, release: Release, note: _Note) -> None:
        def write() -> None:
            self._directory.mkdir(parents=True, exist_ok=True)
            flush(self._directory.parent)
            replace_file(self._file(release), msgspec.json.encode(note))

        in_thread(write)


def _identity(release: Release) -> tuple[int, float]:
    return release.number, release.created_at
