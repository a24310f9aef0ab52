"""The fleet file of ``--apply`` at the starts of a watch, and what an operator changes between."""

import pytest

from cyme.branch import fleet_start
from cyme.branch.directory import LAST_FLEET_FILE
from cyme.branch.fleet_file import FleetFile
from cyme.branch.fleet_start import FleetStart
from cyme.branch.settings import Settings
from cyme.branch.shutdown_stack import ShutdownStack
from cyme.branch.watched import watched_parameters
from cyme.errors import BrokerRefused, BrokerUnavailable, SettingsError, StartupError
from cyme.values import replace
from tests.api.branch import ADMIN, FakeBranch
from tests.api.routing import quick_app
from tests.controller.house import OPERATOR, service_of
from tests.doubles import recorder
from tests.waiting import eventually
from tests.watching.limits.test_limits import Reader
from tests.watching.test_mirroring import Store, settle

CALL = {"caller": OPERATOR, "timeout_s": 5.0}
URL = "redis://127.0.0.1:1/0"
QUEUE = "[apps.shop.queues.sales]\n"


def schedule(name, more='every = "1h"', app="shop"):
    return f'[apps.{app}.schedules.{name}]\ntask = "{app}.{name}"\nqueue = "sales"\n{more}\n'


def limit(task, at_once=2, app="shop"):
    return f"[apps.{app}.limits.{task}]\nat_once = {at_once}\n"


class Volume(FakeBranch):
    """The records and the directory of a watch, which outlive each start."""

    def __init__(self, directory, store, app):
        super().__init__()
        directory.mkdir()
        self.directory, self._store, self._app = directory, store, app
        self.lifetimes = ShutdownStack(lambda: False)

    def start(self, text, environ=None, **options):
        self.lifetimes.stop()
        path = self.directory / "fleet.toml"
        path.unlink(missing_ok=True)
        if text is not None:
            path.write_text(text)
        of_watch = {"watch": True, "watch_name": self._app, "broker": URL} if self._app else {}
        settings = Settings(instance_dir=self.directory, **of_watch, **options)
        start = FleetStart(path, settings, environ or {})
        parts = replace(self.service.parts, open_rules=self._store.open, limit_reader=Reader())
        if self._app:
            parameters = watched_parameters(settings)
            parts = replace(parts, watched_app=self._app, watched_parameters=parameters)
        self.stop_service()
        self.service = service_of(parts)
        self.__dict__.pop("app", None)
        self.__dict__.pop("client", None)
        start.apply(self.service, self.lifetimes)
        return self

    def stop_service(self):
        self.service.telemetry.stop(1.0)
        self.service.stop(1.0)

    def schedules(self, app="shop"):
        return {each.name: each.is_enabled for each in self.records.schedules_of(app)}

    def limits(self, app="shop"):
        return {each.task: each.at_once for each in self.service.limits.all(app)}

    def enable(self, name, is_enabled):
        self.service.schedules.switch("shop", name, is_enabled=is_enabled, **CALL)

    def share_pauses(self):
        self.service.schedule_pauses.step(lambda _app: True)

    def notes(self, query=""):
        return self.client.get(f"/cluster/why{query}", headers=ADMIN).json["fleet_file"]

    def causes(self, query=""):
        return {each["name"]: each["cause"] for each in self.notes(query)}


@pytest.fixture
def store():
    return Store()


@pytest.fixture
def new_volume(tmp_path, store, monkeypatch):
    monkeypatch.setattr(fleet_start, "create_app", quick_app)
    monkeypatch.setattr(fleet_start, "LATER_PAUSE_S_MIN", 0.01)
    volumes = []

    def new(app="shop"):
        volumes.append(Volume(tmp_path / str(len(volumes)), store, app))
        return volumes[-1]

    yield new
    for each in volumes:
        each.lifetimes.stop()
        each.stop()


@pytest.fixture
def watch(new_volume):
    return new_volume()


