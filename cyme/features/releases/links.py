"""Compares where the symbolic links of an app lead with what is deployed.

A deploy follows the links for all instances. A requested restart follows them for one instance, and
the app's revision notes that. When all instances have followed, their code counts as deployed.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace

from cyme.application.code_digest import code_digest, package_digests
from cyme.application.known import KnownApplications
from cyme.application.locations import (
    deployed_targets,
    has_own_code,
    named_directories,
    targets_of_worker,
    with_targets,
)
from cyme.application.released import named_spec, revision_of, wanted_spec
from cyme.controller.interfaces import Supervision
from cyme.controller.use_cases import UseCases
from cyme.errors import CymeError
from cyme.features.releases.groups import enabled
from cyme.features.releases.rules import code
from cyme.features.releases.rules.report import named
from cyme.features.releases.writer import ReleaseWriter
from cyme.models import releases
from cyme.models.application import Application
from cyme.models.records import (
    App,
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
from cyme.models.releases import OPEN, CodeLocations, RolloutOptions
from cyme.peers.remote import remote
from cyme.supervisor.interfaces import Machine

#: Timeouts for a branch to report its links, and to note a restart, in seconds.
ASK_S = 3.0
WRITE_S = 5.0


class Links(UseCases):
    _release_writer: ReleaseWriter
    _supervisor: Supervision
    _machine: Machine
    _known: KnownApplications

    # --- before a deploy ------------------------------------------------------------------------

    def locations(self, app: App, spec: WorkerSpec) -> CodeLocations:
        """Ask the branches where the workers run from, and where ``spec`` would start them."""
        owners = {each.owner for each in self._records.instances_of(app.name)}
        found = self._peers.ask_all(
            sorted(owners or self._peers.present()),
            self.code_places_here,
            app=app.name,
            spec=spec,
            timeout_s=ASK_S,
        ).values()
        return CodeLocations(
            links=tuple(sorted({pair for each in found for pair in each.links})),
            has_unmoved=any(each.has_unmoved for each in found),
            running=releases.grouped(
                releases.by_name(one for each in found for one in each.running)
            ),
            linked=releases.grouped(releases.by_name(one for each in found for one in each.linked)),
        )

    @remote(writes=False)
    def code_places_here(self, app: str, spec: WorkerSpec) -> CodeLocations:
        record = self._find.app(app)
        revision = releases.current(record, self._records.release(app))
        instances = self._here(record)
        running: dict[str, str] = {}
        linked: dict[str, str] = {}
        users: Sequence[Instance | None] = [*instances] or [None]
        for instance in users:
            own = instance.spec if instance else WorkerSpec()
            linked.update(self._machine.targets_of(own.over(spec)))
            for link, target in self._running(own.over(revision.spec), revision, instance).items():
                if running.get(link) in (None, linked.get(link)):  # workers may differ
                    running[link] = target
        moved = {
            (linked[link], old) for link, old in running.items() if linked.get(link, old) != old
        }
        here = (self._peers.here,)
        return CodeLocations(
            links=tuple(sorted(moved)),
            has_unmoved=not moved and bool(instances or linked or not named_directories(spec)),
            running=(DeployedCode(here, tuple(sorted(running.items()))),) if running else (),
            linked=(DeployedCode(here, tuple(sorted(linked.items()))),) if linked else (),
        )

    def _here(self, app: App) -> list[Instance]:
        return [
            each for each in self._records.instances_of(app.name) if each.owner == self._peers.here
        ]

    def _running(
        self, spec: WorkerSpec, revision: Revision, instance: Instance | None
    ) -> dict[str, str]:
        """Return where the links of a spec led when its code was deployed, or else last started."""
        source = self._known.source(spec)
        loaded = source and self._known.known(source)
        targets = dict(self._machine.targets_of(spec, revision.links)) | dict(
            loaded.targets if loaded else ()
        )
        pids = self._supervisor.status(instance.name).pids if instance else ()
        if pids and (location := self._machine.place_of_worker(pids[0])):
            targets.update(targets_of_worker(spec, location))
        deployed = deployed_targets(spec, revision, self._peers.here)
        return targets | {link: target for link, target in deployed.items() if target}

    # --- a requested restart --------------------------------------------------------------------

    def moved(self, instance: Instance) -> WorkerSpec | None:
        """See ``LinkFollower``."""
        targets = self._followed(instance)
        app = self._records.app(instance.app)
        return with_targets(named_spec(self._records, instance, app), targets) if targets else None

    def _followed(self, instance: Instance) -> Targets:
        app, release = self._records.app(instance.app), self._records.release(instance.app)
        if app is None or release is None or releases.needs_driver(app, release):
            return ()
        revision, spec = releases.common_revision(release), named_spec(self._records, instance, app)
        deployed = deployed_targets(spec, revision, self._peers.here, instance.name)
        targets = self._machine.targets_of(spec, revision.links)
        has_moved = any(deployed.get(link, target) != target for link, target in targets)
        return targets if revision.deployed and has_moved else ()

    def follow(self, instance: Instance, spec: WorkerSpec, by: str) -> None:
        """See ``LinkFollower``."""
        if spec != self.moved(instance):
            return
        application = None if has_own_code(instance.spec) else self._known.of_spec(spec)
        targets = self._followed(instance)
        digest = code_digest(package_digests(application or Application()))
        arguments = {"instance": instance, "targets": targets, "digest": digest, "by": by}

        def note(branch: BranchId) -> None:
            self._owners.merge(
                [self._peers.ask(branch, self.note_restart_here, timeout_s=WRITE_S, **arguments)]
            )

        # One branch writes for all, so that restarts on several branches do not undo each other.
        if self._peers.in_charge(f"releases of {instance.app}", note) == self._peers.here:
            note(self._peers.here)

    @remote(writes=True, is_idempotent=True)
    def note_restart_here(
        self, instance: Instance, targets: Targets, digest: str, by: str, *, timeout_s: float
    ) -> Release | None:
        deadline = self._deadlines.after(timeout_s)
        with self._writes.holding_app(instance.app, deadline, alone=True):
            app, release = self._find.app(instance.app), self._records.release(instance.app)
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
            if (after := code.after_restarts(followed, owners)) is None:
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
        if self._has_links(instance.app):
            with suppress(CymeError):
                return self._peers.ask(
                    instance.owner, self.note_of_restart_here, name=instance.name, timeout_s=ASK_S
                )
        return ""

    @remote(writes=False)
    def note_of_restart_here(self, name: str) -> str:
        instance = self._find.owned(name)
        app = self._find.app(instance.app)
        spec, revision = (
            named_spec(self._records, instance, app),
            revision_of(self._records, instance, app),
        )
        deployed = deployed_targets(spec, revision, self._peers.here) if revision else {}
        followed = dict(self._followed(instance))
        own = deployed_targets(spec, revision, self._peers.here, name) if revision else {}
        for link, target in self._machine.targets_of(spec):
            if deployed.get(link, target) == target:
                continue
            if target in (followed.get(link), own.get(link)):
                return (
                    f"It takes the code in {target}, which {link} leads to. That code is not "
                    f"deployed; 'cyme deploy {app.name}' checks it and brings it to all workers."
                )
            kept = followed.get(link) or own.get(link)
            return f"It keeps the code in {kept}, because a release has not accepted {target}."
        return ""

    def _has_links(self, app: str) -> bool:
        deployed = revision.deployed if (revision := self.revision(app)) else None
        return any(link != target for each in deployed or () for link, target in each.targets)

    # --- what differs from the deployed code ----------------------------------------------------

    def revision(self, app: str) -> Revision | None:
        """Return the revision that an app runs with; None before its first release."""
        return revision_of(self._records, None, self._records.app(app))

    def doubts(self, app: str) -> list[str]:
        """Return a sentence for each way in which the machines differ from the deployed code."""
        release = self._records.release(app)
        if (
            release is None
            or release.state in OPEN
            or not releases.common_revision(release).deployed
        ):
            return []
        instances = self._records.instances_of(app)
        owners = sorted({each.owner for each in instances} or {self._peers.here})
        branches: dict[str, list[str]] = {}
        for branch, found in self._peers.ask_all(
            owners, self.code_doubts_here, app=app, timeout_s=ASK_S
        ).items():
            for doubt in found:
                branches.setdefault(doubt, []).append(branch)
        doubts = [f"On {named(sorted(some))}, {doubt}." for doubt, some in branches.items()]
        for each in releases.common_revision(release).restarted or ():
            if names := [one.name for one in instances if one.name in each.names]:
                target = next((to for link, to in each.targets if link != to), "its own directory")
                doubts.append(
                    f"After a restart, {named(names)} took {target}, which is not deployed."
                )
        return doubts

    @remote(writes=False)
    def code_doubts_here(self, app: str) -> tuple[str, ...]:
        record = self._find.app(app)
        revision = releases.current(record, self._records.release(app))
        doubts = {}
        for own in {each.spec for each in self._here(record)} or {WorkerSpec()}:
            spec = own.over(revision.spec)
            deployed = deployed_targets(spec, revision, self._peers.here)
            for link, target in self._machine.targets_of(spec):
                if (kept := deployed.get(link, target)) is None:
                    doubts[link] = (
                        f"the deployed directory is missing, and {link} leads to {target}"
                    )
                elif kept != target:
                    doubts[link] = (
                        f"{link} leads to {target}, which is not deployed. Workers use {kept} "
                        f"until 'cyme deploy {app}'"
                    )
        # An environment that lies in the working directory moves with it.
        outer = [
            link for link in doubts if not any(link.startswith(f"{other}/") for other in doubts)
        ]
        return (*(doubts[link] for link in sorted(outer)), *self._changed_files(record, revision))

    def _changed_files(self, app: App, revision: Revision) -> list[str]:
        digests = {each.digest for each in revision.deployed or ()} - {""}
        application = self._known.of_spec(wanted_spec(self._records, None, app))
        digest = code_digest(package_digests(application)) if application and digests else ""
        if not digest or digest in digests:
            return []
        return ["the files differ from the deployed ones. A worker that starts there loads them"]
