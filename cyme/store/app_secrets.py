"""The secrets that are masked in the output of an app, including those that were replaced.

An error or a log line outlasts the variable that it shows. The kept releases have the earlier
values of an app on every branch. Those of an instance are known until this branch restarts.
"""

from __future__ import annotations

from cyme.models.latest import Latest
from cyme.models.records import App, Instance, Record, Release
from cyme.store.index import RecordIndex

APPS_MAX = 1000
#: This many secrets of replaced records are remembered for an app.
REPLACED_MAX = 200


class AppSecrets:
    def __init__(self, records: RecordIndex) -> None:
        self._records = records
        self._replaced: Latest[str, Latest[str, None]] = Latest(APPS_MAX)
        self._cache: Latest[str, frozenset[str]] = Latest(APPS_MAX)  # each failed task needs them

    def of(self, app: str) -> frozenset[str]:
        if app not in self._cache:
            records = self._records.app(app), *self._records.instances_of(app)
            specs = [each.spec for each in records if each is not None]
            for release in self._records.releases_of(app):
                specs += [release.before.spec, release.after.spec]
            replaced = frozenset(self._replaced.get(app, ()))
            self._cache[app] = replaced.union(*(each.secrets for each in specs))
        return self._cache[app]

    def note(self, record: Record) -> None:
        """Call this before a record replaces its earlier version."""
        if not isinstance(record, App | Instance | Release):
            return
        app = record.name if isinstance(record, App) else record.app
        self._cache.pop(app, None)
        if isinstance(earlier := self._records.same(record), App | Instance):
            for secret in earlier.spec.secrets:
                self._replaced.setdefault(app, Latest(REPLACED_MAX))[secret] = None
