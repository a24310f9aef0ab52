"""Use cases of instances: their parameters and their status."""

from __future__ import annotations

import uuid
from collections.abc import Callable, Mapping, Sequence
from contextlib import nullcontext, suppress
from functools import partial

from cyme.base.greenlets.background_pool import BackgroundPool
from cyme.controller.application.released import next_spec
from cyme.controller.applications import Applications
from cyme.controller.apps import Apps
from cyme.controller.branches import Branches
from cyme.controller.interfaces import Hosting, Supervision
from cyme.controller.proposals import Judge, queues_after
from cyme.controller.results import Written
from cyme.controller.use_cases import Context, UseCases
from cyme.controller.writes import check_match
from cyme.errors import Conflict, CymeError, DeadlineExceeded, NotOwner, WorkerStartFailed
from cyme.models.access import Caller, Role, require
from cyme.models.changes import spec_with, what_changed
from cyme.models.names import check_name
from cyme.models.parameters import check_changes
from cyme.models.records import App, AppName, BranchId, Instance, InstanceName, Queue, WorkerSpec
from cyme.models.status import NO_SUCCESSOR
from cyme.peers.remote import remote
from cyme.values import replace

_ANONYMOUS = uuid.UUID("6b8f5b0e-6a0b-4c55-9d51-0c9c53b9a5c4")


#: The fraction of its timeout that a restart waits for the application to load. A slower
#: application gets ``BACKGROUND_LOAD_TIMEOUT_S`` seconds in the background, and the worker keeps
#: running meanwhile.
LOAD_PART = 0.7
BACKGROUND_LOAD_TIMEOUT_S = 660.0


