"""What an application says, and what follows from it for the workers that run it."""

from __future__ import annotations

import json
from typing import Any

import pytest

from cyme.brokers.keys import broker_key
from cyme.controller.application.launch import launch_of
from cyme.controller.application.sources import source_of
from cyme.controller.application.specs import (
    WorkerDefaults,
    broker_of,
    consumed_queues,
    effective_spec,
    explicit_spec,
)
from cyme.controller.leaders.leader import brokers_in_use
from cyme.controller.leaders.queue_plan import queues_by_broker
from cyme.errors import AWAIT_LOAD, REPEAT, BrokerUnavailable, still_loading
from cyme.models.application import Application, Declaration, application_of
from cyme.models.load_failures import LoadFailure
from cyme.models.records import PLAIN, Broker, BrokerOptions, WorkerSpec
from cyme.values import replace
from tests.rules import records

DEFAULT = Broker("redis://127.0.0.1:7000/0")
DEFAULTS = WorkerDefaults(branch="b1", python="/p", default_broker=DEFAULT)
TOPIC = Declaration(name="mail", exchange="post", exchange_type="topic", routing_key="mail.#")
ANY = Declaration(
    name="<queue>",
    exchange="<queue>",
    exchange_type="direct",
    routing_key="<queue>",
    options='{"queue_arguments": {"x-max-priority": 10}}',
)
OPTIONS = BrokerOptions(transport="{'sep': ':'}", control_exchange="shop")
SHOP = Application(
    broker_url="redis://own:6379/1",
    broker_options=OPTIONS,
    queues=(TOPIC,),
    consumed=("mail",),
    missing_queue=ANY,
    pool="prefork",
)
ANSWER: dict[str, Any] = {
    **dict.fromkeys(("broker_url", "login_method", "pool", "concurrency", "prefetch_multiplier")),
    **dict.fromkeys(("result_backend", "process_start_timeout_s", "missing_queue")),
    "transport": "{}",
    "ssl": "False",
    "serializer": "json",
    "accepts": ["json"],
    "control_exchange": "celery",
    "event_exchange": "celeryev",
    "left_out": [],
    "queues": [],
    "consumed": [],
    "timezone": "UTC",
    "acks_late": False,
    "is_direct": False,
    "said": [],
    "worker_options": [],
    "tasks": ["a.b"],
    "celery": "5.7.0",
    "has_own_tasks": True,
    "files": [["/srv/shop.py", 12]],
}


def launched(application, *queues, consumes=(), **spec):
    app = records.app(broker=None, celery_app="shop")
    instance = records.instance(**spec)
    effective = effective_spec(instance, app, DEFAULT, lambda *_: application)
    return launch_of(instance, effective, queues, DEFAULTS, application)


# --- what it says -----------------------------------------------------------------------------


def test_what_the_reader_reports_becomes_a_value():
    queue = {"name": "q", "exchange": "q", "exchange_type": "direct", "routing_key": "q"}
    answer = {
        **ANSWER,
        "broker_url": "amqp://b",
        "concurrency": 4,
        "process_start_timeout_s": 4,
        "queues": [{**queue, "options": {"no_ack": True}}],
        "missing_queue": {**queue, "options": {}},
        "said": ["broker_heartbeat"],
    }
    application = application_of(answer)
    assert application.broker == Broker("amqp://b", PLAIN)
    assert (application.concurrency, application.process_start_timeout_s) == (4, 4.0)
    assert application.queues[0].options == '{"no_ack": true}'
    assert application.missing_queue.options is None
    assert application.said == ("broker_heartbeat",)
    assert application.files == (("/srv/shop.py", 12),)
    assert application_of(ANSWER).broker is None


@pytest.mark.parametrize("wrong", [{"queues": ["q"]}, {"accepts": 3}, {"files": [["a", "b"]]}])
def test_what_is_no_answer_is_refused(wrong):
    with pytest.raises((TypeError, ValueError)):
        application_of({**ANSWER, **wrong})


