"""What the workers of an app run with, and who says so."""

from cyme.controller.application.settings import (
    Origin,
    SettingInUse,
    as_reported,
    doubts,
    left_to_do,
    settings_in_use,
    soft_shutdown_s,
)
from cyme.models.application import Application
from cyme.models.records import Broker, BrokerOptions, WorkerSpec
from cyme.models.running_workers import RunningWorker
from cyme.values import replace
from tests.rules import records

DEFAULT = Broker("redis://127.0.0.1:7000/0")
SHOP = Application(
    broker_url="redis://:hush@own:6379/1",
    broker_options=BrokerOptions(
        transport="{'master_name': 'm', 'sentinel_kwargs': {'password': 'hush'}, 'keys': ['hush'],"
        " 'visibility_timeout': 9}",
        ssl="{'ca_certs': '/ca'}",
    ),
    result_backend="redis://:hush@own:6379/2",
    concurrency=3,
    prefetch_multiplier=1,
    process_start_timeout_s=7.5,
    acks_late=True,
    timezone="Europe/Oslo",
    said=("broker_transport_options", "task_acks_late", "timezone", "worker_concurrency",
          "worker_prefetch_multiplier", "worker_proc_alive_timeout"),
)  # fmt: skip


def shown_settings(application, **spec):
    """Return each setting of an app, and who says so."""
    app = records.app(**{"broker": None, "celery_app": "shop", **spec})
    found = settings_in_use(app, application, DEFAULT)
    return {each.name: (each.value, each.origin.value) for each in found}


def test_watched_workers_do_not_get_the_defaults_of_the_workers_that_cyme_starts():
    app = records.app(broker=None, celery_app="shop")
    plain = Application(process_start_timeout_s=4.0)
    found = {it.name: it.value for it in settings_in_use(app, plain, DEFAULT, is_watched=True)}
    assert found["worker_proc_alive_timeout"] == "4"
    assert "broker_connection_max_retries" not in found


def test_what_the_application_sets_applies_and_is_shown_as_its_word():
    found = shown_settings(SHOP)
    assert found["broker_url"] == ("redis://:********@own:6379/1", "application")
    assert found["result_backend"] == ("redis://:********@own:6379/2", "application")
    assert found["worker_concurrency"] == ("3", "application")
    assert found["worker_proc_alive_timeout"] == ("7.5", "application")
    assert found["worker_prefetch_multiplier"] == ("1", "application")
    assert found["task_acks_late"] == ("true", "application")
    assert found["timezone"] == ("Europe/Oslo", "application")
    assert found["broker_transport_options"] == (
        "master_name=m, sentinel_kwargs=********, keys=********, visibility_timeout=9",
        "application",
    )
    assert found["broker_use_ssl"] == ("true", "default")
    assert found["worker_pool"] == ("prefork", "default")
    assert found["broker_connection_max_retries"] == ("null", "default")


def test_what_is_set_in_cyme_counts_first():
    found = shown_settings(
        SHOP,
        broker=Broker("amqp://u:hush@h//"),
        result_backend="redis://:hush@h/1",
        pool="threads",
        min_concurrency=1,
        max_concurrency=5,
        extra_config="worker_proc_alive_timeout=9 "
        "'broker_transport_options={\"visibility_timeout\": 9}'",
    )
    assert found["broker_url"] == ("amqp://u:********@h//", "told")
    assert found["result_backend"] == ("redis://:********@h/1", "told")
    assert found["worker_pool"] == ("threads", "told")
    assert found["worker_concurrency"] == ("1 to 5", "told")
    assert found["broker_transport_options"] == ('{"visibility_timeout": 9}', "told")
    assert found["worker_proc_alive_timeout"] == ("9", "told")
    assert not [value for value, _ in found.values() if "hush" in (value or "")]