class Instances(UseCases):
    """Instances: Celery workers, each run by the branch that owns it."""

    def __init__(
        self,
        context: Context,
        applications: Applications,
        apps: Apps,
        branches: Branches,
        judge: Judge,
        hosting: Callable[[], Hosting],  # starts that half if it does not run yet
        background: BackgroundPool,
        supervisor: Supervision,
    ) -> None:
        super().__init__(context)
        self._applications = applications
        self._apps = apps
        self._branches = branches
        self._judge = judge
        self._hosting = hosting
        self._background = background
        self._supervisor = supervisor
        self._loading: set[str] = set()  # instances that restart once their application has loaded

    def names(self, app: str | None = None) -> list[str]:
        return [instance.name for instance in self.all(app)]

    def all(self, app: str | None = None) -> list[Instance]:
        """Return an app's instances, or all (None), sorted by name."""
        return self._records.instances() if app is None else self._find.instances_of(app)

    def put(
        self,
        app: str,
        name: str | None,
        changes: Mapping[str, object],
        *,
        branch: str | None = None,
        pinned: bool | None = None,
        caller: Caller,
        if_match: int | None = None,
        idempotency_key: str | None = None,
        timeout_s: float,
    ) -> Written[Instance]:
        """Create or change an instance. A missing app is created with it.

        Args:
            name: None creates an anonymous instance. If one was already created with the same
                ``idempotency_key``, that instance is returned unchanged.
            changes: Fields of ``WorkerSpec``, and ``queues`` (names). An omitted field is
                unchanged, and None resets a field.
            branch: The branch to create it on, or None for any. The instance is pinned there unless
                ``pinned`` is false.
            pinned: Whether the instance must stay on its branch. None keeps the current setting,
                unless ``branch`` is given.
        """
        require(caller, Role.OPERATOR, "create or change instances")
        check_name("app", app)
        is_retriable = not name and idempotency_key is not None
        name = check_name("instance", name or _anonymous_name(app, idempotency_key))
        check_changes(changes)
        existing = self._judge.existing_instance(app, name)
        if is_retriable and existing is not None:
            return Written(existing, created=False, changed=False)
        stored_app = self._records.app(app)
        home = stored_app if stored_app is not None else self._apps.implied(app, changes)
        if existing is None:
            timeout_s -= self._learn_broker(home, timeout_s)
            spec = spec_with(WorkerSpec(), changes).over(home.spec)
            target: Instance | BranchId = self._branches.place(name, spec, wanted=branch, app=home)
        elif branch in (None, existing.owner):
            target = existing
        else:
            path = f"/{app}/instances/{name}/move/?branch={branch}"
            raise Conflict(
                f"The instance {name!r} is on branch {existing.owner!r}. POST {path} moves it."
            )
        written = self._owners.ask(
            target,
            self.put_instance_here,
            home=home,
            name=name,
            changes=changes,
            context=self._find.context(app, queues_after(changes)),
            pinned=True if pinned is None and branch is not None else pinned,
            caller=caller,
            if_match=if_match,
            timeout_s=timeout_s,
        )
        if self._records.app(app) is None:
            self._owners.learn([home])
        return written

    @remote(writes=True)
    def put_instance_here(
        self,
        home: App,
        name: str,
        changes: Mapping[str, object],
        *,
        context: tuple[App | Queue, ...],
        pinned: bool | None,
        caller: Caller,
        if_match: int | None,
        timeout_s: float,
    ) -> Written[Instance]:
        """Create an instance on this branch, or change one that this branch owns.

        Its app, ``home``, is created with it if this branch does not know the app. ``context`` has
        the calling branch's records of the app and the queues, which gossip may not have delivered
        yet.
        """
        self._hosting()  # a watch that cannot start its supervisor must not store an instance
        deadline = self._deadlines.after(timeout_s)
        check_changes(changes)
        self._owners.merge(context)
        app = home.name
        is_new_app = self._records.app(app) is None
        if self._records.instance(name) is None:
            self._learn_broker(home, timeout_s)
        self._applications.insist_on_queues(app, queues_after(changes), timeout_s)
        self._applications.learn_serializers(app, name, changes, caller.role)
        with self._writes.holding("instance", app, name, deadline, creates_app=is_new_app):
            stored_app = self._records.app(app)
            if stored_app is None and not is_new_app:
                raise Conflict(f"The app {app!r} was just deleted. Try again.")
            before = self._judge.existing_instance(app, name)
            if before is not None and before.owner != self._records.branch_id:
                raise NotOwner(before.owner, before.epoch)
            check_match("instance", before, if_match)
            created = before is None
            belongs_to = stored_app if stored_app is not None else self._not_outdated(home)
            start = self._pinned(before or self.new_instance(app, name), pinned)
            proposal = self._judge.instance(start, belongs_to, changes, caller)
            if proposal.record == before:
                return Written(proposal.record, created=False, changed=False)
            proposal.allow(caller)
            after = proposal.record if created else self._writes.next_version(proposal.record)
            if created:
                self._embedded.check_machine(after)
            self._branches.check_room_for_broker(after, belongs_to)
            changed = _differences(before, after)
            with self._branches.room_for(name) if created else nullcontext():
                self._writes.commit(
                    [after] if stored_app is not None else [belongs_to, after], deadline
                )
            if stored_app is None:
                action = "created with its first instance"
                self._writes.record("app.created", caller, action, app=app)
            kind = "instance.created" if created else "instance.changed"
            action = "created" if created else _action(after, changed)
            self._writes.record(kind, caller, action, app=app, instance=name, changed=changed)
        return Written(after, created=created, changed=True)

    def _learn_broker(self, app: App, timeout_s: float) -> float:
        """Learn whether an embedded broker binds an app to a machine; return the time it took."""
        if not self._embedded.is_undecided(app):
            return 0.0
        began = self._clock.monotonic()
        with suppress(WorkerStartFailed, DeadlineExceeded):  # the code may be copied later
            self._applications.insist_on(app, timeout_s / 2)
        return self._clock.monotonic() - began

    def _pinned(self, instance: Instance, pinned: bool | None) -> Instance:
        if pinned and instance.home != instance.owner:
            # A home takes back even a pinned instance, so this branch becomes the home.
            self._check_unfenced()
            instance = replace(instance, home=instance.owner, epoch=instance.epoch + 1)
        return instance if pinned is None else replace(instance, pinned=pinned)

    def new_instance(self, app: str, name: str) -> Instance:
        deleted = self._records.instance_or_tombstone(name)
        return Instance(
            name=InstanceName(name),
            app=AppName(app),
            home=self._records.branch_id,
            owner=self._records.branch_id,
            epoch=deleted.epoch + 1 if deleted is not None else 1,
            generation=deleted.generation + 1 if deleted is not None else 1,
            spec=WorkerSpec(),
            **self._writes.first_version(deleted),
        )

    def _not_outdated(self, home: App) -> App:
        """Return the app to create here, with a new stamp if it was deleted meanwhile."""
        deleted = self._records.app_or_tombstone(home.name)
        if deleted is not None and deleted.stamp > home.stamp:
            return replace(self._apps.implied(home.name, {}), spec=home.spec)
        return home

    def delete(
        self,
        name: str,
        app: str | None = None,
        *,
        force: bool = False,
        caller: Caller,
        if_match: int | None = None,
        timeout_s: float,
    ) -> None:
        """Delete an instance. Its worker is stopped soon after.

        With ``force``, this branch deletes an instance whose owner has failed or left. If the owner
        returns, it learns of the deletion and stops the worker.
        """
        require(caller, Role.OPERATOR, "delete instances")
        instance = self._find.instance(name, app)
        if force and self._peers.is_absent(instance.owner):
            self._delete(self._find.instance, name, instance.app, caller, if_match, timeout_s)
            return
        self._owners.ask(
            instance,
            self.delete_instance_here,
            name=name,
            app=instance.app,
            caller=caller,
            if_match=if_match,
            timeout_s=timeout_s,
        )

    @remote(writes=True)
    def delete_instance_here(
        self, name: str, app: str, *, caller: Caller, if_match: int | None, timeout_s: float
    ) -> Instance:
        return self._delete(self._find.owned, name, app, caller, if_match, timeout_s)

    def _delete(
        self,
        find: Callable[[str, str], Instance],
        name: str,
        app: str,
        caller: Caller,
        if_match: int | None,
        timeout_s: float,
    ) -> Instance:
        deadline = self._deadlines.after(timeout_s)
        with self._writes.holding("instance", app, name, deadline):
            instance = find(name, app)
            check_match("instance", instance, if_match)
            tombstone = self._writes.tombstone(instance)
            self._writes.commit([tombstone], deadline)
            self._writes.record("instance.deleted", caller, "deleted", app=app, instance=name)
        return tombstone

    def restart(
        self, name: str, app: str | None = None, *, caller: Caller, timeout_s: float = 10.0
    ) -> None:
        """Restart an instance's worker gracefully, and reset its restart policy.

        A running worker is left alone if its application does not load, or if the machine lacks
        something else that the new worker needs.
        """
        require(caller, Role.OPERATOR, "restart instances")
        instance = self._find.instance(name, app)
        self._owners.ask(
            instance,
            self.restart_instance_here,
            name=name,
            app=instance.app,
            caller=caller,
            timeout_s=timeout_s,
        )

    @remote(writes=True)
    def restart_instance_here(
        self, name: str, app: str, *, caller: Caller, timeout_s: float
    ) -> None:
        instance = self._find.owned(name, app)
        if not self._find.effective(instance).is_enabled:
            raise Conflict(
                f"The instance {name!r} is stopped because is_enabled is false. Set it to true."
            )
        if obstacle := self._supervisor.obstacle(name):
            raise Conflict(
                f"The worker of {name!r} keeps running unchanged, because {NO_SUCCESSOR}: "
                f"{obstacle}."
            )
        restart = partial(self._supervisor.restart, name)
        action = "restart requested"
        moved = self._hosting().restarts.moved(instance)
        if moved or self._supervisor.status(name).pids:
            spec = moved or next_spec(self._records, instance)
            if name in self._loading:  # that load may hang on code that has since been fixed
                self._applications.break_off(spec)
            self._applications.doubt_password(spec)
            try:
                self._applications.load_here(spec, LOAD_PART * timeout_s)
                self._hosting().restarts.follow(instance, spec, caller.name)
            except DeadlineExceeded:
                action += ", which waits until its application is loaded,"
                later = partial(self._restart_once_loaded, instance, spec, caller)
                restart = partial(self._background.run, later)
                self._loading.add(name)
            except WorkerStartFailed as exc:
                raise Conflict(
                    f"The worker of {name!r} keeps running unchanged. {exc.detail}"
                ) from exc
        self._writes.record("instance.restart-asked", caller, action, app=app, instance=name)
        restart()

    def _restart_once_loaded(self, instance: Instance, spec: WorkerSpec, caller: Caller) -> None:
        try:
            self._applications.load_here(spec, BACKGROUND_LOAD_TIMEOUT_S)
            self._hosting().restarts.follow(instance, spec, caller.name)
        except CymeError as exc:
            why = f"its worker is not restarted and keeps running unchanged: {exc.detail}"
            self._journal.record("instance.withheld", why, app=instance.app, instance=instance.name)
        else:
            self._supervisor.restart(instance.name)
        finally:
            self._loading.discard(instance.name)


