"""Use cases that list the releases of an app, whoever rolls them out."""

from __future__ import annotations

from cyme.controller.application.released import revision_of
from cyme.controller.use_cases import Context, UseCases
from cyme.models import releases
from cyme.models.records import Release, Revision
from cyme.models.releases import History
from cyme.watching.releases.rules import keeping
from cyme.watching.releases.writer import ReleaseWriter


class ReleaseLists(UseCases):
    def __init__(self, context: Context, release_writer: ReleaseWriter) -> None:
        super().__init__(context)
        self._release_writer = release_writer

    def all(self, app: str) -> list[Release]:
        return self._release_writer.all(app)

    def get(self, app: str, number: str) -> Release:
        return self._release_writer.get(app, number)

    def history(self, app: str) -> History:
        record = self._find.app(app)
        latest_first = self.all(app)
        kept = keeping.kept(record, latest_first, self._records.instances_of(app))
        return History(latest_first, releases.current(record, self._records.release(app)), kept)

    def out_of_reach(self, release: Release) -> set[str]:
        """Return the instances that a release has not reached, because their branches are away."""
        instances = self._records.instances_of(release.app)
        away = {str(each.name) for each in instances if self._peers.is_absent(each.owner)}
        if release.state in releases.OPEN:
            return away
        return away.intersection(release.behind or ())

    def revision(self, app: str) -> Revision | None:
        """Return the revision that an app runs with; None before its first release."""
        return revision_of(self._records, None, self._records.app(app))
