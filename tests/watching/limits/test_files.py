"""The file from which workers read their limits follows the records."""

import pytest

from cyme.brokers.surveys import LimitReader
from cyme.models.records import ReleaseState
from cyme.values import replace
from cyme.watching.limits import loop
from cyme.worker_protocol.limits.awaited import TASK
from cyme.worker_protocol.limits.definitions import LimitsFile
from tests.controller.house import House
from tests.doubles import double, recorder, stub
from tests.rules.releases.samples import deploy
from tests.waiting import eventually


@pytest.fixture
def house(tmp_path):
    house = House(limit_reader=double(LimitReader))
    house.declare(app="blog")
    house.declare(app="shop")
    house.admin.limits.put("shop", "pay", {"at_once": 1})
    (tmp_path / "gone.json").write_text("of a deleted app")
    files = loop.LimitFiles(tmp_path, house.records)
    files.start()
    yield house
    files.stop(5.0)
    house.stop()


def limits_in(directory):
    return [each.at_once for each in LimitsFile(directory / "shop.json").read().values()]


def test_the_files_are_current_before_any_worker_starts(house, tmp_path):
    assert sorted(each.name for each in tmp_path.iterdir()) == ["gone.json", "shop.json"]
    assert (limits_in(tmp_path), (tmp_path / "gone.json").read_text()) == ([1], "[]")


def test_a_removed_limit_stays_without_numbers_until_its_app_goes(house, tmp_path):
    house.admin.limits.delete("shop", "pay")
    eventually(lambda: limits_in(tmp_path) == [None])
    house.admin.apps.delete("shop")
    eventually(lambda: limits_in(tmp_path) == [])


def test_the_file_names_the_changed_tasks_of_a_release_until_it_ends(house, tmp_path):
    def awaited():
        limit = LimitsFile(tmp_path / "blog.json").read().get(TASK)
        return limit and limit.paused_for

    blog = house.records.app("blog")
    release = deploy(app=blog, state=ReleaseState.FIRST, added_tasks=("receipt",))
    house.records.merge([release], 5.0)
    eventually(lambda: awaited() == ("task=receipt",))
    house.records.merge([replace(release, state=ReleaseState.DONE, version=2)], 5.0)
    eventually(lambda: awaited() == ())


def test_a_failed_write_is_repeated(house, tmp_path, monkeypatch):
    monkeypatch.setattr(loop, "RETRY_S", 0.01)
    with monkeypatch.context() as patch:
        patch.setattr(
            loop,
            "replace_shared_file",
            full_disk := recorder(loop.replace_shared_file, side_effect=OSError),
        )
        house.admin.limits.put("shop", "pay", {"at_once": 2})
        eventually(lambda: full_disk.called)
    eventually(lambda: limits_in(tmp_path) == [2])


def test_nothing_is_repeated_or_woken_without_a_change_of_a_limit(house, tmp_path):
    files = loop.LimitFiles(tmp_path / "new", house.records)
    stub(files, "wake")
    files.start()
    files.stop(5.0)
    house.declare(app="tours")
    assert (files.wake.called, files._period_s()) == (False, None)
    assert limits_in(tmp_path / "new") == [1]
