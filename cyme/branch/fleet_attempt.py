"""One attempt to apply a fleet file, through the API as ``cyme apply`` does."""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Sequence
from typing import Final

from msgspec import Struct

from cyme.api.service.service import Service
from cyme.base.text.words import counted
from cyme.branch import fleet_entries
from cyme.branch.fleet_file import FaultyFile, FleetFile
from cyme.client import Client, fleet
from cyme.errors import BrokerRefused, CymeError
from cyme.models.policies import Declaration
from cyme.models.records import Broker
from cyme.values import replace
from cyme.watching.applying.entries import EntryKey, EntryKind

logger = logging.getLogger(__name__)

#: The time to read the broker's copy of the limits, in seconds. A start waits this long for it.
BROKER_TIMEOUT_S: Final = 5.0
#: The time to load the application of a watch, in seconds.
LOAD_TIMEOUT_S: Final = 60.0


class Obstacle(Struct, frozen=True):
    """Why a file is not applied in full."""

    text: str
    is_broker_away: bool = False


class _Planned(Struct, frozen=True):
    plan: fleet.Plan
    past: Collection[str]  # the tables of the single runs whose time has passed


class Attempt(Struct, frozen=True, kw_only=True):
    service: Service
    client: Client
    file: FleetFile
    title: str  # names the file in the status
    prunes: bool
    warn: Callable[[str], None]

    def run(self) -> Obstacle | None:
        """Make the cluster match the file, apart from what was changed by hand.

        Raises:
            FaultyFile: The cluster refuses a part of the file.
        """
        try:
            self.service.watching.keep_app()
            planned = self._plan()
            if (watched_app := self.service.watching.app) is not None:
                if obstacle := self._prepare_watch(watched_app):
                    if obstacle.is_broker_away:
                        self._prune_schedules(planned.plan)
                    return obstacle
                planned = self._plan()
            return self._perform(planned)
        except FaultyFile:
            raise
        except fleet.InvalidFleet as exc:
            raise FaultyFile(str(exc)) from exc
        except CymeError as exc:
            return Obstacle(exc.detail)

    @property
    def _owner(self) -> str:
        """Whose file it is. Its path may change, and a watch with an empty disk has a new id."""
        app = self.service.watching.app
        return f"branch {self.service.branches.branch_id}" if app is None else f"watch {app}"

    # --- a watch ---------------------------------------------------------------------------------

    def _prepare_watch(self, watched_app: str) -> Obstacle | None:
        """Get limits and pauses back from the broker, which needs the records of their apps."""
        if self.service.branches.is_fenced():
            return Obstacle("The branch is synchronizing with the cluster.")
        # The parameters of the watch's own app decide those of the others.
        for names in ([watched_app], self.file.other_services(watched_app)):
            outcome = self._write_apps(names)
            if not outcome.is_complete:
                return Obstacle(outcome.text())
        for broker in self._watched_brokers():
            if not self._has_merged(broker):
                text = f"The broker {broker.masked_url} does not answer."
                return Obstacle(text, is_broker_away=True)
        return None

    def _prune_schedules(self, plan: fleet.Plan) -> None:
        """When the broker returns, the scheduler may be quicker than the next attempt."""
        deletions = (each for each in plan.changes if each.action is fleet.Action.DELETE)
        of_schedules = tuple(each for each in deletions if each.kind is fleet.Kind.SCHEDULE)
        self._log_deletions(fleet.apply(self.client, fleet.Plan(of_schedules)))

    def _watched_brokers(self) -> set[Broker]:
        """Return the ways to the watched broker. An application adds options of its own."""
        find = self.service.find
        names = self.service.telemetry.watched_apps.names()
        return {find.broker_of(find.app(name)) for name in names if name in self.file.wanted.apps}

    def _write_apps(self, names: Collection[str]) -> fleet.Outcome:
        """Write some apps with their queues, so that the diagnosis names a broker that is away."""
        apps = {}
        for name, app in self._wanted().apps.items():
            if name in names:
                apps[name] = fleet.FleetApp(app.parameters, app.queues)
        wanted = fleet.Fleet(apps)
        return fleet.apply(self.client, fleet.plan(fleet.observe(self.client, wanted), wanted))

    def _has_merged(self, broker: Broker) -> bool:
        mirroring = self.service.mirroring
        try:
            mirroring.merge(broker, BROKER_TIMEOUT_S)
            for app in self.file.wanted.apps:
                self.service.schedule_pauses.merge(app, BROKER_TIMEOUT_S)
        except BrokerRefused:
            return True  # a change that needs the permission names it
        except CymeError:
            return False
        return mirroring.has_asked(broker)

    def _wanted(self) -> fleet.Fleet:
        """Return the fleet, in which the other services reach the broker as the watch does."""
        file = self.file
        records = self.service.parts.records
        watch = records.app(self.service.watching.app or "")
        if watch is None or not (names := file.other_services(watch.name)):
            return file.wanted
        self.service.applications.insist_on(watch, LOAD_TIMEOUT_S)  # it has the broker's options
        watched_apps = self.service.telemetry.watched_apps
        parameters = watched_apps.broker_parameters()
        for name in names:
            if parameters is None:
                self.warn(f"{name} lacks the broker options of {watch.name}; give it a celery_app")
            elif not records.instances_of(name):
                given = {**parameters, "broker": watched_apps.broker.url}
                file = file.with_parameters(name, given, self.warn)
        return file.wanted

    # --- the plan --------------------------------------------------------------------------------

    def _plan(self) -> _Planned:
        wanted = self._wanted()
        if self.prunes and wanted.is_of_empty_file:  # an export that failed leaves such a file
            raise FaultyFile(
                f"{self.file.path}: it is empty; a line [apps] declares that there are no apps"
            )
        current = fleet.observe(self.client, wanted)
        entries = fleet_entries.entries_of(wanted)
        declared = self.service.declarations.all()
        wanted = fleet_entries.with_changes_by_hand(wanted, current, entries, declared)
        plan = fleet.plan(current, wanted)
        faults = self._refusals(plan)
        # A file that was right must still start a new pod after the time of a single run. The API
        # accepts such a time in a paused schedule, and still refuses one that is no time.
        if past := {each.table for each in faults if each.key == "at"}:
            plan = fleet.plan(current, fleet_entries.with_paused(wanted, past))
            faults = self._refusals(plan)
        if faults:
            raise fleet.InvalidFleet(faults)
        if self.prunes:
            keys = filter(self.service.declarations.is_in_effect, self._dropped(entries))
            plan = fleet_entries.with_deletions(plan, current, list(keys))
        return _Planned(plan, past)

    def _refusals(self, plan: fleet.Plan) -> Sequence[fleet.FleetFault]:
        return fleet.refusals(self.client, plan, file=str(self.file.path))

    def _dropped(self, entries: fleet_entries.Entries) -> list[EntryKey]:
        return fleet_entries.dropped(entries, self.service.declarations.all(), self._owner)

    def _perform(self, planned: _Planned) -> Obstacle | None:
        outcome = fleet.apply(self.client, planned.plan)
        self._remember(outcome)
        if not outcome.is_complete:
            return Obstacle(replace(outcome, done=()).text())
        path = self.file.path
        for table in sorted(planned.past):
            logger.warning("%s: [%s] is paused, because its time has passed", path, table)
        self._log_deletions(outcome)
        logger.info("applied %s: %s", path, counted(len(outcome.done), "change"))
        for note in self.service.applied_file.differences():
            logger.warning("%s", note.text)
        return None

    def _log_deletions(self, outcome: fleet.Outcome) -> None:
        for change in outcome.done:
            if change.action is fleet.Action.DELETE:
                logger.info("%s, because %s no longer declares it", change.title, self.title)

    def _remember(self, outcome: fleet.Outcome) -> None:
        """Remember each applied entry, so that a later attempt keeps a change by hand too."""
        declarations = self.service.declarations
        entries = fleet_entries.entries_of(self.file.wanted)
        applied = fleet_entries.applied_entries(entries, outcome)
        for key, entry in applied.items():
            if key.kind is not EntryKind.QUEUE:  # a file never pauses or resumes a queue
                declaration = Declaration(declared=entry.digest, declared_by=self._owner)
                declarations.remember(key, declaration)
        left = []
        for key in self._dropped(entries):
            if declarations.is_in_effect(key):
                left.append(key)
            else:
                declarations.forget(key)
        self.service.applied_file.note_applied(self.title, applied, left)
