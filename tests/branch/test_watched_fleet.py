"""The fleet file of ``--apply`` beside the options of ``--watch``."""

import pytest

from cyme.branch.fleet_file import FleetFile
from cyme.branch.shutdown_stack import ShutdownStack
from cyme.errors import SettingsError
from cyme.settings import Settings
from tests.api.branch import FakeBranch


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


def test_a_single_run_in_the_past_does_not_stop_the_start(tmp_path, request, caplog):
    branch = FakeBranch()
    request.addfinalizer(branch.stop)

    def apply(at):
        (path := tmp_path / "fleet.toml").write_text(f"""
            [apps.shop.queues.sales]
            [apps.shop.schedules]
            "sale.end" = {{ task = "shop.end", queue = "sales", at = "{at}" }}
            report = {{ task = "shop.report", queue = "sales", every = "1h" }}
        """)
        FleetFile.read(path, {}).apply(branch.service, ShutdownStack(lambda: False))
        return {each.name: each.is_enabled for each in branch.records.schedules_of("shop")}

    with pytest.raises(SettingsError, match="is not a time"):
        apply("soon")
    for _ in ("an empty disk", "a restart"):
        assert apply("1971-01-01 12:00") == {"sale.end": False, "report": True}
    assert '"sale.end"] is paused' in caplog.text
    assert apply("2999-01-01 12:00") == {"sale.end": True, "report": True}
