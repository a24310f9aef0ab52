"""Use cases of queue declarations."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from msgspec import Struct

from cyme.base.text.words import listed
from cyme.controller.applications import Applications
from cyme.controller.last_queue import event_note, fallback_text
from cyme.controller.proposals import Judge
from cyme.controller.results import Written
from cyme.controller.use_cases import Context, UseCases
from cyme.controller.writes import check_match
from cyme.errors import Conflict, NotFound, Remedy, TooLarge
from cyme.models.access import Caller, Role, require
from cyme.models.records import App, AppName, Broker, Instance, Policy, Queue, QueueName, Record
from cyme.peers.remote import remote
from cyme.store.scaling import group_scalings_of, mark_of, mark_record
from cyme.values import replace

QUEUES_PER_APP_MAX = 10_000

#: Maximum number of paused queues in one app.
QUEUES_PAUSED_MAX = 1_000


class Deletion(Struct, frozen=True):
    """The side effects of a queue's deletion."""

    warning: str  # names the instances that now consume from other queues
    groups: tuple[str, ...]  # those whose scaling policies were deleted
    note: str  # says what is left of the queue and its pause
    is_partial: bool = False  # whether the queue will come back


class Queues(UseCases):
    """An app declares queues, and its instances refer to them by name."""

    def __init__(self, context: Context, applications: Applications, judge: Judge) -> None:
        super().__init__(context)
        self._applications = applications
        self._judge = judge

    def names(self, app: str) -> list[str]:
        return [queue.name for queue in self.all(app)]

    def all(self, app: str | None = None) -> list[Queue]:
        """Return the queues of an app, or of all apps (None), sorted by app and name."""
        apps = self._records.apps() if app is None else [self._find.app(app)]
        return [queue for each in apps for queue in self._records.queues_of(each.name)]

    def get(self, app: str, name: str) -> Queue:
        """Return the declaration of a queue: Cyme's, or else that of the app's application.

        This may ask other branches or load the application, so the caller must hold no lock.
        """
        self._applications.learn_queue(app, name)
        return self._find.queue(app, name)

    def explicit(self, app: str, name: str) -> Queue:
        """Return Cyme's own declaration of a queue, ignoring the app's application."""
        queue = self._records.queue(self._find.app(app).name, name)
        if queue is None:
            raise NotFound.of("queue", name, Remedy("declare-queue", app, name))
        return queue

    def broker_of(self, app: str, name: str, timeout_s: float) -> Broker:
        """Return the broker of a queue of an app, once its application is loaded."""
        self._applications.insist_on(self._find.app(app), timeout_s)
        return self._find.broker_of_queue(app, name)

    def with_options(self, broker: Broker, app: str, name: str, timeout_s: float) -> Broker:
        """Return the broker that another branch named, with the application's options for it."""
        try:
            own = self.broker_of(app, name, timeout_s)
        except NotFound:
            return broker  # gossip has not delivered the app or queue yet
        return own if own.url == broker.url else broker

    def put(
        self,
        app: str,
        name: str,
        *,
        caller: Caller,
        if_match: int | None = None,
        timeout_s: float,
        **changes: str | None,
    ) -> Written[Queue]:
        """Declare a queue, or change its declaration.

        ``changes`` are fields of ``Queue``. An omitted field is unchanged, and None resets a field.
        """
        require(caller, Role.OPERATOR, "declare queues")
        deadline = self._deadlines.after(timeout_s)
        with self._writes.holding("queue", app, name, deadline):
            self._find.app(app)
            before = self._records.queue(app, name)
            check_match("queue", before, if_match)
            start = before or self._new_queue(app, name)
            after = self._judge.queue(start, changes)
            if after == before:
                return Written(after, created=False, changed=False)
            created = before is None
            after = after if created else self._writes.next_version(after)
            self._writes.commit([after], deadline)
            action = f"queue {name!r} {'declared' if created else 'changed'}"
            kind = "queue.created" if created else "queue.changed"
            self._writes.record(kind, caller, action, app=app, queue=name)
        return Written(after, created=created, changed=True)

    def _new_queue(self, app: str, name: str) -> Queue:
        if len(self._records.queues_of(app)) >= QUEUES_PER_APP_MAX:
            raise TooLarge(
                f"The app {app!r} has {QUEUES_PER_APP_MAX} queues already. Delete one first."
            )
        common = self._writes.first_version(self._records.queue_or_tombstone(app, name))
        return Queue(app=AppName(app), name=QueueName(name), **common)

    def pause(self, app: str, name: str, *, caller: Caller, timeout_s: float) -> None:
        """Stop the app's workers from consuming from a queue until it is resumed.

        Workers still run the tasks that they have already taken from it.
        """
        self._pause(app, name, True, caller, timeout_s)

    def resume(self, app: str, name: str, *, caller: Caller, timeout_s: float) -> None:
        self._pause(app, name, False, caller, timeout_s)

    def _pause(
        self, app: str, name: str, is_paused: bool, caller: Caller, timeout_s: float
    ) -> None:
        kind = "queue.paused" if is_paused else "queue.resumed"
        require(caller, Role.OPERATOR, "pause and resume queues")
        deadline = self._deadlines.after(timeout_s)
        if is_paused:
            self._applications.learn_queue(app, name)
        with self._writes.holding_app(app, deadline, alone=True):
            before = self._find.app(app)
            if is_paused:
                self._find.queue(app, name)
            after = _with_pause(before, name, is_paused)
            if after == before.paused_queues:
                return
            if len(after) > QUEUES_PAUSED_MAX:
                raise TooLarge(f"{QUEUES_PAUSED_MAX} queues of {app!r} are paused. Resume one.")
            self._writes.commit([self._writes.next_version(before, paused_queues=after)], deadline)
            action = f"queue {name!r} {'paused' if is_paused else 'resumed'}"
            self._writes.record(kind, caller, action, app=app, queue=name)

    def delete(
        self,
        app: str,
        name: str,
        *,
        force: bool = False,
        caller: Caller,
        if_match: int | None = None,
        timeout_s: float,
    ) -> Deletion:
        """Delete a declaration; with ``force``, its consumers and scaling policies too.

        The queue on the broker stays, with its messages. Its pause stays while the application
        may have the queue, because its workers would consume from it again.
        """
        require(caller, Role.OPERATOR, "delete queues")
        deadline = self._deadlines.after(timeout_s)
        check_match("queue", self.get(app, name), if_match)
        if self._records.queue(app, name) is None:
            raise Conflict(
                f"The application of {app!r} declares the queue {name!r}, not Cyme. Remove it "
                "from the application's task_queues."
            )
        consumers = self._cancellable(app, name, force=force)
        warning = fallback_text(self._find, consumers, name)
        # No lock is held during calls to other branches, which might be waiting for this one.
        elsewhere = self._owners.ask_all(
            consumers,
            self.cancel_consumers_here,
            deadline=deadline,
            app=app,
            queue=name,
            caller=caller,
        )
        with self._writes.holding_app(app, deadline, alone=True):
            queue = self._find.queue(app, name)
            check_match("queue", queue, if_match)
            consuming = self._cancellable(app, name, force=force)
            mine = [each for each in consuming if each.name not in elsewhere]
            self._owners.check_all_mine(mine)
            changed: list[Record] = [
                self._writes.without_queue(instance, name) for instance in mine
            ]
            record = self._find.app(app)
            note = self._remains(record, name)
            if name in record.paused_queues and not self._may_live_on(record, name):
                paused = _with_pause(record, name, False)  # declared again, it starts unpaused
                changed.append(self._writes.next_version(record, paused_queues=paused))
            policies = self._policies(app, name)
            changed += map(self._writes.tombstone, policies.values())
            changed += self._retiring(record, consumers)
            self._writes.commit([*changed, self._writes.tombstone(queue)], deadline)
            self._record_cancels(mine, name, caller)
            for group in policies:
                action = f"the policy of {group} deleted with the queue {name!r}"
                self._writes.record("scaling.ended", caller, action, app=app)
            action = f"queue {name!r} deleted"
            self._writes.record("queue.deleted", caller, action, app=app, queue=name)
        return Deletion(warning, tuple(policies), note)

    def _may_live_on(self, app: App, queue: str) -> bool:
        """Return whether an application may declare or read a queue that has no record."""
        if self._applications.is_unknown(app) or self._find.own_queue(app, queue) is not None:
            return True
        instances = self._records.instances_of(app.name)
        following = (replace(each, queues=()) for each in instances if {*each.queues} <= {queue})
        return any(queue in self._find.queues_consumed(each) for each in following)

    def _remains(self, app: App, queue: str) -> str:
        """Return a sentence about what a deletion leaves of a queue and its pause."""
        is_paused = queue in app.paused_queues
        if self._find.own_queue(app, queue) is not None:
            pause = ", and stays paused" if is_paused else ""
            return f"The application declares {queue!r} too, so the queue stays{pause}."
        if not is_paused:
            return ""
        if self._may_live_on(app, queue):
            return (
                f"{queue!r} stays paused until you resume it, because the application may have it."
            )
        return f"The pause of {queue!r} has ended with it."

    def _policies(self, app: str, queue: str) -> dict[str, Policy]:
        """Return the scaling policies that would add workers for a queue, by their groups."""
        if self._find.own_queue(self._find.app(app), queue) is not None:
            return {}  # its application still declares it
        scalings = group_scalings_of(self._records, app)
        return {",".join(each.queues): record for record, each in scalings if queue in each.queues}

    def _retiring(self, app: App, consumers: Iterable[Instance]) -> Iterator[Policy]:
        """Yield the marks that retire the workers which the scaler added for one queue alone."""
        for each in consumers:
            mark = mark_of(self._records, each)
            record = mark_record(self._records, each)
            if record is not None and mark.is_added and len(each.queues) == 1:
                yield self._writes.policy_with(app, record.name, replace(mark, is_retiring=True))

    @remote(writes=True)
    def cancel_consumers_here(
        self, app: str, queue: str, names: tuple[str, ...], *, caller: Caller, timeout_s: float
    ) -> tuple[Instance, ...]:
        """Atomically cancel the consumers of a queue on instances of this branch.

        Returns the instances that changed. The others did not consume from the queue.
        """
        deadline = self._deadlines.after(timeout_s)
        with self._writes.holding_app(app, deadline, alone=True):
            living = [name for name in names if self._records.instance(name) is not None]
            owned = [self._find.owned(name, app) for name in living]
            return self._cancel(owned, queue, caller, deadline)

    def cancel_left(self, app: str, name: str, *, by: Caller, timeout_s: float) -> None:
        """Cancel this branch's consumers of a queue that another branch deleted."""
        deadline = self._deadlines.after(timeout_s)
        here = self._records.branch_id
        with self._writes.holding_app(app, deadline, alone=True):
            record = self._records.app(app)
            if record is None or self._records.queue(app, name) is not None:
                return
            if self._find.own_queue(record, name) is None:
                instances = [i for i in self._records.instances_of(app) if i.owner == here]
                self._cancel(instances, name, by, deadline)

    def _cancel(
        self, instances: Iterable[Instance], queue: str, caller: Caller, deadline: float
    ) -> tuple[Instance, ...]:
        consuming = [each for each in instances if queue in each.queues]
        changed = [self._writes.without_queue(each, queue) for each in consuming]
        self._writes.commit(changed, deadline)
        self._record_cancels(consuming, queue, caller)
        return tuple(changed)

    def _record_cancels(self, before: Iterable[Instance], queue: str, caller: Caller) -> None:
        kind = "instance.consumer-cancelled"
        for each in before:
            note = event_note(self._find, each, queue)
            action = f"consumer of {queue!r} cancelled with its queue{note}"
            self._writes.record(kind, caller, action, app=each.app, instance=each.name, queue=queue)

    def _cancellable(self, app: str, name: str, *, force: bool) -> list[Instance]:
        """Return the instances that consume from a queue; raise ``Conflict`` without force."""
        queue = self._find.queue(app, name)
        consuming = [i for i in self._records.instances_of(queue.app) if name in i.queues]
        remedy = Remedy("force")
        if consuming and not force:
            warning = fallback_text(self._find, consuming, name)
            raise Conflict(
                f"These instances consume from the queue {name!r}: "
                f"{listed([i.name for i in consuming])}. Cancel their consumers first, or "
                f"{remedy} to cancel them all. {warning}".strip()
            ).suggesting(remedy)
        if not force and (groups := list(self._policies(app, name))):
            raise Conflict(
                f"The scaler adds workers for the queue {name!r}, by the policy of "
                f"{listed(groups)}. Delete that policy first, or {remedy} to delete it too."
            ).suggesting(remedy)
        return consuming


def _with_pause(app: App, name: str, is_paused: bool) -> tuple[QueueName, ...]:
    others = {each for each in app.paused_queues if each != name}
    return tuple(sorted(others | {QueueName(name)} if is_paused else others))
