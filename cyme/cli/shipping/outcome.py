"""Checks after a first deploy whether the application's tasks reach its workers."""

from __future__ import annotations

from typing import TYPE_CHECKING

from cyme.base.text.words import listed
from cyme.cli.commands.why import diagnose, finding_lines
from cyme.cli.exits import error_text
from cyme.cli.project.reading import doubt_of_tasks
from cyme.cli.shipping.plan import Plan
from cyme.client.errors import ClientError

if TYPE_CHECKING:
    from cyme.cli.session import CommandSession


def report(session: CommandSession, plan: Plan) -> None:
    """Warn of each fault. The workers run, so none changes the exit code."""
    app = plan.app
    if plan.is_broker_moved:
        doubt = plan.setting("broker_url").doubt
        session.warn(f"{doubt} 'cyme set app {app} broker=URL' moves the workers there.")
    if idle := plan.idle_queues:
        session.warn(
            f"No worker consumes from {listed(idle)}, so tasks wait there. "
            f"'cyme create instance -a {app} --queues {','.join(idle)}' starts one."
        )
    for doubt in plan.draft.reading.doubts_of_workers():
        session.warn(doubt)
    try:
        application = session.client.apps.of(app).application()
        findings = diagnose(session, None, app).findings
    except ClientError as exc:
        session.warn(f"Cyme cannot check the new workers, as 'cyme why' does: {error_text(exc)}")
        return
    is_loaded = application.celery is not None
    if is_loaded and (doubt := doubt_of_tasks(application.tasks)):
        session.warn(doubt)
    for line in finding_lines(session, findings):
        session.info(line)
