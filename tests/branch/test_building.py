"""The checks before a branch opens anything, and the parts that its settings leave out."""

from types import SimpleNamespace

import pytest

from cyme.api.service.service import Service
from cyme.branch import base, default_broker, loops, service_parts, watched, wiring
from cyme.branch.access import AnyLimitReader
from cyme.branch.directory import BranchDirectory
from cyme.branch.settings import Loaded, Settings
from cyme.branch.shutdown_stack import ShutdownStack
from cyme.controller.application.loader import ApplicationLoader
from cyme.errors import BrokerRefused, DuplicateBranch, SettingsError
from cyme.models.application import Application
from cyme.models.limits import TaskLimit
from cyme.models.records import Broker
from cyme.values import replace
from tests.branch.parts import announce, base_in
from tests.branch.running import NO_BROKER
from tests.doubles import double

WATCH = Settings(watch=True, watch_app="shop")


@pytest.fixture
def lifetimes():
    lifetimes = ShutdownStack(bool)
    yield lifetimes
    lifetimes.stop()


@pytest.mark.parametrize(
    ("settings", "reason"),
    [
        ({"trusted_proxies": ("127.0.0.1",)}, "give the proxy's users a role"),
        ({"broker": "sqs://127.0.0.1:1"}, "cannot be watched"),
    ],
)
def test_wrong_settings_are_refused_before_the_directory_opens(
    lifetimes, monkeypatch, settings, reason
):
    monkeypatch.setattr(wiring, "open_base", lambda *_: pytest.fail("the directory was opened"))
    loaded = Loaded(Settings(watch=True, **settings), {"trusted-proxy": "--trusted-proxy"})
    with pytest.raises(SettingsError, match=reason):
        wiring.start_branch(loaded, None, None, lifetimes, pytest.fail, None, None, None)


@pytest.mark.parametrize(
    ("url", "reason"),
    [(None, "'shop' names no broker"), ("sqs://127.0.0.1:1", "cannot be watched")],
)
def test_an_application_needs_a_broker_that_can_be_watched(lifetimes, url, reason):
    loader = double(ApplicationLoader, load=lambda _source: Application(broker_url=url))
    with pytest.raises(SettingsError, match=reason):
        watched.broker_of_application(WATCH, loader, None, None, lifetimes)


def test_options_that_no_app_could_have_are_refused():
    with pytest.raises(SettingsError, match="cannot be watched with these options"):
        watched.watched_parameters(replace(WATCH, watch_app="not a module"))


def test_a_watch_that_sends_nothing_keeps_no_application(state, lifetimes):
    assert watched.keep_application(WATCH, lifetimes) is None


def test_the_broker_of_an_application_is_not_tried_without_its_options(tmp_path):
    parts = base_in(tmp_path, watch=True, watch_app="shop")
    assert wiring._check_broker(parts, None) == ""
    parts.lifetimes.step.assert_not_called()


@pytest.mark.parametrize(("is_up", "text"), [(True, ""), (False, "away - the branch keeps trying")])
def test_only_a_silent_broker_gets_a_warning(tmp_path, is_up, text):
    parts = base_in(tmp_path)
    watch = SimpleNamespace(view=SimpleNamespace(up=is_up, reason="away"))
    brokers = SimpleNamespace(keep=lambda _broker: watch)
    assert default_broker.why_silent(brokers, parts.default.broker, parts.clock) == text


def test_the_id_of_a_running_branch_is_free_only_with_another_secret(tmp_path):
    settings, files = base_in(tmp_path).settings, double(BranchDirectory)
    announce(tmp_path / "state", tmp_path, "b1")
    base._insist_on_own_id(replace(settings, cluster_secret=tmp_path / "secret"), files, "b1")
    with pytest.raises(DuplicateBranch, match="Another branch 'b1' runs on this machine"):
        base._insist_on_own_id(settings, files, "b1")


def test_without_a_collector_no_traces_are_made(tmp_path):
    service, after_workers = double(Service), double(ShutdownStack)
    loops._start_tracing(base_in(tmp_path), service, after_workers)
    after_workers.run.assert_not_called()


@pytest.mark.parametrize(("days", "lack"), [(0, ""), (7, "SQLite lacks JSON")])
def test_the_history_is_off_if_it_is_unwanted_or_impossible(tmp_path, monkeypatch, days, lack):
    monkeypatch.setattr(service_parts.sqlite_library, "lack", lambda **_: lack)
    assert service_parts._task_history(base_in(tmp_path, task_history_days=days)) is None


def test_a_limit_is_checked_by_the_adapter_of_its_broker():
    def check(broker, app, limit, *, timeout_s):
        raise BrokerRefused(f"{broker.url} refuses {limit.task} of {app}")

    reader = AnyLimitReader(lambda _: SimpleNamespace(limit_reader=SimpleNamespace(check=check)))
    with pytest.raises(BrokerRefused, match=f"{NO_BROKER} refuses pay of shop"):
        reader.check(Broker(NO_BROKER), "shop", TaskLimit(task="pay", at_once=1), timeout_s=1.0)
