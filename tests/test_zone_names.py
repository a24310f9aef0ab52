"""Time zone objects get the names that every machine knows."""

import shutil
from datetime import UTC, timedelta, timezone
from pathlib import Path
from zoneinfo import ZoneInfo

import pytest
from celery.utils.time import LocalTimezone
from dateutil import tz

from cyme.inside.programs.zone_names import name_of_zone

VIENNA = Path("/usr/share/zoneinfo/Europe/Vienna")


@pytest.mark.parametrize(
    ("zone", "name"),
    [
        (UTC, "UTC"),
        (ZoneInfo("America/Argentina/Buenos_Aires"), "America/Argentina/Buenos_Aires"),
        (ZoneInfo("EST5EDT"), "EST5EDT"),
        (tz.gettz("Asia/Tokyo"), "Asia/Tokyo"),
        (timezone(timedelta(hours=2)), "Etc/GMT-2"),
        (timezone(timedelta(hours=2, minutes=7)), "UTC+02:07"),
    ],
)
def test_a_zone_has_its_name(zone, name):
    assert name_of_zone(zone) == name


@pytest.mark.skipif(not VIENNA.exists(), reason="this machine has no files of time zones")
def test_the_local_zone_of_celery_is_named_as_the_c_library_finds_it(monkeypatch, tmp_path):
    (tmp_path / "link").symlink_to(VIENNA)
    shutil.copyfile(VIENNA, tmp_path / "copy")
    for named in ("Europe/Vienna", ":Europe/Vienna", f":{tmp_path}/link", f"{tmp_path}/copy"):
        monkeypatch.setenv("TZ", named)
        assert name_of_zone(LocalTimezone()) == "Europe/Vienna"


def test_a_zone_without_a_name_whose_offset_changes_is_not_taken_for_a_fixed_one():
    zone = tz.tzstr("CET-1CEST")
    assert name_of_zone(zone) == str(zone)