# --- the options of a watch ----------------------------------------------------------------------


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


@pytest.mark.parametrize(
    ("own", "options"),
    [
        ("", {"watch_key_prefix": "team:", "watch_event_exchange": "heard"}),
        ('[apps.shop]\nextra_config = "event_exchange=heard"\n', {}),
    ],
)
def test_another_service_reaches_the_broker_as_the_watch_does(watch, own, options):
    billing = "[apps.billing.queues.sales]\n" + schedule("bill", app="billing")
    text = own + QUEUE + billing + '[apps.other]\nbroker = "redis://127.0.0.1:2/0"\n'
    find = watch.start(text, **options).service.find
    first = find.app("billing")
    assert find.broker_of(first) == find.broker_of(find.app("shop"))
    assert find.broker_of(first).options.event_exchange == "heard"
    assert find.app("other").spec.extra_config is None
    assert watch.start(text, **options).records.app("billing") == first


def test_a_schedule_of_another_service_does_not_create_its_queue(watch, monkeypatch):
    queues = []
    prepare = watch.tasks.prepare

    def noting(request, *, queue, **more):
        queues.append(queue)
        return prepare(request, queue=queue, **more)

    monkeypatch.setattr(watch.tasks, "prepare", noting)
    watch.start(QUEUE + "[apps.billing.queues.sales]\n" + schedule("bill", app="billing"))
    assert [each.options for each in queues] == ['{"exclusive": true}']


def test_a_single_run_in_the_past_does_not_stop_the_start(watch, caplog):
    def apply(at):
        sale = schedule('"sale.end"', f'at = "{at}"').replace('"shop."sale.end""', '"shop.end"')
        return watch.start(QUEUE + sale + schedule("report")).schedules()

    with pytest.raises(SettingsError, match="is not a time"):
        apply("soon")
    for _ in ("an empty disk", "a restart"):
        assert apply("1971-01-01 12:00") == {"sale.end": False, "report": True}
    assert '"sale.end"] is paused' in caplog.text
    assert watch.notes() == []
    assert apply("2999-01-01 12:00") == {"sale.end": True, "report": True}


# --- changes by hand -----------------------------------------------------------------------------


def test_a_pause_lasts_until_its_entry_changes(watch):
    off = schedule("off", 'every = "1h"\nis_enabled = false')
    watch.start(QUEUE + schedule("charge") + off)
    watch.enable("charge", False)
    watch.enable("off", True)
    watch.service.schedules.put("shop", "charge", {"every_s": 5.0}, **CALL)
    watch.start(QUEUE + schedule("charge") + off + schedule("new"))
    assert watch.schedules() == {"charge": False, "off": True, "new": True}
    assert watch.records.schedule("shop", "charge").every_s == 3600
    assert [each["text"] for each in watch.notes()] == [
        "The schedule 'charge' of shop was paused by hand; fleet.toml does not pause it.",
        "The schedule 'off' of shop was resumed by hand; fleet.toml pauses it.",
    ]
    watch.start(QUEUE + schedule("charge", 'every = "2h"') + off.replace("1h", "2h"))
    assert watch.schedules() == {"charge": True, "off": False, "new": True}
    assert watch.causes() == {"new": "no-longer-declared"}


def test_the_pauses_of_scaling_and_of_a_queue_last_too(new_volume):
    branch = new_volume(app=None)
    text = QUEUE + "[apps.shop.scaling]\nmax = 3\n"
    branch.start(text)
    branch.service.scaling.pause("shop", **CALL)
    branch.service.queues.pause("shop", "sales", **CALL)
    notes = branch.start(text).notes()
    assert {each["kind"] for each in notes} == {"queue", "scaling"}
    assert branch.service.scaling.pause_of("shop") is not None
    assert branch.start(text.replace("3", "4")).service.scaling.pause_of("shop") is None


