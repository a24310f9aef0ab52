"""Compares where the symbolic links and files of an app are with what is deployed."""

from __future__ import annotations

from collections.abc import Sequence

from cyme.controller.application.code_digest import code_digest, package_digests
from cyme.controller.application.interfaces import Machine
from cyme.controller.application.known import KnownApplications
from cyme.controller.application.locations import (
    deployed_targets,
    named_directories,
    targets_of_worker,
)
from cyme.controller.application.released import wanted_spec
from cyme.controller.interfaces import Supervision
from cyme.controller.use_cases import Context, UseCases
from cyme.models import releases
from cyme.models.records import (
    App,
    DeployedCode,
    Instance,
    ReleaseState,
    Revision,
    WorkerSpec,
)
from cyme.models.releases import OPEN, CodeLocations
from cyme.peers.remote import remote
from cyme.watching.releases.rules.report import named

#: Timeout for a branch to report its links, in seconds.
LINKS_S = 3.0


class Links(UseCases):
    def __init__(
        self,
        context: Context,
        supervisor: Supervision,
        machine: Machine,
        known_applications: KnownApplications,
    ) -> None:
        super().__init__(context)
        self._supervisor = supervisor
        self._machine = machine
        self._known_applications = known_applications

    # --- before a deploy ------------------------------------------------------------------------

    def locations(self, app: App, spec: WorkerSpec) -> CodeLocations:
        """Ask the branches where the workers run from, and where ``spec`` would start them."""
        owners = {each.owner for each in self._records.instances_of(app.name)}
        answers = self._peers.ask_all(
            sorted(owners or self._peers.present()),
            self.code_places_here,
            app=app.name,
            spec=spec,
            timeout_s=LINKS_S,
        ).values()
        running = releases.by_name(code for each in answers for code in each.running)
        linked = releases.by_name(code for each in answers for code in each.linked)
        return CodeLocations(
            links=tuple(sorted({pair for each in answers for pair in each.links})),
            has_unmoved=any(each.has_unmoved for each in answers),
            running=releases.grouped(running),
            linked=releases.grouped(linked),
        )

    @remote(writes=False)
    def code_places_here(self, app: str, spec: WorkerSpec) -> CodeLocations:
        record = self._find.app(app)
        revision = releases.current(record, self._records.release(app))
        instances = self._here(record)
        running: dict[str, str] = {}
        linked: dict[str, str] = {}
        users: Sequence[Instance | None] = [*instances] or [None]  # None has the app's defaults
        for instance in users:
            own = instance.spec if instance else WorkerSpec()
            linked.update(self._machine.targets_of(own.over(spec)))
            for link, target in self._running(own.over(revision.spec), revision, instance).items():
                # Workers may differ. One that has not followed the link counts, as it must move.
                if running.get(link) in (None, linked.get(link)):
                    running[link] = target
        is_first_deploy = not (revision.deployed or revision.links or self._has_released(app))
        if is_first_deploy:
            first = self._known_applications.first_targets.of(record)
            running |= {link: first[link] for link in running.keys() & first.keys()}
        moved = {
            (linked[link], old) for link, old in running.items() if linked.get(link, old) != old
        }
        is_code_here = bool(linked) or not named_directories(spec)
        is_concerned = bool(instances) or is_code_here
        here = (self._peers.here,)
        return CodeLocations(
            links=tuple(sorted(moved)),
            has_unmoved=is_concerned and not moved,
            running=(DeployedCode(here, tuple(sorted(running.items()))),) if running else (),
            linked=(DeployedCode(here, tuple(sorted(linked.items()))),) if linked else (),
        )

    def _has_released(self, app: str) -> bool:
        """Return whether a change of an app has brought the code behind its links to workers."""
        done = (each for each in self._records.releases_of(app) if each.state is ReleaseState.DONE)
        return any(each.has_passed for each in done)

    def _here(self, app: App) -> list[Instance]:
        return [
            each for each in self._records.instances_of(app.name) if each.owner == self._peers.here
        ]

    def _running(
        self, spec: WorkerSpec, revision: Revision, instance: Instance | None
    ) -> dict[str, str]:
        """Return where the links of a spec led when its code was deployed, or else last started."""
        source = self._known_applications.source(spec)
        loaded = source and self._known_applications.known(source)
        targets = dict(self._machine.targets_of(spec, revision.links))
        targets.update(loaded.targets if loaded else ())
        pids = self._supervisor.status(instance.name).pids if instance else ()
        if pids and (location := self._machine.place_of_worker(pids[0])):
            targets.update(targets_of_worker(spec, location))
        deployed = deployed_targets(spec, revision, self._peers.here)
        return targets | {link: target for link, target in deployed.items() if target}

    # --- what differs from the deployed code ----------------------------------------------------

    def doubts(self, app: str) -> list[str]:
        """Return a sentence for each way in which the machines differ from the deployed code."""
        release = self._records.release(app)
        if release is None or release.state in OPEN:
            return []
        if not (revision := releases.common_revision(release)).deployed:
            return []
        instances = self._records.instances_of(app)
        owners = sorted({each.owner for each in instances} or {self._peers.here})
        branches: dict[str, list[str]] = {}
        answers = self._peers.ask_all(owners, self.code_doubts_here, app=app, timeout_s=LINKS_S)
        for branch, of_branch in answers.items():
            for doubt in of_branch:
                branches.setdefault(doubt, []).append(branch)
        doubts = [f"On {named(sorted(some))}, {doubt}." for doubt, some in branches.items()]
        for each in revision.restarted or ():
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
                kept = deployed.get(link, target)
                if kept is None:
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
        application = self._known_applications.of_spec(wanted_spec(self._records, None, app))
        if not application or not digests:
            return []
        digest = code_digest(package_digests(application))
        if not digest or digest in digests:
            return []
        return ["the files differ from the deployed ones. A worker that starts there loads them"]
