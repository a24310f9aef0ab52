"""Lets a requested restart follow a symbolic link that has moved since the last deploy.

The app's revision notes the code of each such instance, so that its next worker has it too. When
all instances have followed, their code counts as deployed.
"""

from __future__ import annotations

from contextlib import suppress

from cyme.controller.application.code_digest import code_digest, package_digests
from cyme.controller.application.interfaces import Machine
from cyme.controller.application.known import KnownApplications
from cyme.controller.application.locations import (
    deployed_targets,
    has_own_code,
    with_targets,
)
from cyme.controller.application.released import named_spec
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import CymeError
from cyme.interpreter import homes
from cyme.models import releases
from cyme.models.application import Application
from cyme.models.records import (
    BranchId,
    DeployedCode,
    Instance,
    Release,
    ReleaseKind,
    ReleaseState,
    Revision,
    Targets,
    WorkerSpec,
)
from cyme.models.releases import RolloutOptions
from cyme.peers.remote import remote
from cyme.values import replace
from cyme.watching.releases.groups import enabled
from cyme.watching.releases.rules import code
from cyme.watching.releases.writer import ReleaseWriter

#: Timeouts for a branch to report its links, and to note a restart, in seconds.
LINKS_S = 3.0
WRITE_TIMEOUT_S = 5.0


class Restarts(UseCases):
    """The ``LinkFollower`` of the controller."""

    def __init__(
        self,
        context: Context,
        release_writer: ReleaseWriter,
        machine: Machine,
        known_applications: KnownApplications,
    ) -> None:
        super().__init__(context)
        self._release_writer = release_writer
        self._machine = machine
        self._known_applications = known_applications

    def moved(self, instance: Instance) -> WorkerSpec | None:
        targets = self._followed(instance)
        app = self._records.app(instance.app)
        if not targets:
            return None
        spec = with_targets(named_spec(self._records, instance, app), targets)
        return homes.localized(spec, self._records.branch_dir, instance.app)

    def _followed(self, instance: Instance) -> Targets:
        app = self._records.app(instance.app)
        release = self._records.release(instance.app)
        if app is None or release is None or releases.needs_driver(app, release):
            return ()
        revision = releases.common_revision(release)
        spec = named_spec(self._records, instance, app)
        deployed = deployed_targets(spec, revision, self._peers.here, instance.name)
        targets = self._machine.targets_of(spec, revision.links)
        has_moved = any(deployed.get(link, target) != target for link, target in targets)
        return targets if revision.deployed and has_moved else ()

    def follow(self, instance: Instance, spec: WorkerSpec, by: str) -> None:
        app = self._find.app(instance.app)
        first = self._known_applications.first_targets
        has_link_moved = not first.of(app).items() <= set(self._machine.targets_of(app.spec))
        if has_link_moved:
            first.drop(app)
        if spec != self.moved(instance):
            return
        application = (
            None if has_own_code(instance.spec) else self._known_applications.of_spec(spec)
        )
        targets = self._followed(instance)
        digest = code_digest(package_digests(application or Application()))
        arguments = {"instance": instance, "targets": targets, "digest": digest, "by": by}

        def note(branch: BranchId) -> None:
            noted = self._peers.ask(
                branch, self.note_restart_here, timeout_s=WRITE_TIMEOUT_S, **arguments
            )
            self._owners.merge([noted])

        # One branch writes for all, so that restarts on several branches do not undo each other.
        # The search for that branch calls ``note`` on each candidate, except on this branch.
        if self._peers.in_charge(f"releases of {instance.app}", note) == self._peers.here:
            note(self._peers.here)

    @remote(writes=True, is_idempotent=True)
    def note_restart_here(
        self, instance: Instance, targets: Targets, digest: str, by: str, *, timeout_s: float
    ) -> Release | None:
        deadline = self._deadlines.after(timeout_s)
        with self._writes.holding_app(instance.app, deadline, alone=True):
            app = self._find.app(instance.app)
            release = self._records.release(instance.app)
            if release is None or releases.needs_driver(app, release):
                return release
            running = releases.current(app, release)
            followed = code.with_restart(
                running, DeployedCode((instance.name,), targets, digest), instance.owner
            )
            owners = [
                (each.name, each.owner)
                for each in enabled(app, self._records.instances_of(app.name))
            ]
            after = code.after_restarts(followed, owners)
            if after is None:  # some instances have other code still
                return self._release_writer.note_restarts(release, followed.restarted, deadline)
            before = replace(running, restarted=None)
            new = self._release_writer.new(
                app, (before, after), ReleaseKind.DEPLOY, by, RolloutOptions()
            )
            reason = "restarts have brought it to every worker, without a trial"
            done = replace(new, state=ReleaseState.DONE, is_declared=True, reason=reason)
            return self._release_writer.start(app, done, deadline)

    def note_of_restart(self, instance: Instance) -> str:
        """Return which code a restart takes if a link leads elsewhere than to the deployed code."""
        deployed = self._revision(instance.app).deployed or ()
        if any(link != target for each in deployed for link, target in each.targets):
            with suppress(CymeError):
                return self._peers.ask(
                    instance.owner, self.note_of_restart_here, name=instance.name, timeout_s=LINKS_S
                )
        return ""

    @remote(writes=False)
    def note_of_restart_here(self, name: str) -> str:
        instance = self._find.owned(name)
        app = self._find.app(instance.app)
        spec = named_spec(self._records, instance, app)
        revision = self._revision(app.name)
        deployed = deployed_targets(spec, revision, self._peers.here)
        own = deployed_targets(spec, revision, self._peers.here, name)
        taken = own | dict(self._followed(instance))
        for link, target in self._machine.targets_of(spec):
            if deployed.get(link) in (None, target):
                continue
            if taken[link] == target:
                return (
                    f"It takes the code in {target}, which {link} leads to. That code is not "
                    f"deployed; 'cyme deploy {app.name}' checks it and brings it to all workers."
                )
            return f"It keeps the code in {taken[link]}, because no release has accepted {target}."
        return ""

    def _revision(self, app: str) -> Revision:
        return releases.current(self._find.app(app), self._records.release(app))
