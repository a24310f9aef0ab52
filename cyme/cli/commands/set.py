"""``cyme set``: changes the parameters of existing objects."""

from __future__ import annotations

from collections.abc import Sequence

from cyme.cli import actions, inheritance, kinds, last_queue, releases
from cyme.cli.completing import typed_words
from cyme.cli.exits import BadUsage, Exit
from cyme.cli.local_paths import with_absolute_paths
from cyme.cli.options import AT_A_TIME, NOWAIT, OUTPUT, command, option, wait_timeout
from cyme.cli.parameters import parameters_in, split_words
from cyme.cli.printing import print_written
from cyme.cli.reading import row_of
from cyme.cli.session import CommandSession
from cyme.cli.type_names import split_types
from cyme.client.replies.apps import QueueInfo, ScheduleInfo
from cyme.client.replies.releases import ReleaseInfo
from cyme.client.replies.workers import AppInfo, InstanceInfo

_CHANGED = (kinds.APPS, kinds.INSTANCES, kinds.QUEUES, kinds.SCHEDULES)


@command(
    "set",
    "Change parameters of apps, instances, queues or schedules. An empty value resets one. Some "
    "changes restart the worker. Such a change of an app is a release, which the cluster rolls "
    "out and rolls back if it fails. With --rolling the command waits for it, and the app is "
    "changed only when all workers run with it. 'cyme deploy' checks a release more thoroughly.",
    """
    cyme set instance w1 max_concurrency=4
    cyme set instance w1 labels.zone=b          one label; the others stay
    cyme set instance w1 pool=                  use the app's value again
    cyme set instance w1 pinned=false           it may move to other branches
    cyme set app shop env.DEBUG=1
    cyme set instance w1 unset_env=DEBUG        it does not get this variable of its app
    cyme set app shop workdir=/srv/shop-42 --rolling
    cyme set queue orders -a shop routing_key=orders.#
    cyme set schedule nightly -a shop cron='30 4 * * mon-fri'
    """,
)
@typed_words(_CHANGED, "TYPE NAME... PARAMETER=VALUE...")
@option("--rolling", "Wait until the workers of the app run with the change.")
@AT_A_TIME
@wait_timeout("Give each step this many seconds.")
@OUTPUT
@NOWAIT
def set_parameters(session: CommandSession, words: Sequence[str], rolling: bool) -> int:
    names_and_type, parameters = split_words(words)
    if not names_and_type or not parameters:
        raise BadUsage("Use: cyme set TYPE NAME PARAMETER=VALUE.")
    kind, names = split_types(names_and_type, _CHANGED)
    if not names:
        raise BadUsage(f"Which {kind.singular}?")

    if rolling or session.given.at_a_time is not None:
        if kind is not kinds.APPS or len(names) != 1:
            raise BadUsage("--rolling changes one app at a time.")
        return _set_rolling(session, names[0], parameters)

    def change(name: str) -> None:
        row: AppInfo | InstanceInfo | QueueInfo | ScheduleInfo = row_of(session, kind, name)
        app = name if isinstance(row, AppInfo) else row.app
        members = with_absolute_paths(session, parameters_in(parameters, row))
        under_way = releases.open_release(session, name) if isinstance(row, AppInfo) else None
        written = actions.change(session, kind, app, name, members)
        print_written(session, kind, written)
        if isinstance(row, AppInfo):
            _report_release(session, name, under_way)
            inheritance.warn_of_overrides(session, row, members)
        if isinstance(row, InstanceInfo) and not members.get("queues", True):
            last_queue.warn(session, [row])
        if not members.get("branch", True) and isinstance(written, InstanceInfo) and written.pinned:
            session.warn(f"{name} stays pinned to its branch. pinned=false removes the pin.")
        inheritance.warn_of_replaced(session, [row], members)

    return actions.each_of(session, names, change)


def _set_rolling(session: CommandSession, app: str, parameters: Sequence[str]) -> int:
    before = row_of(session, kinds.APPS, app)
    members = with_absolute_paths(session, parameters_in(parameters, before))
    if None in members.values():
        raise BadUsage("--rolling cannot reset a parameter; use 'cyme deploy' for that.")
    others = sorted(set(members) - releases.ROLLED)
    if others:
        rolled = ", ".join(sorted(releases.ROLLED))
        raise BadUsage(f"--rolling does not apply to {', '.join(others)}, only to {rolled}.")
    releases.roll_out(session, app, members)
    print_written(session, kinds.APPS, row_of(session, kinds.APPS, app))
    inheritance.warn_of_overrides(session, before, members)
    return Exit.OK


def _report_release(session: CommandSession, app: str, before: ReleaseInfo | None) -> None:
    if not session.given.nowait and (release := releases.open_release(session, app)):
        if before and before.number != release.number and before.kind != "change":
            session.warn(f"The change ends release {before.number} by {before.by}.")
        session.info(f"Release {release.number} is under way; 'cyme wait app {app}' follows it.")