def test_a_queue_is_declared_as_set_in_cyme_else_as_the_application_does():
    explicit = records.queue("mail", exchange_type="fanout")
    assert SHOP.declared(explicit) is explicit
    own = SHOP.declared(records.queue("mail"))
    assert (own.exchange, own.exchange_type, own.routing_key) == ("post", "topic", "mail.#")
    other = SHOP.declared(records.queue("new"))
    assert (other.exchange, other.routing_key) == ("new", "new")
    assert json.loads(other.options or "") == {"queue_arguments": {"x-max-priority": 10}}
    plain = records.queue("new")
    assert Application().declared(plain) is plain
    usual = Application(queues=(Declaration(name="q", exchange="q", exchange_type="direct",
                                            routing_key="q"),))  # fmt: skip
    assert usual.declared(records.queue("q")) == records.queue("q")


# --- what follows from it ---------------------------------------------------------------------


def test_its_broker_counts_where_none_is_set_in_cyme():
    app = records.app(broker=None, celery_app="shop")
    assert broker_of(None, app, DEFAULT, lambda *_: SHOP) == SHOP.broker
    assert broker_of(None, app, DEFAULT) == DEFAULT
    nameless = Application(broker_options=OPTIONS)
    assert broker_of(None, app, DEFAULT, lambda *_: nameless) == Broker(DEFAULT.url, OPTIONS)
    explicit = records.app(celery_app="shop")
    assert broker_of(None, explicit, DEFAULT, lambda *_: SHOP) == Broker(
        records.BROKER.url, OPTIONS
    )
    assert broker_of(None, records.app(), DEFAULT, lambda *_: SHOP) == records.BROKER
    assert effective_spec(None, None, None, lambda *_: Application()).broker is None


def test_its_pool_and_concurrency_count_where_none_is_set_in_cyme():
    threads = Application(pool="threads", concurrency=4)
    spec = effective_spec(records.instance(celery_app="shop"), None, DEFAULT, lambda *_: threads)
    assert (spec.pool, spec.min_concurrency, spec.max_concurrency) == ("threads", 4, 4)
    explicit = records.instance(celery_app="shop", max_concurrency=2, pool="prefork")
    spec = effective_spec(explicit, None, DEFAULT, lambda *_: threads)
    assert (spec.pool, spec.min_concurrency, spec.max_concurrency) == ("prefork", 1, 2)


def test_a_worker_is_given_no_option_for_what_its_application_sets():
    launch = launched(SHOP)
    assert "-P" not in dict(launch.options)
    assert "CELERY_BROKER_URL" not in launch.env
    assert dict(launch.config) == {
        "broker_connection_retry_on_startup": "(bool)true",
        "broker_connection_max_retries": "(json)null",
        "worker_proc_alive_timeout": "(float)300",
    }
    said = (*dict(launch.config), "worker_enable_remote_control")
    assert dict(launched(Application(said=said)).config) == {
        "worker_enable_remote_control": "(bool)true"
    }
    silent = Application(said=("worker_send_task_events",))
    assert "-E" not in dict(launched(silent).options)
    assert "--include" not in dict(launched(Application(has_own_tasks=False)).options)


def test_a_broker_set_in_cyme_applies_for_applications_that_read_from_one_of_their_own():
    two = Application(broker_url="redis://in/1", said=("broker_read_url", "broker_write_url"))
    env = launched(two, broker=records.BROKER).env
    assert env["CELERY_BROKER_READ_URL"] == records.BROKER.url
    assert env["CELERY_BROKER_WRITE_URL"] == records.BROKER.url
    assert not [name for name in launched(two).env if name.startswith("CELERY_BROKER")]
    assert "CELERY_BROKER_READ_URL" not in launched(SHOP, broker=records.BROKER).env


def test_celery_is_given_a_pool_that_it_has_to_prepare_for():
    assert dict(launched(Application(pool="gevent")).options)["-P"] == "gevent"


