"""Starts the first workers of an app, and judges them by the rules of a release's trial."""

from __future__ import annotations

import time
from contextlib import suppress
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from cyme.cli import actions, kinds, releases, waiting
from cyme.cli.exits import CommandFailed
from cyme.cli.project.workers import ALL_QUEUES
from cyme.cli.rows import infos
from cyme.cli.shipping.draft import Draft
from cyme.client.errors import ClientError
from cyme.client.replies.workers import InstanceInfo
from cyme.hosting.supervisor.rules.causes import without_banner
from cyme.models.names import is_stand_in
from cyme.models.workers import FAILURES_FATAL

if TYPE_CHECKING:
    from cyme.cli.session import CommandSession

LOG_LINES = 15
_LOG_LINES_READ = 2_000


def lacks_worker(session: CommandSession, app: str) -> bool:
    client = session.client
    instances = infos(client.apps.of(app).instances.all())
    if not all(is_stand_in(each.name, tuple(each.queues)) for each in instances):
        return False
    return not (client.scaling_policies(app=app) or client.group_scaling_policies(app=app))


@dataclass
class FirstWorkers:
    session: CommandSession
    app: str
    created: list[str] = field(default_factory=list)

    def create(self, draft: Draft) -> None:
        model = self.session.client.apps.of(self.app)
        application = model.application()
        own = [each.name for each in application.queues]
        for worker in draft.workers:
            queues = [each for each in worker.queues if each != ALL_QUEUES]
            for queue in sorted({*queues} - {*own}):
                model.queues.add(queue)
            if ALL_QUEUES in worker.queues:
                # An instance without queues follows the defaults of later releases.
                is_default = {*own, *queues} <= set(application.consumed)
                queues = [] if is_default else list(dict.fromkeys([*own, *queues]))
            members = {**worker.parameters, **({"queues": queues} if queues else {})}
            if "broker" in draft.changes:  # or the option --broker would override the plan
                members.setdefault("broker", None)
            actions.create(
                self.session, kinds.INSTANCES, worker.name, members, may_exist=True, app=self.app
            )
            self.created.append(worker.name)

    def watch(self, *, start_timeout_s: float, stays_up_s: float) -> None:
        """Wait until all workers have stayed up; raise ``CommandFailed`` if one ends or hangs."""
        since: dict[tuple[object, ...], float] = {}

        def has_passed(name: str, row: InstanceInfo | None) -> bool:
            is_running = waiting.is_running(name, row)
            now = time.monotonic()
            assert row is not None
            state = row.state
            restarts = row.restarts
            lasted_s = now - since.setdefault((name, state, restarts), now)
            if restarts + (state == "backoff") >= FAILURES_FATAL:
                reason = row.reason.partition(", next try")[0]
                raise self._failure(name, f"keeps ending: {reason}")
            # A pending worker waits for its turn or for its build, which is no fault of its code.
            if state not in {"running", "pending"} and lasted_s > start_timeout_s:
                raise self._failure(
                    name, f"has not answered for {lasted_s:.0f} s. --start-timeout allows more time"
                )
            return is_running and lasted_s >= stays_up_s

        waiting.wait_for(self.session, self.created, has_passed, "running")

    def _failure(self, name: str, fault: str) -> CommandFailed:
        with suppress(ClientError):  # the log ends with the instance, so show it now
            log = self.session.client.instances.get(name).log(_LOG_LINES_READ)
            lines = without_banner(log.splitlines())[-LOG_LINES:]
            releases.show_output(self.session, "".join(f"{line}\n" for line in lines))
        return CommandFailed(f"The worker {name} {fault.removesuffix('.')}.")