@pytest.mark.parametrize("has_volume", [True, False])
def test_a_limit_by_hand_lasts_until_its_entry_changes(watch, new_volume, store, has_volume):
    def restart(before, text):
        settle(store, before)
        after = before if has_volume else new_volume()
        after.clock.advance(1000 + before.clock.wall() - after.clock.wall())
        return after.start(text)

    watch.start(limit("pay") + limit("mail"))
    watch.service.limits.put("shop", "pay", {"at_once": 1}, **CALL)
    watch.service.limits.delete("shop", "mail", **CALL)
    watch = restart(watch, limit("pay") + limit("mail"))
    assert watch.limits() == {"pay": 1}
    assert [each["text"] for each in watch.notes()] == [
        "The limit 'pay' of shop was set to 1 at once by hand; fleet.toml has 2 at once.",
        "The limit 'mail' of shop was deleted by hand; fleet.toml has 2 at once.",
    ]
    watch = restart(watch, limit("pay", 3) + limit("mail", 3))
    assert (watch.limits(), watch.notes()) == ({"pay": 3, "mail": 3}, [])
    assert restart(watch, limit("pay", 3)).causes() == {"mail": "no-longer-declared"}


# --- entries that the file lacks -----------------------------------------------------------------


def test_only_pruning_deletes_and_only_what_the_file_has_declared(watch, caplog):
    watch.start(QUEUE + schedule("old") + schedule("reused") + limit("pay"))
    by_hand = {"task": "shop.own", "queue": "sales", "every_s": 60.0}
    watch.service.schedules.delete("shop", "reused", **CALL)
    watch.clock.advance(1)
    for name in ("own", "reused"):
        watch.service.schedules.put("shop", name, by_hand, **CALL)
    watch.service.limits.put("shop", "own", {"at_once": 1}, **CALL)
    for _ in range(2):
        assert watch.start(QUEUE).causes() == dict.fromkeys(("old", "pay"), "no-longer-declared")
    assert "'old' of shop still exists" in caplog.text
    assert (len(watch.schedules()), len(watch.limits())) == (3, 2)
    watch.start(QUEUE, prune=True)
    assert (set(watch.schedules()), watch.limits()) == ({"own", "reused"}, {"own": 1})
    assert watch.notes() == []


def test_a_schedule_is_pruned_before_the_broker_returns(watch, store):
    watch.start(QUEUE + schedule("old") + schedule("kept"))
    store.error = BrokerUnavailable("It is away.")
    assert set(watch.start(QUEUE + schedule("kept")).schedules()) == {"old", "kept"}
    assert set(watch.start(QUEUE + schedule("kept"), prune=True).schedules()) == {"kept"}
    assert watch.causes() == {"": "not-applied"}


def test_a_watch_does_not_prune_the_limits_of_another_file(watch, new_volume, store):
    settle(store, watch.start(limit("pay")))
    other = new_volume("billing").start("[apps.billing]\n[apps.shop]\n", prune=True)
    assert (other.limits("shop"), other.notes()) == ({"pay": 2}, [])


def test_the_status_of_an_app_has_only_its_own_entries(watch):
    watch.start(limit("pay") + limit("bill", app="billing")).start(QUEUE)
    assert list(watch.causes("?app=billing")) == ["bill"]


# --- a watch is hard to stop ---------------------------------------------------------------------


def test_a_watch_without_its_broker_starts_and_applies_the_file_later(watch, new_volume, store):
    text = QUEUE + limit("pay") + schedule("report")
    watch.start(text).service.limits.put("shop", "pay", {"at_once": 1}, **CALL)
    settle(store, watch)
    store.error = BrokerUnavailable("It is away.")
    with pytest.raises(SettingsError, match="at_once"):
        new_volume().start(limit("pay", 0))
    new = new_volume().start(text)
    assert (new.causes(), new.limits(), new.service.ready()) == ({"": "not-applied"}, {}, [])
    assert new.records.queue("shop", "sales") is not None
    store.error = None
    eventually(lambda: new.causes() == {"pay": "changed-by-hand"})
    assert (new.limits(), new.schedules()) == ({"pay": 1}, {"report": True})