def test_the_broker_set_in_cyme_reaches_the_worker():
    launch = launched(SHOP, broker=Broker("amqp://told"))
    assert launch.env["CELERY_BROKER_URL"] == "amqp://told"
    own = {"env": (("CELERY_BROKER_URL", "redis://own:6379/1"),)}
    assert launched(SHOP, **own).env["CELERY_BROKER_URL"] == "redis://own:6379/1"


def test_queues_that_the_application_refuses_to_make_are_handed_over():
    strict = Application(queues=(TOPIC,), consumed=("mail",))
    launch = launched(strict, records.queue("mail"), records.queue("new"))
    assert dict(launch.options)["-Q"] == "mail"
    handed_over = [each["name"] for each in json.loads(launch.env["CYME_QUEUES"])]
    assert handed_over == ["dq.w1", "new"]
    assert "-Q" not in dict(launched(strict).options)


def test_a_first_quorum_queue_restarts_the_worker():
    quorum = records.queue("q", options='{"queue_arguments": {"x-queue-type": "quorum"}}')
    assert launched(SHOP).digest == launched(SHOP, records.queue("p")).digest
    assert launched(SHOP).digest != launched(SHOP, quorum).digest


def test_workers_that_are_given_no_queue_consume_as_their_application_specifies():
    names = [each.name for each in consumed_queues(records.instance(), [], SHOP)]
    assert names == ["mail"]
    assert consumed_queues(records.instance(), [], None) == []


def test_queues_are_watched_that_an_application_consumes_from_by_itself():
    app = records.app(broker=None, celery_app="shop")
    key = broker_key(SHOP.broker)
    access = key, SHOP.broker.options
    found = queues_by_broker([app], [], [records.instance()], DEFAULT, lambda *_: SHOP)
    assert found[access].queues == {"mail": ("shop",)}
    assert found[access].consumers == {"w1": {"mail"}}
    silent = queues_by_broker([app], [], [], DEFAULT, lambda *_: SHOP)
    assert silent[access].queues == {"mail": ("shop",)}, "its tasks wait there all the same"
    brokers, owners = brokers_in_use([app], [records.instance()], DEFAULT, lambda *_: SHOP)
    assert brokers == {access: SHOP.broker}
    assert owners == {key: {"b1"}}


# --- from where it is loaded ------------------------------------------------------------------


def test_what_is_set_in_cyme_goes_into_the_loading():
    explicit = explicit_spec(
        records.instance(env=(("A", "1"),), extra_config="task_acks_late=1"),
        records.app(celery_app="shop", workdir="/srv", python="/venv/python"),
    )
    source = source_of(explicit, "/p")
    assert (source.celery_app, source.workdir, source.python) == ("shop", "/srv", "/venv/python")
    assert dict(source.env) == {
        "A": "1",
        "CELERY_BROKER_URL": records.BROKER.url,
        "CYME_SETS_BROKER": "1",
    }
    assert source.settings == ("task_acks_late=(bool)true",)
    assert records.BROKER.url not in repr(source)
    assert source_of(WorkerSpec(), "/p") is None
    odd = source_of(WorkerSpec(celery_app="a", extra_config="of_a_newer_release=1"), "/p")
    assert (odd.settings, odd.python) == ((), "/p")


@pytest.mark.parametrize(
    ("arguments", "options"),
    [
        ("-l DEBUG --time-limit=3", ()),
        (
            "--ini dev.ini -Z eu --loud -I extra",
            ("--ini=dev.ini", "-Z", "eu", "--loud", "--include=extra"),
        ),
        ("--time-limit=of-a-newer-release", ()),
    ],
)
def test_only_options_that_affect_loading_are_part_of_the_source(arguments, options):
    source = source_of(WorkerSpec(celery_app="a", arguments=arguments), "/p")
    assert source.arguments == (*options, "--")


def test_options_in_the_environment_win_over_the_defaults_and_not_over_arguments():
    application = replace(
        SHOP, option_variables=("heartbeat_interval", "loglevel"), included=("extra",)
    )
    options = dict(launched(application, arguments="--heartbeat-interval=5").options)
    assert "--loglevel" not in options
    assert (options["--heartbeat-interval"], options["--include"]) == ("5", "extra,cyme.tasks")


