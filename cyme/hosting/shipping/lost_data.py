"""Finds the data that the workers would lose in the directory of a new bundle.

Django's settings say where its databases and its uploads are. Of any other application, Cyme knows
only the SQLite files that were written into the running bundle.
"""

from __future__ import annotations

from pathlib import Path, PurePosixPath

from cyme.base.formats.data_files import CURE, has_data
from cyme.base.greenlets.threads import in_thread
from cyme.hosting.shipping.directories import BundleDirectories
from cyme.models import bundles
from cyme.models.application import Application
from cyme.models.records import WorkerSpec

_SQLITE = (".sqlite", ".sqlite3", ".db")


class LostData:
    def __init__(self, directories: BundleDirectories) -> None:
        self._directories = directories

    def objection(
        self,
        app: str,
        before: WorkerSpec,
        after: WorkerSpec,
        earlier: Application,
        application: Application,
    ) -> str:
        """Return why a change of the bundle would lose data; empty if nothing shows that."""
        if after.bundle in (None, before.bundle):
            return ""
        running = self._written(app, before)
        if application.data_paths is None:
            lost = next((each for each in running if each.name.endswith(_SQLITE)), None)
            return f"the new directory lacks the database {lost}. {CURE}" if lost else ""
        written = [*running, *self._written(app, after)]  # the command before a release may migrate
        earlier_paths = {} if before.bundle else dict(earlier.data_paths or ())
        for setting, path in application.data_paths:
            if not (place := application.shipped_data.get(setting)):
                continue
            lost = next((it for it in written if _is_at(it, place)), None)
            if setting in earlier_paths and _has_more(Path(earlier_paths[setting]), Path(path)):
                lost = Path(earlier_paths[setting])
            if lost:
                return (
                    f"{setting} is inside the shipped directory, so the workers would lose "
                    f"{lost}. {CURE}"
                )
        return ""

    def _written(self, app: str, spec: WorkerSpec) -> list[Path]:
        """Return the files with content that were written into a bundle after its build."""
        if spec.bundle is None:
            return []
        directories = self._directories.of(app, spec)
        paths = [directories.root / spec.bundle / it for it in directories.written_in(spec.bundle)]
        return in_thread(lambda: [each for each in paths if has_data(each)])


def _is_at(file: Path, place: str) -> bool:
    return PurePosixPath(bundles.path_in_bundle(str(file))).is_relative_to(place)


def _has_more(earlier: Path, new: Path) -> bool:
    def is_shipped(file: Path) -> bool:
        return (new / file.relative_to(earlier)).exists()

    return in_thread(lambda: has_data(earlier, is_shipped))