@pytest.mark.parametrize(
    "faulty",
    ["[apps", "", None, limit("pay", 0), "[apps.shop.instances.w1]", limit("pay", '"$UNSET"')],
)
def test_a_watch_keeps_the_last_good_file(watch, new_volume, caplog, faulty):
    with pytest.raises(SettingsError, match="Correct the file"):
        new_volume().start(faulty, prune=True)
    good = QUEUE + schedule("report", 'every = "1h"\nkwargs = { key = "$KEY" }')
    watch.start(good, {"KEY": "s3cret"}).enable("report", False)
    watch.start(faulty, {"KEY": "s3cret"}, prune=True)
    assert watch.causes() == {"": "faulty", "report": "changed-by-hand"}
    assert "the last good file still applies" in caplog.text
    assert (watch.directory / LAST_FLEET_FILE).read_text() == good
    assert watch.start(good, {"KEY": "s3cret"}).causes() == {"report": "changed-by-hand"}


def test_the_last_good_file_prunes_nothing(watch):
    watch.start(QUEUE + schedule("old")).start(QUEUE)
    assert watch.start("[apps", prune=True).schedules() == {"old": True}
    assert watch.start(QUEUE, prune=True).schedules() == {}


def test_the_status_masks_a_password_in_the_faults_of_a_file(watch):
    watch.start(QUEUE)
    watch.start(QUEUE + '[apps.shop."redis://me:hush@db/0"]\n')
    assert "redis://me:********@db/0" in str(watch.notes())


def test_a_watch_keeps_its_records_if_a_variable_is_gone(watch):
    text = QUEUE + schedule("report", 'every = "$PERIOD"')
    watch.start(text, {"PERIOD": "1h"}).start(text)
    assert (watch.causes(), watch.schedules()) == ({"": "faulty"}, {"report": True})


def test_a_change_that_fails_does_not_stop_a_watch_with_a_good_file(watch):
    watch.start(QUEUE)
    watch.tasks.failure = BrokerUnavailable("It is away.")
    assert watch.start(QUEUE + schedule("report")).causes() == {"": "not-applied"}
    assert (watch.directory / LAST_FLEET_FILE).read_text() == QUEUE
    watch.tasks.failure = None
    eventually(lambda: not watch.notes())
    assert watch.schedules() == {"report": True}


def test_any_other_branch_refuses_a_faulty_file(new_volume):
    with pytest.raises(SettingsError, match="not TOML"):
        new_volume(app=None).start(QUEUE).start("[apps")


# --- the pauses of schedules on several watches --------------------------------------------------

REPORT = QUEUE + schedule("report")


def test_a_pause_and_a_resume_through_either_replica_hold_for_both(new_volume):
    one, other = (new_volume().start(REPORT) for _ in range(2))
    one.enable("report", False)
    other.share_pauses()
    assert other.schedules() == {"report": False}
    other.enable("report", True)
    one.share_pauses()
    assert one.schedules() == other.schedules() == {"report": True}
    one.enable("report", False)
    other.enable("report", True)  # before it has heard of the pause
    one.share_pauses()
    assert one.schedules() == other.schedules() == {"report": True}


def test_a_new_pod_keeps_the_pause_of_an_equal_schedule(new_volume):
    new_volume().start(REPORT).enable("report", False)
    new = new_volume().start(REPORT)
    assert (new.schedules(), new.causes()) == ({"report": False}, {"report": "changed-by-hand"})
    changed = new_volume().start(QUEUE + schedule("report", 'every = "2h"'))
    changed.share_pauses()
    assert changed.schedules() == {"report": True}


