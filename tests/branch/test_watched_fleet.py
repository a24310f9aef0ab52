"""The fleet file of ``--apply`` beside the options of ``--watch``."""

import pytest

from cyme.branch.fleet_file import FleetFile
from cyme.errors import SettingsError
from cyme.settings import Settings


def declared(directory, text, **options):
    (path := directory / "fleet.toml").write_text(f"[apps.shop]\n{text}")
    settings = Settings(watch=True, watch_name="shop", **options)
    return FleetFile.read(path, {}).with_watched(settings).wanted.apps["shop"].parameters


def test_the_file_does_not_reset_the_application(tmp_path):
    found = declared(tmp_path, "follows_beat = true\nshow_arguments = true", watch_app="shop.app")
    assert (found["celery_app"], found["show_arguments"]) == ("shop.app", True)


@pytest.mark.parametrize(
    ("text", "fault"),
    [("follows_beat = true", "cyme watch -A"), ("[apps.shop.instances.w1]", "cannot run")],
)
def test_what_a_watch_cannot_do_is_refused_at_once(tmp_path, text, fault):
    with pytest.raises(SettingsError, match=fault):
        declared(tmp_path, text)
