"""Runs the one-off commands of this branch. They end with it, and it never starts one again."""

from __future__ import annotations

import logging
import secrets
import signal
from contextlib import suppress
from functools import partial

from gevent.pool import Pool
from msgspec import Struct

from cyme.controller.application.released import in_revision, wanted_spec
from cyme.controller.applications import Applications
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import Conflict, CymeError, NotFound, Overloaded, WorkerStartFailed
from cyme.hosting.shipping.directories import BundleDirectories
from cyme.hosting.shipping.invocations import Invocation, invocation_of, note_of_written
from cyme.hosting.shipping.one_off.run import NOT_STARTED, CommandOutput, Run
from cyme.hosting.shipping.programs import failure_of
from cyme.hosting.shipping.rules.one_off import title_of, user_of
from cyme.interpreter.programs import Interpreter
from cyme.models import releases
from cyme.models.latest import Latest
from cyme.models.records import App, Instance, Release, WorkerSpec, env_map
from cyme.models.requests.commands import CommandRequest
from cyme.peers.remote import remote
from cyme.values import replace
from cyme.worker_protocol.other_user import HOME_VARIABLE

logger = logging.getLogger(__name__)

#: A branch runs this many commands at a time, and keeps the output of this many ended ones.
RUNS_MAX = 16
ENDED_MAX = 48
#: A read waits this many seconds for output.
OUTPUT_WAIT_S = 5.0
#: A start waits this many seconds for the application to load. Its caller then asks again.
LOAD_WAIT_S = 5.0


class _Prepared(Struct, frozen=True):
    invocation: Invocation
    title: str
    spec: WorkerSpec


