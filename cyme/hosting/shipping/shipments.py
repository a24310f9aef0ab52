"""The driver's part in shipping: it asks the branches for their builds, and one for the command."""

from __future__ import annotations

from contextlib import suppress

from cyme.controller.use_cases import Context, UseCases
from cyme.errors import Conflict, CymeError, InvalidRequest
from cyme.hosting.shipping.commands import ReleaseCommands
from cyme.hosting.shipping.loop import Builder
from cyme.hosting.shipping.rules import progress
from cyme.models.bundles import Build, CommandRun, Shipment, StepState
from cyme.models.parameters import check_command
from cyme.models.records import App, BranchId, Release, ReleaseKind, ReleaseState
from cyme.models.releases import RolloutOptions
from cyme.values import replace
from cyme.watching.releases.rules.keeping import could_run

#: A branch has this many seconds for its report.
REPORT_TIMEOUT_S = 2.0


class Shipments(UseCases):
    def __init__(self, context: Context, builder: Builder, commands: ReleaseCommands) -> None:
        super().__init__(context)
        self._builder = builder
        self._commands = commands

    def planned(self, release: Release, options: RolloutOptions) -> Shipment | None:
        """Return the shipment of a new deploy; None if its code is in place."""
        self._check_no_command_runs(release.app)
        if release.after.spec.bundle is None:
            if options.before:
                raise InvalidRequest.of("before", "needs shipped code; deploy with --from")
            return None
        branches = self._branches(release)
        if not branches:
            raise Conflict("No branch could run the app. Check its labels, or undrain a branch.")
        shipment = Shipment(options.commit, options.has_changes, tuple(map(Build, branches)))
        if not options.before:
            return shipment
        check_command("before", options.before)
        return shipment._replace(before=CommandRun(options.before, self._runner(release, branches)))

    def _check_no_command_runs(self, app: str) -> None:
        latest = self._records.release(app)
        if latest is None or latest.state is not ReleaseState.CHECKING:
            return
        run = progress.open_command(latest)
        if run is not None and progress.is_built(latest):
            raise Conflict(
                f"Release {latest.number} still runs '{run.command}'. Wait for it, or end it with "
                f"'cyme rollback {app}'."
            )

    def _runner(self, release: Release, branches: list[BranchId]) -> BranchId:
        """Prefer a machine with a worker, which reaches the database, and spare the driver.

        Without workers, this branch has made the plan, and knows the broker of the new code.
        """
        owners = self._owners_of(release)
        here = self._peers.here
        alive = {each.id for each in self._peers.infos() if each.is_alive} - self._peers.unanswered
        return max(
            branches,
            key=lambda it: (
                it in alive,
                self._embedded.reaches(it, release.app),
                it in owners,
                it != here if owners else it == here,
            ),
        )

    def _owners_of(self, release: Release) -> set[BranchId]:
        return {each.owner for each in self._records.instances_of(release.app)}

    def _branches(self, release: Release) -> list[BranchId]:
        """Return the branches that a release waits for. No spare machine delays a rollback."""
        instances = self._records.instances_of(release.app)
        able = {
            each.id
            for each in self._peers.infos()
            if not each.is_absent and could_run(each, release.after.spec, instances)
        }
        is_deploy = release.kind is ReleaseKind.DEPLOY
        return sorted(able if is_deploy else able & self._owners_of(release))

    def next_step(self, app: App, release: Release) -> Release:
        """Return a release with the present state of its builds, or else of its command."""
        run = progress.open_command(release)
        # The record shows all builds before the command begins, and no later build interrupts it.
        if run is not None and progress.is_built(release):
            return progress.with_command(release, self._report_of(run, app, release))
        return progress.with_builds(release, self._builds(app, release))

    def explained(self, release: Release) -> Release:
        """Return a release whose reason names the extra or the group with a missing module."""
        reason = self._builder.with_advice(release.reason, release.after.spec.bundle)
        return replace(release, reason=reason)

    def _builds(self, app: App, release: Release) -> list[Build]:
        recorded_builds = {each.branch: each for each in (release.shipment or Shipment()).builds}
        builds = {each: recorded_builds.get(each, Build(each)) for each in self._branches(release)}
        asked = [branch for branch, build in builds.items() if build.state != StepState.DONE]
        reports = self._peers.ask_all(
            asked, self._builder.build_here, app=app, release=release, timeout_s=REPORT_TIMEOUT_S
        )
        return list((builds | reports).values())

    def _report_of(self, run: CommandRun, app: App, release: Release) -> CommandRun:
        if self._peers.is_absent(run.branch):
            return progress.lost(run)
        with suppress(CymeError):  # the branch answers again, or soon counts as gone
            return self._peers.ask(
                BranchId(run.branch),
                self._commands.run_command_here,
                app=app,
                release=release,
                timeout_s=REPORT_TIMEOUT_S,
            )
        return run
