"""Decides whether a branch needs its hosting half. A *lone watch* does not.

That half runs the workers of instances, and the cluster. A lone watch has neither.
"""

from __future__ import annotations

from cyme.base.runtime.timers import timer_s
from cyme.branch.base import Base
from cyme.branch.directory import ADOPTIONS_FILE, RESTORE_CHECK_FILE, WORKERS_DIR
from cyme.branch.registry import running
from cyme.branch.settings import Settings, shared_dir
from cyme.models.releases import needs_driver
from cyme.store.records import RecordStore

#: The period of the tasks that have little work in a lone watch, in seconds.
DORMANT_PERIOD_S = timer_s(5.0)


def settings_need_hosting(settings: Settings) -> bool:
    is_member = settings.join or settings.cluster_secret or settings.cluster_address
    is_bound = settings.bind != Settings().bind or settings.advertise
    # With TLS, a branch also shows the certificate of its cluster.
    return bool(not settings.watch or is_member or is_bound or settings.serves_tls)


def past_needs_hosting(base: Base) -> bool:
    """Return whether an earlier run has left workers, other branches or unfinished work."""
    known = base.memory.known
    files = (f"{WORKERS_DIR}/*", ADOPTIONS_FILE, RESTORE_CHECK_FILE)
    has_files = any(any(base.directory.glob(each)) for each in files)
    return bool(known.branches or known.drained or has_files) or records_need_hosting(base.records)


def records_need_hosting(records: RecordStore) -> bool:
    """Return whether there is an instance, shipped code, or a release that needs a driver."""
    for app in records.apps():
        release = records.release(app.name)
        if app.spec.bundle or (release is not None and needs_driver(app, release)):
            return True
    return bool(records.instances())


def has_neighbour(base: Base) -> bool:
    """Return whether another branch of the cluster runs on this machine.

    No other machine can reach a lone watch, and only this user can read the cluster's secret. So
    the registry lists every branch that could join it.
    """
    branches = running(shared_dir(base.settings))
    return any(it.cluster == base.settings.cluster and it.id != base.branch_id for it in branches)