class CommandRunner(UseCases):
    def __init__(
        self,
        context: Context,
        interpreter: Interpreter,
        directories: BundleDirectories,
        applications: Applications,
    ) -> None:
        super().__init__(context)
        self._interpreter = interpreter
        self._directories = directories
        self._applications = applications
        self._pool = Pool(RUNS_MAX)
        self._running: dict[tuple[str, str], Run] = {}  # by app and id
        self._ended: Latest[tuple[str, str], Run] = Latest(ENDED_MAX)

    def stop(self, timeout_s: float) -> None:
        self._pool.kill(timeout=timeout_s)

    @remote(writes=True)
    def start_command_here(
        self, app: App, release: Release | None, request: CommandRequest, by: str
    ) -> str:
        """Start a command, and return its id. The records are the latest that the caller knows."""
        self._owners.merge([app, release] if release else [app])
        prepared = self._prepared(app.name, request)
        if self._pool.full():
            raise Overloaded(f"Branch {self._peers.here!r} runs {RUNS_MAX} commands already.")
        command_id = f"{self._peers.here}.{secrets.token_hex(6)}"
        self._running[app.name, command_id] = Run()
        self._pool.spawn(self._run, app.name, command_id, request, prepared, by)
        return command_id

    def for_terminal(self, app: str, request: CommandRequest, by: str) -> Invocation:
        """Return how a caller on this machine starts a command itself."""
        prepared = self._prepared(app, request)
        reason = f"{by} runs '{prepared.title}' in a terminal of branch {self._peers.here}"
        self._journal.record("command.started", reason, app=app, by=by)
        how = prepared.invocation
        try:
            command, env = self._interpreter.confined(how.command, how.env)
        except (WorkerStartFailed, OSError) as exc:
            raise Conflict(f"The command cannot run here: {failure_of(exc).detail}") from exc
        return replace(how, command=command, env=env)

    @remote(writes=False)
    def command_output_here(
        self, app: str, command_id: str, stdout_offset: int, stderr_offset: int
    ) -> CommandOutput:
        return self._get(app, command_id).read(stdout_offset, stderr_offset, OUTPUT_WAIT_S)

    @remote(writes=True)
    def signal_command_here(self, app: str, command_id: str, name: str) -> None:
        self._get(app, command_id).send_signal(signal.Signals[f"SIG{name}"])

    def _get(self, app: str, command_id: str) -> Run:
        run = self._running.get((app, command_id)) or self._ended.get((app, command_id))
        if run is None:
            raise NotFound(
                f"Branch {self._peers.here!r} has no command {command_id} of {app}. A restart of "
                "the branch ends its commands, and Cyme does not run them again. Check how far the "
                "command has got."
            )
        return run

    # --- preparing ------------------------------------------------------------------------------

    def _prepared(self, name: str, request: CommandRequest) -> _Prepared:
        self._check_unfenced()  # old records would name old code
        app = self._find.app(name)
        instance = self._find.instance(request.instance, name) if request.instance else None
        spec = self._spec(app, instance)
        instances = [] if instance else list(self._records.instances_of(name))
        user = user_of(spec, (each.spec for each in instances))
        has_home = spec.bundle or HOME_VARIABLE in env_map(spec)
        if has_home and user != spec.user:  # that user has another
            spec = self._spec(app, instances[0])
        try:
            invocation = invocation_of(request.command, spec, self._interpreter)
        except WorkerStartFailed as exc:
            raise Conflict(f"The command cannot run on {self._peers.here}. {exc.detail}") from exc
        with suppress(WorkerStartFailed):  # the command may be the repair
            self._applications.insist_on(app, LOAD_WAIT_S)
        application = self._find_application(instance, app)
        invocation = invocation.with_broker(spec, application, self._default_broker)
        if not self._embedded.reaches(self._peers.here, name):
            raise Conflict(
                f"The app uses the embedded broker of branch {self._embedded.host(app)!r}. "
                "Run the command there, because no worker would get the tasks that it sends here."
            )
        title = title_of(request.command, spec.secrets)
        return _Prepared(invocation.as_user(*user), title, spec)

    def _spec(self, app: App, instance: Instance | None) -> WorkerSpec:
        if instance is not None:
            return wanted_spec(self._records, instance, app)
        revision = releases.current(app, self._records.release(app.name))
        spec = in_revision(self._records, app.name, revision.spec, revision)
        if not (spec.workdir or spec.python or spec.application_name):
            raise Conflict(
                f"The app {app.name!r} has no code yet. Deploy it first, or name an instance that "
                "has its own code with --instance."
            )
        return spec

    # --- running --------------------------------------------------------------------------------

    def _run(
        self, app: str, command_id: str, request: CommandRequest, prepared: _Prepared, by: str
    ) -> None:
        run = self._running[app, command_id]
        record = partial(self._journal.record, app=app, by=by, command=command_id)
        record("command.started", f"{by} runs '{prepared.title}' as command {command_id}")
        exit_code = 128 + signal.SIGKILL
        detail = "the command was killed, because its branch stops"
        try:
            exit_code, detail = self._perform(app, run, request, prepared)
        except (CymeError, OSError) as exc:
            exit_code = NOT_STARTED
            detail = failure_of(exc).detail
        except Exception:  # the top of a greenlet
            logger.exception("the command %s of %s failed", command_id, app)
            detail = "internal error; see the branch's log"
        finally:
            run.end(exit_code, detail)
            self._ended[app, command_id] = self._running.pop((app, command_id))
            reason = f"command {command_id} ('{prepared.title}') ended with exit code {exit_code}"
            record("command.ended", reason, exit_code=exit_code)

    def _perform(
        self, app: str, run: Run, request: CommandRequest, prepared: _Prepared
    ) -> tuple[int, str]:
        before = self._written(app, prepared.spec)
        exit_code, detail = run.perform(
            self._interpreter,
            prepared.invocation,
            is_merged=request.is_merged,
            time_limit_s=request.time_limit_s,
        )
        if not detail and (written := self._written(app, prepared.spec) - before):
            detail = note_of_written(sorted(written))
        return exit_code, detail

    def _written(self, app: str, spec: WorkerSpec) -> set[str]:
        with suppress(OSError):  # a note must not change the outcome
            directories = self._directories.of(app, spec)
            return set(directories.written_in(spec.bundle) if spec.bundle else ())
        return set()