def test_a_stored_resume_does_not_override_a_file_that_pauses(new_volume):
    old = new_volume().start(REPORT)
    old.enable("report", True)
    new = new_volume().start(QUEUE + schedule("report", 'every = "1h"\nis_enabled = false'))
    new.share_pauses()
    assert new.schedules() == {"report": False}
    new.enable("report", False)
    old.share_pauses()
    assert old.schedules() == {"report": False}


def test_a_deletion_ends_the_pause_and_resumes_no_replica(new_volume):
    one, other = (new_volume().start(REPORT) for _ in range(2))
    one.enable("report", False)
    other.share_pauses()
    one.service.schedules.delete("shop", "report", **CALL)
    for each in (one, other):
        each.share_pauses()
    assert other.schedules() == {"report": False}
    assert new_volume().start(REPORT).schedules() == {"report": True}


@pytest.mark.parametrize("error", [BrokerUnavailable("away"), BrokerRefused("no")])
def test_a_pause_reaches_a_broker_that_was_away(new_volume, store, error):
    watch = new_volume().start(REPORT)
    store.error = error
    watch.enable("report", False)
    store.error = None
    watch.clock.advance(61 if isinstance(error, BrokerRefused) else 0)
    watch.service.schedule_pauses.step(lambda _app: False)
    assert new_volume().start(REPORT).schedules() == {"report": False}
    connections = store.connections
    watch.service.schedule_pauses.step(lambda _app: False)
    assert store.connections == connections


# --- a change that cannot be made yet ------------------------------------------------------------


@pytest.fixture
def impatient(monkeypatch):
    monkeypatch.setattr(fleet_start, "PLAN_AGAIN_FOR_S", 0.0)
    monkeypatch.setattr(fleet_start, "APPLY_RETRY_PAUSE_S", None)


@pytest.mark.usefixtures("impatient")
def test_a_fenced_watch_writes_nothing_and_gives_up_in_the_end(watch, monkeypatch):
    monkeypatch.setattr(type(watch.service.branches), "is_fenced", lambda _: True)
    with pytest.raises(StartupError, match=r"not applied in full\.\nThe branch is synchronizing"):
        watch.start(QUEUE)
    assert watch.records.queue("shop", "sales") is None


@pytest.mark.usefixtures("impatient")
def test_an_app_that_cannot_be_written_keeps_the_rest_of_the_file_back(watch, monkeypatch):
    def refuse(*_, **__):
        raise BrokerRefused("It is not allowed.")

    monkeypatch.setattr(type(watch.service.queues), "put", refuse)
    with pytest.raises(StartupError, match="failed: create queue shop/sales"):
        watch.start(QUEUE + limit("pay"))
    assert watch.limits() == {}


def test_without_the_broker_only_schedules_are_pruned_and_none_is_created(watch, store):
    watch.start(QUEUE + schedule("old") + limit("pay"))
    store.error = BrokerUnavailable("It is away.")
    watch.start(QUEUE + schedule("new"), prune=True)
    assert (watch.schedules(), watch.limits()) == ({}, {"pay": 2})


def test_the_same_obstacle_is_logged_once_and_the_attempts_end_with_it(
    watch, store, caplog, monkeypatch
):
    timer = recorder(fleet_start.PeriodicTask)
    monkeypatch.setattr(fleet_start, "PeriodicTask", timer)
    store.error = BrokerUnavailable("It is away.")
    watch.start(QUEUE + limit("pay"))
    [again], period_s = timer.call_args.args, timer.call_args.kwargs["period_s"]
    again()
    assert (caplog.text.count("is not applied yet"), period_s()) == (1, 0.01)
    store.error = None
    again()
    assert (watch.limits(), period_s()) == ({"pay": 2}, None)


def test_a_branch_that_watches_nothing_misses_no_watched_app(new_volume, caplog):
    new_volume(app=None).start(QUEUE)
    assert "lacks the watched app" not in caplog.text


def test_an_option_that_the_watch_lacks_is_no_parameter(tmp_path):
    assert declared(tmp_path, 'broker = "redis://127.0.0.1:2/0"') == {}
