"""``cyme rollback``: takes a release back, and follows that."""

from __future__ import annotations

import click

from cyme.cli import releases
from cyme.cli.commands.deploy import RELEASE_OPTIONS, finish
from cyme.cli.options import APP_NAME, command, option
from cyme.cli.rows import infos
from cyme.cli.session import CommandSession, present
from cyme.client.replies.releases import ReleaseInfo


@command(
    "rollback",
    "Roll back the release that is under way. If there is none, undo the last completed release: "
    "a new release restores the settings and the directory that the workers had before it. "
    "After a release that has failed, nothing is left to take back, and --release must name the "
    "release to undo. A deploy that changed nothing is skipped.",
    """
    cyme rollback shop
    cyme rollback shop --dry-run                what would be restored
    cyme rollback shop --to 40                  'cyme get releases' shows whose code is kept
    cyme rollback shop --release 43             only if that undoes release 43
    """,
)
@click.argument("app_name", metavar="[APP]", required=False, type=APP_NAME)
@option("--release N", "Do nothing unless this is the release to undo.", type=click.IntRange(1))
@option("--to N", "Return to the code and the settings of this release.", type=click.IntRange(1))
@RELEASE_OPTIONS
def rollback(
    session: CommandSession,
    app_name: str | None,
    release: int | None,
    to: int | None,
    part: str | None,
    dry_run: bool,
) -> int:
    members = present({"release": release, "to": to, "at_a_time": part, "dry_run": dry_run})
    app = session.need_app(app_name or None)
    latest = infos(session.client.apps.of(app).releases.all())[:1]
    started = releases.start_rollback(session, app, members)
    if started.number == to:
        session.info(f"The app {app} has the code and the settings of release {to} already.")
        return finish(session, started, "done", dry_run=True)
    if started.ended_at and [started] == latest:
        return _nothing_left(session, started)
    if not releases.is_taken_back(started):
        return finish(session, started, "done", dry_run=dry_run)
    will_be = "would be" if dry_run else "is"
    session.info(f"Release {started.number} {will_be} rolled back. {started.way_back}")
    goal = "failed" if started.ended_at else "reverted"
    return finish(session, started, goal, dry_run=dry_run)


def _nothing_left(session: CommandSession, failed: ReleaseInfo) -> int:
    app = failed.app
    session.info(
        f"Nothing is left to take back. Release {failed.number} has ended: {failed.reason}"
    )
    history = session.client.apps.of(app).releases.all()
    if last := next((each for each in infos(history) if each.can_go_back), None):
        session.info(f"'cyme rollback {app} --release {last.number}' undoes the one before it.")
    return finish(session, failed, failed.state, dry_run=True)
