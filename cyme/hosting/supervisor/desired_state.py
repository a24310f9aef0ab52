"""Computes the desired state of an instance from the records."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from math import inf

from cyme.controller.application.known import SpecInUse
from cyme.controller.application.launch import launch_of
from cyme.controller.application.released import as_named, digest_with_code, wanted_spec
from cyme.controller.application.settings import soft_shutdown_s
from cyme.controller.application.sources import source_of
from cyme.controller.application.specs import (
    WorkerDefaults,
    consumed_queues,
    direct_queue_of,
    effective_spec,
    explicit_spec,
    pool_of,
    settings_in,
)
from cyme.errors import InvalidRequest
from cyme.hosting.supervisor.managed_instance import ManagedInstance
from cyme.hosting.supervisor.rules.state import DesiredState
from cyme.models.application import Application, FindApplication
from cyme.models.policies import value_of
from cyme.models.records import App, Broker, Instance, Policy, Queue, Record, Release, WorkerSpec
from cyme.models.releases import why_changed
from cyme.models.restart_order import RestartOrder, restart_strategy
from cyme.models.scaling import MARK, Mark
from cyme.models.workers import Launch
from cyme.store.records import RecordStore
from cyme.store.scaling import mark_of
from cyme.values import replace
from cyme.worker_protocol import local_channel


def follow_record(
    managed: ManagedInstance,
    record: Instance,
    records: RecordStore,
    find_application: FindApplication,
    defaults: WorkerDefaults,
    default_broker: Broker,
    spec_in_use: SpecInUse = explicit_spec,
) -> None:
    """Update an instance from its records, its release and its last good application."""
    app = records.released_app(record)
    current = spec_in_use(record, app)
    desired_spec = wanted_spec(records, record, app)
    source = source_of(desired_spec, defaults.python)
    as_it_runs = replace(record, spec=current)
    in_use = source_of(current, defaults.python)
    application = find_application(as_it_runs, None)
    fallback = None if in_use == source else in_use
    spec = effective_spec(as_it_runs, None, default_broker, find_application)
    queues = _unpaused_queues(record, app, records, application)
    direct = direct_queue_of(record)
    declared: dict[str, str] = {
        direct.name: "",
        **{each.name: _declaration(each) for each in queues},
    }
    allowed = managed.memory.allowed(declared)
    launch = None
    guess = None
    why_not = "" if spec.is_enabled else "it is not enabled"
    try:
        if source is None or application is not None:
            queues_allowed = [queue for queue in queues if queue.name in allowed]
            named = as_named(spec, desired_spec, explicit_spec(record, app))
            release = records.release(record.app)
            launch = _launch(record, spec, named, queues_allowed, release, defaults, application)
        if spec.preload and fallback is None:
            guess = launch or _guess(record, replace(spec, broker=current.broker), defaults)
    except InvalidRequest as exc:
        # A newer Cyme knows more options than an older one that reads its records.
        why_not = exc.detail
    if record.deleted:
        why_not = "it was deleted"
    pool = pool_of(spec)
    strategy = restart_strategy(current, application)
    limits = spec.min_concurrency or 1, spec.max_concurrency or 1
    broker = spec.broker or default_broker
    managed.queues = {
        queue.name: queue if application is None else application.declared(queue)
        for queue in (direct, *queues)
    }
    digest_before = managed.desired.digest
    managed.unscaled = DesiredState(
        runs=not why_not,
        removed=record.deleted,
        is_enabled=spec.is_enabled is not False,
        why_not=why_not,
        digest=launch.digest if launch is not None else "",
        why_changed=why_changed(records.release(record.app), record.name),
        source=source if launch is None or fallback is not None else None,
        queues=declared,
        order=_ranked(managed.queues) if broker.ranks_queues else (),
        limits=limits if pool.can_autoscale else None,
        answers_when_busy=pool.answers_when_busy,
        runs_greenlets=pool.runs_greenlets,
        restarts_asked=managed.desired.restarts_asked,
        stop_timeout_s=spec.stop_timeout,
        soft_shutdown_s=soft_shutdown_s(spec, application),
        max_memory_bytes=spec.max_memory,
        may_overlap=strategy.order is RestartOrder.START_FIRST,
        is_exclusive=strategy.is_exclusive,
    )
    # The scaler's changes stay out of the launch, so that they never restart a worker.
    managed.desired = _scaled(managed.unscaled, mark_of(records, record), direct)
    is_changed = managed.desired.digest != digest_before  # a release may have mended the code
    if is_changed or (source, fallback) != (managed.source, managed.fallback):
        managed.learn_at = 0.0
        managed.loaded_at = -inf
        managed.load_error = ""
    managed.fallback = fallback
    managed.guess = guess
    managed.record = record
    managed.broker = broker
    managed.source = source
    managed.application = application
    managed.launch = launch


def _unpaused_queues(
    record: Instance, app: App | None, records: RecordStore, application: Application | None
) -> list[Queue]:
    paused = app.paused_queues if app is not None else ()
    consumed = consumed_queues(record, records.queues_consumed(record), application)
    return [queue for queue in consumed if queue.name not in paused]


def _ranked(queues: Mapping[str, Queue]) -> tuple[str, ...]:
    # Broadcasts arrive by a subscription, which has no rank.
    return tuple(name for name, queue in queues.items() if queue.exchange_type != "fanout")


def _launch(
    record: Instance,
    spec: WorkerSpec,
    named: WorkerSpec,
    queues: Sequence[Queue],
    release: Release | None,
    defaults: WorkerDefaults,
    application: Application | None,
) -> Launch:
    """Return the launch of ``spec``. Its digest covers ``named`` and the code of the release."""
    launch = launch_of(record, spec, queues, defaults, application)
    digest = launch.digest
    if named != spec:
        digest = launch_of(record, named, queues, defaults, application).digest
    digest = digest_with_code(digest, release, record.name)
    return replace(launch, digest=digest, preload=bool(spec.preload))


def _guess(record: Instance, spec: WorkerSpec, defaults: WorkerDefaults) -> Launch:
    """Return a launch without the defaults and the broker that the application may decide on."""
    launch = launch_of(record, spec, (), defaults)
    env = {name: value for name, value in launch.env.items() if name != local_channel.VARIABLE}
    return replace(launch, config=tuple(settings_in(spec.extra_config or "")), env=env)


def _scaled(desired: DesiredState, mark: Mark, direct: Queue) -> DesiredState:
    limits = desired.limits
    return replace(
        desired,
        queues={direct.name: ""} if mark.is_retiring else desired.queues,
        limits=limits and (limits[0], max(limits[1], mark.concurrency or 1)),
    )


def _declaration(queue: Queue) -> str:
    """Return a text that changes whenever the declaration of a queue does."""
    return repr((queue.exchange, queue.exchange_type, queue.routing_key, queue.options))


def concerned(changed: Iterable[Record], records: RecordStore) -> set[str]:
    """Return the names of the instances whose desired state a change of records may change."""
    names: set[str] = set()
    for record in changed:
        if isinstance(record, Instance):
            names.add(record.name)
        elif isinstance(record, App):
            names.update(each.name for each in records.instances_of(record.name))
        elif isinstance(record, Release):
            names.update(each.name for each in records.instances_of(record.app))
        elif isinstance(record, Policy) and record.kind == MARK:
            # The tombstone of a mark does not name its instance.
            mark = None if record.deleted else value_of(record, Mark)
            names.update(
                [mark.instance] if mark else (i.name for i in records.instances_of(record.app))
            )
        elif isinstance(record, Queue):
            instances = records.instances_of(record.app)
            names.update(each.name for each in instances if record.name in each.queues)
    return names
