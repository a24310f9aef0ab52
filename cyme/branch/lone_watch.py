"""Decides for how long the parts for instances and for other branches can sleep.

A watch usually has neither. With its first instance or its first contact with another branch, all
those parts wake up, and it works like any other branch until it stops.
"""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

from cyme.branch.directory import WORKERS_DIR
from cyme.greenlets.dormancy import Dormancy
from cyme.models.records import Instance, Record
from cyme.runtime.timers import timer_s
from cyme.settings import Settings
from cyme.store.records import RecordStore

#: The period of the tasks that have little work during the dormancy, in seconds.
DORMANT_PERIOD_S = timer_s(5.0)


def dormancy_of(settings: Settings, directory: Path, records: RecordStore) -> Dormancy:
    """Return the dormancy, which may have ended already. The driver ends it for other branches."""
    dormancy = Dormancy()

    def end_for_instances(applied: Iterable[Record], _here: bool = True) -> None:
        if dormancy.lasts and any(isinstance(each, Instance) for each in applied):
            dormancy.end()

    # A branch with TLS looks for other branches at their APIs.
    if not settings.watch or settings.serves_tls or any(directory.glob(f"{WORKERS_DIR}/*")):
        dormancy.end()
    end_for_instances(records.records())
    records.listen(end_for_instances)
    return dormancy