def _anonymous_name(app: str, idempotency_key: str | None) -> str:
    """Generate a name: a random one, or a stable one for an idempotency key."""
    if idempotency_key is None:
        return str(uuid.uuid4())
    return str(uuid.uuid5(_ANONYMOUS, f"{app}\0{idempotency_key}"))


def _differences(before: Instance | None, after: Instance) -> list[str]:
    """Return the names of the parameters that differ."""
    start = before or replace(after, spec=WorkerSpec(), queues=(), pinned=False)
    changed = what_changed(start.spec, after.spec)
    if "env" in changed and not (start.spec.unset_env or after.spec.unset_env):
        changed = [name for name in changed if name != "unset_env"]  # it only follows ``env``
    if after.queues != start.queues:
        changed.append("queues")
    # Pinning a pinned instance again while it is away from its home changes only the home.
    if (after.pinned, after.home) != (start.pinned, start.home):
        changed.append("pinned")
    return changed


def _action(after: Instance, changed: Sequence[str]) -> str:
    """Describe a change for its event, with the branch of a new pin."""
    others = [name for name in changed if name != "pinned"]
    actions = [f"{', '.join(others)} changed"] if others else []
    if "pinned" in changed:
        actions.append(f"pinned to branch {after.owner!r}" if after.pinned else "pin removed")
    return " and ".join(actions) or "URLs confirmed"
