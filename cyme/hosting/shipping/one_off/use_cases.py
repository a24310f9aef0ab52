"""Use cases of one-off commands: start one, read its output, and signal it.

A start goes to one branch, and to no other if that does not answer. So it cannot run twice.
"""

from __future__ import annotations

from cyme.controller.use_cases import Context, UseCases
from cyme.errors import Conflict, InvalidRequest, NotFound, OwnerUnreachable
from cyme.hosting.shipping.invocations import Invocation
from cyme.hosting.shipping.one_off.run import CommandOutput
from cyme.hosting.shipping.one_off.runner import CommandRunner
from cyme.models.access import Caller, Role, require
from cyme.models.records import App, BranchId
from cyme.models.requests.commands import CommandRequest, branch_of
from cyme.peers.peers import ABSENT_RETRY_AFTER_S
from cyme.watching.releases.rules.keeping import could_run

_ACTION = "run a command"


class OneOffCommands(UseCases):
    def __init__(self, context: Context, runner: CommandRunner) -> None:
        super().__init__(context)
        self._runner = runner

    def start(
        self,
        app: str,
        request: CommandRequest,
        branch: str | None,
        *,
        caller: Caller,
        timeout_s: float,
    ) -> str:
        """Start a command, and return its id."""
        _check(request, caller)
        record = self._find.app(app)
        if request.instance is not None:
            branch = branch or self._find.instance(request.instance, app).owner
        return self._peers.ask(
            self._able(branch or self._chosen(record)),
            self._runner.start_command_here,
            app=record,
            release=self._records.release(app),
            request=request,
            by=caller.name,
            timeout_s=timeout_s,
        )

    def for_terminal(self, app: str, request: CommandRequest, *, caller: Caller) -> Invocation:
        _check(request, caller)
        return self._runner.for_terminal(app, request, caller.name)

    def output(
        self,
        app: str,
        command_id: str,
        *,
        stdout_offset: int,
        stderr_offset: int,
        caller: Caller,
        timeout_s: float,
    ) -> CommandOutput:
        require(caller, Role.ADMIN, _ACTION)
        return self._peers.ask(
            self._branch_of(command_id),
            self._runner.command_output_here,
            app=app,
            command_id=command_id,
            stdout_offset=stdout_offset,
            stderr_offset=stderr_offset,
            timeout_s=timeout_s,
        )

    def send_signal(
        self, app: str, command_id: str, name: str, *, caller: Caller, timeout_s: float
    ) -> None:
        require(caller, Role.ADMIN, _ACTION)
        self._peers.ask(
            self._branch_of(command_id),
            self._runner.signal_command_here,
            app=app,
            command_id=command_id,
            name=name,
            timeout_s=timeout_s,
        )

    def _chosen(self, app: App) -> BranchId:
        """Prefer a machine with a worker, which has the code and reaches the database."""
        instances = self._records.instances_of(app.name)
        owners = {each.owner for each in instances}
        peers = self._peers
        able = [it for it in peers.infos() if it.is_alive and could_run(it, app.spec, instances)]
        if not able:
            raise Conflict("No live branch could run the app. Name a branch with --branch.")
        return max(
            able,
            key=lambda it: (
                self._embedded.reaches(it.id, app.name),
                it.id in owners,
                it.id == peers.here,
                it.id not in peers.unanswered,
            ),
        ).id

    def _able(self, branch: str) -> BranchId:
        info = self._peers.info(branch)
        if info is None:
            raise NotFound.of("branch", branch)
        if info.is_absent:
            raise Conflict(f"Branch {branch!r} is away. Name another branch with --branch.")
        return info.id

    def _branch_of(self, command_id: str) -> BranchId:
        info = self._peers.info(branch_of(command_id))
        if info is None:
            raise NotFound.of("command", command_id, "'cyme events' shows the ids of commands.")
        if info.is_absent and info.id != self._peers.here:
            raise OwnerUnreachable(
                f"Branch {info.id!r} has started the command, and is now down or cut off. Check "
                "how far the command has got before you repeat it.",
                retry_after_s=ABSENT_RETRY_AFTER_S,
            )
        return info.id


def _check(request: CommandRequest, caller: Caller) -> None:
    require(caller, Role.ADMIN, _ACTION)
    if not any(request.command[:1]):
        raise InvalidRequest.of("command", "must begin with a program")
