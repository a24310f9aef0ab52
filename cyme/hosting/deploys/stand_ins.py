"""Instances that try a deploy for groups which have no worker, as in an app that is scaled to zero.

A stand-in copies a stopped instance, or the defaults of its app. It consumes only from its direct
queue, so it runs the gate and no other task. The driver deletes it when the trial is over.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

from cyme.controller.branches import Branches
from cyme.controller.instances import Instances
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import CymeError
from cyme.models.access import Caller, Role
from cyme.models.groups import Queues
from cyme.models.names import direct_queue, is_stand_in, stand_in_name
from cyme.models.records import (
    App,
    Instance,
    QueueName,
    Release,
    ReleaseState,
    WorkerSpec,
)
from cyme.models.worker_options import own_without_beat
from cyme.peers.remote import remote
from cyme.store.scaling import group_scalings_of, pause_of, scaling_of
from cyme.values import replace
from cyme.watching.releases.groups import enabled, kind_of

RELEASE = Caller(Role.ADMIN, "a release")

#: A release has at most this many stand-ins.
STAND_INS_MAX = 10

#: Timeout for creating or deleting one, in seconds.
WRITE_TIMEOUT_S = 10.0


class StandIns(UseCases):
    def __init__(self, context: Context, branches: Branches, instances: Instances) -> None:
        super().__init__(context)
        self._branches = branches
        self._instances = instances

    def needed(self, app: App, *, has_gate: bool) -> tuple[str, ...]:
        """Return the names of the stand-ins for a deploy.

        A user who has stopped the workers of an app gets none, unless the deploy has a gate.
        """
        if app.spec.is_enabled is False:
            return ()
        records = self._records
        instances = [each for each in records.instances_of(app.name) if not _stands_in(each)]
        scaled_groups = [each.queues for _, each in group_scalings_of(records, app.name)]
        has_policy = bool(scaled_groups or scaling_of(records, app.name))
        is_scaled = has_policy and not pause_of(records, app.name, self._clock.wall())
        is_empty = not instances and not has_policy
        was_emptied = is_empty and bool(records.deleted_instances_of(app))
        needs_worker = has_gate or was_emptied
        is_at_zero = needs_worker and not enabled(app, instances)
        if not (is_scaled or is_at_zero):
            return ()
        models = self._models(app, instances, scaled_groups)
        count_max = STAND_INS_MAX if is_scaled else 1
        names = dict.fromkeys(map(stand_in_name, models[:count_max]))
        return tuple(name for name in names if self._is_free(app, name))

    def _models(
        self, app: App, instances: Sequence[Instance], scaled_groups: Sequence[Queues]
    ) -> list[str]:
        """Return an instance of each group without a worker. The app's name means its defaults."""
        groups = self.groups(app)
        working = {groups[each.name] for each in enabled(app, instances)}
        one_of_each = {groups[each.name]: str(each.name) for each in instances}
        models = sorted(name for group, name in one_of_each.items() if group not in working)
        consumed = {queue for each in instances for queue in self._find.queues_consumed(each)}
        has_empty_group = any(consumed.isdisjoint(queues) for queues in scaled_groups)
        if not instances or has_empty_group:
            models.append(app.name)  # the scaler starts such workers from the app's defaults
        return models

    def _is_free(self, app: App, name: str) -> bool:
        taken = self._records.instance(name)
        if taken is None:
            return True
        return taken.app == app.name and _stands_in(taken)

    def groups(self, app: App) -> dict[str, str]:
        """Return the group of each instance of an app. A stand-in is in the group of its model."""
        instances = self._records.instances_of(app.name)
        groups = {
            str(each.name): kind_of(each, self._find.queues_consumed(each)) for each in instances
        }
        of_models = {stand_in_name(name): group for name, group in groups.items()}
        return {name: of_models.get(name, group) for name, group in groups.items()}

    def of(self, app: str) -> list[Instance]:
        return [each for each in self._records.instances_of(app) if _stands_in(each)]

    def follow(self, app: App, release: Release) -> None:
        """Create the stand-ins that a release needs now, and delete all others."""
        is_tried = release.state in (ReleaseState.CHECKING, ReleaseState.FIRST)
        needed = (release.trial or ()) if is_tried else ()
        for each in self.of(app.name):
            if each.name not in needed:
                with suppress(CymeError):  # the next step tries again
                    self._instances.delete(
                        each.name, app.name, force=True, caller=RELEASE, timeout_s=WRITE_TIMEOUT_S
                    )
        if release.state is not ReleaseState.CHECKING:
            return
        for name in needed:
            if self._records.instance(name) is None:
                self._create(app, release, name)

    def _create(self, app: App, release: Release, name: str) -> None:
        instances = self._records.instances_of(app.name)
        model = next((each for each in instances if stand_in_name(each.name) == name), None)
        spec = replace(model.spec if model else WorkerSpec(), is_enabled=None)
        spec = replace(
            spec, arguments=own_without_beat(spec.arguments, release.after.spec.arguments)
        )
        # The code has to be where the stopped instance will start.
        if model and not self._peers.is_absent(model.owner):
            branch = model.owner
        else:
            known = app if app.spec.application_name else None  # or its broker is yet to be chosen
            branch = self._branches.place(
                name, spec.over(release.after.spec), wanted=None, app=known
            )
        instance = self._peers.ask(
            branch,
            self.create_stand_in_here,
            app=app,
            release=release,
            name=name,
            spec=spec,
            timeout_s=WRITE_TIMEOUT_S,
        )
        self._owners.merge([instance])

    @remote(writes=True)
    def create_stand_in_here(
        self, app: App, release: Release, name: str, spec: WorkerSpec, *, timeout_s: float
    ) -> Instance:
        deadline = self._deadlines.after(timeout_s)
        self._owners.merge([app, release])  # so that its worker starts with the release
        with self._writes.holding("instance", app.name, name, deadline):
            if (existing := self._records.instance(name)) is not None:
                return existing
            blank = self._instances.new_instance(app.name, name)
            instance = replace(blank, spec=spec, queues=(QueueName(direct_queue(name)),))
            with self._branches.room_for(name):
                self._writes.commit([instance], deadline)
        action = f"created for the trial of release {release.number}"
        self._journal.record("instance.created", action, app=app.name, instance=name, by=release.by)
        return instance


def _stands_in(instance: Instance) -> bool:
    return is_stand_in(instance.name, instance.queues)