def test_what_nobody_sets_is_the_default():
    found = shown_settings(None, celery_app=None)
    assert {origin for _, origin in found.values()} == {Origin.DEFAULT.value}
    assert found["broker_url"][0] == DEFAULT.masked_url
    quiet = shown_settings(Application())
    assert quiet["worker_prefetch_multiplier"] == (None, "default")
    assert quiet["broker_transport_options"] == (None, "default")
    assert quiet["result_backend"] == (None, "default")


def test_doubts_name_what_would_surprise():
    def of(application, **spec):
        return list(doubts(records.app(**{"celery_app": "shop", **spec}), application, DEFAULT))

    local = Application(broker_url="amqp://me:hush@localhost//")
    assert of(local, broker=Broker("amqp://127.0.0.1:5672//")) == []
    assert of(SHOP, broker=None) == []
    (elsewhere,) = of(SHOP)
    assert "********@own:6379/1" in elsewhere
    assert "hush" not in elsewhere
    (nameless,) = of(Application(), broker=None)
    assert DEFAULT.masked_url in nameless
    (left_out,) = of(Application(left_out=("broker_transport_options.x",)))
    assert "broker_transport_options.x" in left_out
    (no_urls,) = of(Application(has_own_tasks=False))
    assert "queued URLs" in no_urls


def test_a_variable_that_makes_every_worker_run_beat_is_a_doubt():
    application = Application(option_variables=("beat",))
    (doubt,) = doubts(records.app(celery_app="shop"), application, DEFAULT)
    assert "CELERY_WORKER_BEAT" in doubt


def to_do(application, *instances, follows_beat=False, **spec):
    app = replace(records.app(celery_app="shop", **spec), follows_beat=follows_beat)
    return left_to_do(app, [records.instance(**each) for each in instances], application)


def test_a_beat_schedule_that_nothing_sends_is_named():
    periodic = Application(said=("beat_schedule",), concurrency=2)
    (note,) = to_do(periodic, {"arguments": "--pool=refused"})
    assert "beat_schedule, which Cyme does not send" in note
    assert not to_do(periodic, follows_beat=True)
    assert not to_do(periodic, {}, {"arguments": "--beat"})
    assert not to_do(replace(periodic, option_variables=("beat",)))


def test_one_process_in_place_of_all_cores_is_named_until_somebody_chooses():
    (note,) = to_do(Application())
    assert "one task at a time" in note
    assert to_do(Application(), {}) == [note]
    assert not to_do(Application(), max_concurrency=1)
    assert not to_do(Application(), {"min_concurrency": 4})
    assert not to_do(Application(pool="solo"))
    assert not to_do(Application(autoscale=(4, 1)))


def test_a_soft_shutdown_is_set_by_the_application_or_in_cyme():
    assert soft_shutdown_s(WorkerSpec(), Application(soft_shutdown_s=25.0)) == 25
    for given, seconds in (("30", 30), ("none", 0)):
        spec = WorkerSpec(extra_config=f"worker_soft_shutdown_timeout={given}")
        assert soft_shutdown_s(spec, None) == seconds


def test_watched_workers_report_their_own_pool_and_concurrency():
    names = ("worker_pool", "worker_concurrency", "task_acks_late")
    settings = [SettingInUse(name=each, value="1", origin=Origin.DEFAULT) for each in names]
    workers = [RunningWorker(node="w", slots=each) for each in (16, 8, None)]
    assert [(each.value, each.origin) for each in as_reported(settings, workers)] == [
        (None, Origin.WORKERS),
        ("8, 16", Origin.WORKERS),
        ("1", Origin.DEFAULT),
    ]


def test_a_variable_that_only_the_workers_read_is_doubted():
    application = Application(
        broker_url="redis://own/0", broker_variable="CELERY_BROKER", senders_url="redis://own/2"
    )
    (doubt,) = doubts(records.app(broker=None), application, DEFAULT)
    assert doubt.startswith("The variable CELERY_BROKER sends the workers to redis://own/0")
    assert "The application itself names redis://own/2" in doubt
