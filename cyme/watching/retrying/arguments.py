"""Reads the whole arguments of a failed task from its kept message. No branch stores them."""

from __future__ import annotations

from typing import Final

from msgspec import Struct

from cyme.base.text.arguments import Unmasked
from cyme.base.text.values import cut
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import Conflict
from cyme.models.access import Caller, Role, require
from cyme.models.records import Broker
from cyme.models.tasks import CallShape
from cyme.peers.remote import remote
from cyme.values import replace
from cyme.watching.collecting.monitor import TaskMonitor
from cyme.watching.listing.filters import TaskFilter
from cyme.watching.retrying.facts import RetryFacts
from cyme.watching.retrying.use_cases import TaskRetries
from cyme.watching.tasks.use_cases import TaskReports

#: The positional and the keyword arguments are each cut here, so that they fit into one call.
WHOLE_CHARS_MAX: Final = 60_000

_CUT: Final = f"Cyme shows the first {WHOLE_CHARS_MAX:,} characters."


class WholeArguments(Struct, frozen=True, kw_only=True):
    """Masked arguments. ``note`` explains why they are not whole, or is None."""

    args: str
    kwargs: str
    note: str | None = None
    shape: CallShape | None = None


class KeptArguments(UseCases):
    def __init__(
        self,
        context: Context,
        retries: TaskRetries,
        facts: RetryFacts,
        task_reports: TaskReports,
        telemetry: TaskMonitor,
    ) -> None:
        super().__init__(context)
        self._retries = retries
        self._facts = facts
        self._task_reports = task_reports
        self._telemetry = telemetry

    def read(self, uuid: str, *, caller: Caller, timeout_s: float) -> WholeArguments:
        """Raises ``Conflict`` if the task's app shows no arguments, or no message is kept."""
        require(caller, Role.SUPPORT, "read the arguments of a task")
        seen = self._task_reports.find(uuid)
        if seen.app is None or not self._telemetry.values.shows_arguments(seen.app, seen.instance):
            raise Conflict(
                "The app of this task does not show arguments. An administrator can change that "
                f"with 'cyme set app {seen.app or 'APP'} show_arguments=true'."
            )
        # The leader reads in turn with the retries, which need an operator. It sends no task.
        reader = replace(caller, role=Role.OPERATOR)
        of_app = TaskFilter(apps=(seen.app,))
        deadline = self._deadlines.after(timeout_s)
        for broker in self._facts.brokers_of(of_app):
            arguments = self._leaders.ask(
                broker,
                self.kept_arguments_here,
                broker=broker,
                uuid=uuid,
                app=seen.app,
                instance=seen.instance,
                caller=reader,
                timeout_s=self._deadlines.left_s(deadline),
            )
            if arguments is not None:
                return arguments
        why = self._facts.why_not_kept(of_app) or "Workers keep it only while the task is failed."
        raise Conflict(f"The message of the task {uuid!r} is not kept. {why}")

    @remote(writes=False)
    def kept_arguments_here(
        self,
        broker: Broker,
        uuid: str,
        app: str,
        instance: str | None,
        *,
        caller: Caller,
        timeout_s: float,
    ) -> WholeArguments | None:
        kept = self._retries.kept_details(broker, uuid, caller=caller, timeout_s=timeout_s)
        texts = None if kept is None else kept.unmasked
        if kept is None or texts is None or not (texts.args or kept.why_not_whole):
            return None
        is_cut = max(len(texts.args), len(texts.kwargs)) > WHOLE_CHARS_MAX
        read = Unmasked(cut(texts.args, WHOLE_CHARS_MAX), cut(texts.kwargs, WHOLE_CHARS_MAX))
        mask = self._telemetry.values.mask_of(app, instance)
        shown = mask.opened(read, chars_max=WHOLE_CHARS_MAX)
        return WholeArguments(
            args=shown.args,
            kwargs=shown.kwargs,
            note=kept.why_not_whole or (_CUT if is_cut else None),
            shape=kept.shape,
        )
