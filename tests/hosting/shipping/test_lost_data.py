"""A new bundle must not leave a database or uploads behind."""

import pytest

from cyme.hosting.shipping.directories import BundleDirectories
from cyme.hosting.shipping.lost_data import LostData
from cyme.interpreter.programs import Interpreter
from cyme.models.application import Application
from cyme.models.records import WorkerSpec
from tests.cli.dev.projects import write
from tests.doubles import double

OLD, NEW = "1" * 16, "2" * 16
DATABASE = "DATABASES['default']"


def django(directory):
    paths = {DATABASE: f"{directory}/db.sqlite3", "MEDIA_ROOT": f"{directory}/media"}
    return Application(data_paths=tuple(paths.items()))


@pytest.fixture
def bundles(tmp_path):
    """No bundle has an inventory, so each of its files counts as written."""
    return tmp_path / "bundles"


@pytest.fixture
def objection(tmp_path, bundles):
    lost_data = LostData(BundleDirectories(tmp_path, double(Interpreter)))

    def ask(application=None, *, running=OLD, earlier=None):
        specs = WorkerSpec(bundle=running), WorkerSpec(bundle=NEW)
        return lost_data.objection(
            "shop", *specs, earlier or Application(), application or django(bundles / NEW)
        )

    return ask


@pytest.mark.parametrize(
    ("file", "setting"),
    [
        (f"{OLD}/db.sqlite3", DATABASE),
        (f"{OLD}/media/2027/receipt.pdf", "MEDIA_ROOT"),
        (f"{NEW}/db.sqlite3", DATABASE),  # a migration has created it
    ],
)
def test_data_in_a_bundle_is_an_objection_until_the_settings_lead_elsewhere(
    objection, bundles, file, setting
):
    write(bundles, {file: "data"})
    assert objection().startswith(f"{setting} is inside the shipped directory")
    assert f"would lose {bundles / file}. " in objection()
    assert not objection(django("/srv/shop-data"))
    assert not objection(running=NEW)


def test_a_log_and_an_empty_database_are_no_data(objection, bundles):
    write(bundles / OLD, {"db.sqlite3": "", "debug.log": "text", "media.txt": "text"})
    assert not objection()
    assert not objection(Application())


def test_without_django_a_written_sqlite_file_is_an_objection(objection, bundles):
    write(bundles / OLD, {"instance/app.db": "data"})
    assert f"lacks the database {bundles / OLD}/instance/app.db. " in objection(Application())


def test_the_first_bundle_must_have_what_the_earlier_directory_has(objection, bundles, tmp_path):
    earlier = django(tmp_path / "srv")
    for directory in tmp_path / "srv", bundles / NEW:
        write(directory, {"media/logo.png": ""})
    assert not objection(running=None, earlier=earlier)
    write(tmp_path / "srv", {"media/receipt.pdf": "data"})
    assert objection(running=None, earlier=earlier).startswith("MEDIA_ROOT")
    write(tmp_path / "srv", {"db.sqlite3": "data"})
    assert f"would lose {tmp_path}/srv/db.sqlite3. " in objection(running=None, earlier=earlier)