@pytest.mark.parametrize(("pool", "limits"), [("prefork", (1, 8)), ("threads", (8, 8))])
def test_autoscale_in_the_environment_gives_the_limits(pool, limits):
    application = replace(SHOP, pool=pool, autoscale=(8, 0), concurrency=3)
    app = records.app(celery_app="shop")
    spec = effective_spec(None, app, DEFAULT, lambda *_: application)
    assert (spec.min_concurrency, spec.max_concurrency) == limits


def test_the_broker_of_the_parameter_wins_over_variables_even_if_the_application_names_it():
    application = replace(SHOP, is_broker_overridden=True)
    env = launched(application, broker=Broker(SHOP.broker_url)).env
    assert (env["CELERY_BROKER_URL"], env["CYME_SETS_BROKER"]) == (SHOP.broker_url, "1")
    own = launched(SHOP, env=(("CELERY_BROKER_URL", SHOP.broker_url),)).env
    assert (own["CELERY_BROKER_URL"], "CYME_SETS_BROKER" in own) == (SHOP.broker_url, False)


def test_a_result_backend_by_name_is_for_the_application_alone():
    env = launched(SHOP, result_backend="django-db").env
    assert env["CELERY_RESULT_BACKEND"] == "django-db"
    assert env["CYME_RESULT_BACKEND"] == SHOP.broker_url


def test_the_parameter_result_backend_takes_part_in_loading():
    source = source_of(WorkerSpec(celery_app="a", result_backend="django-db"), "/p")
    assert dict(source.env)["CELERY_RESULT_BACKEND"] == "django-db"


def test_a_worker_without_any_broker_gets_no_variable_for_one():
    instance = records.instance()
    spec = effective_spec(instance, records.app(broker=None), None)
    assert "CELERY_BROKER_URL" not in launch_of(instance, spec, (), DEFAULTS).env


@pytest.mark.parametrize(
    ("has_fallback", "consequence"),
    [(True, "stay on the last code that loaded"), (False, "no worker can start with this code")],
)
def test_a_load_failure_names_its_consequence(has_fallback, consequence):
    failure = LoadFailure(
        app="shop",
        branch="b1",
        instances=("w1",),
        celery_app="shop",
        since=0.0,
        error="SyntaxError",
        has_fallback=has_fallback,
    )
    assert failure.summary.endswith(f"{consequence}: SyntaxError")


def test_other_branches_get_an_application_without_its_files():
    loaded = Application(tasks=("a",), files=(("a.py", 1),), packages=(("a", "a.py"),))
    assert (loaded.without_details().files, loaded.without_details().packages) == ((), ())


def test_a_worker_command_reaches_the_programs_that_load_its_application_as_a_variable():
    source = source_of(WorkerSpec(worker_command="airflow celery worker -q a"), "/p")
    assert (source.celery_app, source.is_command) == ("airflow celery worker", True)
    assert dict(source.env) == {"CYME_WORKER_COMMAND": "airflow celery worker -q a"}


def test_a_request_that_met_a_load_may_be_repeated_after_that_load():
    error = still_loading("The task cannot be sent")
    assert error.suggests(REPEAT)
    assert error.suggests(AWAIT_LOAD)
    assert not BrokerUnavailable("It is down.").suggests(AWAIT_LOAD)


@pytest.mark.parametrize(
    ("given", "concurrency", "limits"),
    [
        ({}, None, (4, 4)),
        ({}, 2, (2, 2)),
        ({"max_concurrency": 3}, None, (1, 3)),
        ({"pool": "solo"}, None, (1, 1)),
    ],
)
def test_the_default_concurrency_counts_after_all_others(given, concurrency, limits):
    spec = WorkerSpec(celery_app="shop", default_concurrency=4, **given)
    app = replace(records.app(), spec=spec)
    spec = effective_spec(None, app, None, lambda *_: Application(concurrency=concurrency))
    assert (spec.min_concurrency, spec.max_concurrency) == limits
