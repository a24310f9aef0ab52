import json

import pytest

from cyme.controller.application.launch import launch_of
from cyme.controller.application.launch_options import may_have_events_off
from cyme.controller.application.specs import (
    WorkerDefaults,
    broker_of,
    effective_spec,
    result_backend_of,
)
from cyme.errors import InvalidRequest
from cyme.models.application import Application
from cyme.models.records import Broker, BrokerOptions, WorkerSpec
from cyme.values import replace
from tests.rules import records

EMBEDDED = Broker("redis://:hush@127.0.0.1:7000/0")
RESULTS = "redis://:hush@127.0.0.1:7000/1"
DEFAULTS = WorkerDefaults(
    branch="b1",
    python="/venv/bin/python",
    default_broker=EMBEDDED,
    default_result_backend=RESULTS,
)


def _launch(instance=None, *queues, defaults=DEFAULTS, **spec):
    instance = instance if instance is not None else records.instance(**spec)
    effective = effective_spec(instance, records.app(), defaults.default_broker)
    return launch_of(instance, effective, queues, defaults)


def test_a_worker_is_started_as_cyme_starts_workers():
    launch = _launch()
    assert launch.node == "w1@b1"
    assert launch.python == "/venv/bin/python"
    assert launch.options == (
        ("-A", "cyme.tasks"),
        ("-Q", "dq.w1"),
        ("-P", "processes"),
        ("--autoscale", "1,1"),
        ("--loglevel", "INFO"),
        ("-E", None),
        ("--without-gossip", None),
        ("--heartbeat-interval", "60"),
    )
    assert launch.config == (
        ("broker_connection_retry_on_startup", "(bool)true"),
        ("broker_connection_max_retries", "(json)null"),
    )
    assert launch.env == {
        "CYME_INSTANCE_APP": "shop",
        "CYME_LOG_NO_RESULTS": "1",
        "CELERY_BROKER_URL": records.BROKER.url,
        "CELERY_RESULT_BACKEND": "rpc://",
        "CYME_RESULT_BACKEND": "rpc://",
        "CYME_SETS_BROKER": "1",
        "CYME_SETS_RESULT_BACKEND": "1",
    }
    assert launch.workdir is None


def test_mingle_is_off_only_if_the_user_turns_it_off():
    assert ("--without-mingle", None) in _launch(arguments="--without-mingle").options


def test_disabled_additions_reach_the_worker_and_restart_it():
    launch = _launch(disabled_additions=("cancel", "limits"))
    assert launch.env["CYME_DISABLED_ADDITIONS"] == "cancel,limits"
    assert launch.digest != _launch().digest
    assert _launch(disabled_additions=()) == _launch()


@pytest.mark.parametrize("spelling", ["-E", "--task-events", "--events"])
def test_who_asks_for_events_gets_them_once(spelling):
    silent = replace(DEFAULTS, task_events=False)
    assert ("-E", None) not in _launch(defaults=silent).options
    for defaults in (DEFAULTS, silent):
        options = [name for name, _ in _launch(defaults=defaults, arguments=spelling).options]
        assert options.count("-E") == 1
        assert "--task-events" not in options


def test_a_setting_of_the_user_decides_about_events_not_the_option():
    launch = _launch(extra_config="worker_send_task_events=false")
    assert ("-E", None) not in launch.options
    assert dict(launch.config)["worker_send_task_events"] == "(bool)false"


def test_an_application_of_the_user_includes_the_task_of_cyme():
    given = {"workdir": "/srv", "python": "/opt/python", "arguments": "--include a,b"}
    launch = _launch(celery_app="proj:app", **given)
    assert dict(launch.options)["-A"] == "proj:app"
    assert dict(launch.options)["--include"] == "a,b,cyme.tasks"
    assert "CELERY_RESULT_BACKEND" not in launch.env, "it keeps its results where it says"
    assert (launch.workdir, launch.python) == ("/srv", "/opt/python")


def test_arguments_of_the_user_override_the_defaults_of_cyme():
    launch = _launch(
        arguments="-l DEBUG --heartbeat-interval=5 --time-limit 3",
        extra_config="broker_connection_max_retries=7 task_acks_late=1",
    )
    options = dict(launch.options)
    assert (options["--loglevel"], options["--heartbeat-interval"]) == ("DEBUG", "5")
    assert options["--time-limit"] == "3"
    assert len(options) == len(launch.options)
    assert dict(launch.config)["broker_connection_max_retries"] == "(int)7"
    assert dict(launch.config)["task_acks_late"] == "(bool)true"


def test_queues_keep_their_order_on_both_ways_to_the_worker():
    queues = records.queue("z"), records.queue("t", exchange_type="topic"), records.queue("a")
    launch = _launch(None, *queues)
    assert dict(launch.options)["-Q"] == "dq.w1,z,a"
    assert [each["position"] for each in json.loads(launch.env["CYME_QUEUES"])] == [2]
    assert _launch(None, *reversed(queues)).digest == launch.digest


@pytest.mark.parametrize(
    ("url", "strategy", "is_ranked"),
    [
        ("redis://r", "priority", True),
        ("redis://r", "sorted", False),
        ("amqp://r", "priority", False),
    ],
)
def test_only_redis_ranks_queues_by_their_order(url, strategy, is_ranked):
    options = BrokerOptions(transport=repr({"queue_order_strategy": strategy}))
    assert Broker(url, options).ranks_queues is is_ranked


def test_plain_queues_are_named_and_others_are_handed_over():
    topic = records.queue("t", exchange_type="topic", routing_key="a.#", options='{"expires": 5}')
    fanout = records.queue("f", exchange_type="fanout")
    launch = _launch(None, records.queue("plain"), topic, fanout)
    assert dict(launch.options)["-Q"] == "dq.w1,plain"
    assert json.loads(launch.env["CYME_QUEUES"]) == [
        {
            "name": "t",
            "exchange": None,
            "exchange_type": "topic",
            "routing_key": "a.#",
            "options": {"expires": 5},
        },
        {
            "name": "f",
            "exchange": None,
            "exchange_type": "fanout",
            "routing_key": None,
            "options": None,
        },
    ]


@pytest.mark.parametrize(
    ("spec", "option"),
    [
        ({"min_concurrency": 2, "max_concurrency": 5}, ("--autoscale", "5,2")),
        ({"pool": "gevent", "max_concurrency": 50}, ("--autoscale", "50,1")),
        ({"pool": "threads", "max_concurrency": 5}, ("--concurrency", "5")),
        ({"pool": "solo"}, ("--concurrency", "1")),
    ],
)
def test_only_pools_that_can_are_asked_to_autoscale(spec, option):
    launch = _launch(**spec)
    assert option in launch.options
    assert {"--autoscale", "--concurrency"} - {option[0]} == (
        {"--autoscale", "--concurrency"} - dict(launch.options).keys()
    )


def test_a_solo_worker_needs_no_heartbeat_unless_somebody_wants_one():
    solo = _launch(pool="solo")
    assert dict(solo.config)["broker_heartbeat"] == "(int)0"
    chosen = _launch(pool="solo", extra_config="broker_heartbeat=600")
    assert dict(chosen.config)["broker_heartbeat"] == "(int)600"
    assert "broker_heartbeat" not in dict(_launch(pool="prefork").config)


def test_no_secret_is_on_the_command_line():
    app = records.app(result_backend="redis://:hush2@h")
    instance = records.instance(env=(("KEY", "hush3"),))
    launch = launch_of(instance, effective_spec(instance, app, None), (), DEFAULTS)
    for secret in ("secret", "hush2", "hush3"):
        assert secret not in repr((launch.options, launch.config))
        assert secret in repr(dict(launch.env))


def test_variables_of_cyme_win_over_those_of_the_user():
    launch = _launch(env=(("CELERY_BROKER_URL", "amqp://else"), ("KEY", "1")))
    assert launch.env["CELERY_BROKER_URL"] == records.BROKER.url
    assert launch.env["KEY"] == "1"
    defaults = replace(DEFAULTS, webhook_allow=("10.0.0.0/8", "loopback"))
    assert _launch(defaults=defaults).env["CYME_WEBHOOK_ALLOW"] == "10.0.0.0/8,loopback"


def test_an_option_that_the_application_adds_reaches_its_worker():
    instance = records.instance(celery_app="shop", arguments="--site vienna")
    spec = effective_spec(instance, records.app(), None)
    shop = Application(worker_options=("--site",))
    assert ("--site", "vienna") in launch_of(instance, spec, (), DEFAULTS, shop).options
    with pytest.raises(InvalidRequest, match="--site is not an option"):
        launch_of(instance, spec, (), DEFAULTS, Application())


# --- where results go ----------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("spec", "backend"),
    [
        (WorkerSpec(broker=EMBEDDED), RESULTS),
        (WorkerSpec(broker=EMBEDDED, result_backend="redis://r"), "redis://r"),
        (WorkerSpec(broker=Broker("redis://h/4")), "redis://h/4"),
        (WorkerSpec(broker=Broker("sentinel://h")), "sentinel://h"),
        (WorkerSpec(broker=Broker("amqp://h")), None),
        (WorkerSpec(), None),
    ],
)
def test_results_go_where_the_spec_or_the_broker_specifies(spec, backend):
    assert result_backend_of(spec, EMBEDDED, RESULTS) == backend


# --- the effective spec --------------------------------------------------------------------------


def test_an_instance_stands_over_its_app_over_the_defaults():
    app = records.app(pool="gevent", max_concurrency=7)
    spec = effective_spec(records.instance(max_concurrency=9), app, EMBEDDED)
    assert (spec.pool, spec.max_concurrency, spec.min_concurrency) == ("gevent", 9, 1)
    assert spec.broker == records.BROKER
    assert spec.is_enabled is True


@pytest.mark.parametrize(
    ("given_limits", "effective"),
    [
        ({}, (1, 1)),
        ({"max_concurrency": 4}, (1, 4)),
        ({"min_concurrency": 3}, (3, 3)),
        ({"pool": "threads", "max_concurrency": 4}, (4, 4)),
    ],
)
def test_a_limit_that_nobody_named_follows_the_other(given_limits, effective):
    spec = effective_spec(records.instance(**given_limits), records.app(), None)
    assert (spec.min_concurrency, spec.max_concurrency) == effective


# --- the digest ----------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "spec",
    [
        {"pool": "gevent"},
        {"arguments": "--time-limit 3"},
        {"extra_config": "task_acks_late=1"},
        {"celery_app": "proj"},
        {"workdir": "/srv"},
        {"python": "/opt/python"},
        {"env": (("A", "1"),)},
        {"broker": EMBEDDED},
        {"result_backend": "redis://h"},
        {"pool": "threads", "max_concurrency": 4},
    ],
)
def test_what_a_running_worker_cannot_change_changes_the_digest(spec):
    assert _launch(**spec).digest != _launch().digest


def test_a_declaration_that_cannot_be_read_is_reported_by_the_name_of_its_queue():
    broken = records.queue("t", exchange_type="topic", options="{no JSON")
    with pytest.raises(InvalidRequest, match="of the queue 't' are not JSON"):
        _launch(None, broken)


@pytest.mark.parametrize(
    "spec", [{"labels": (("zone", "a"),)}, {"max_concurrency": 4}, {"env": ()}]
)
def test_what_a_running_worker_can_change_does_not_change_the_digest(spec):
    queues = (records.queue(), records.queue("t", exchange_type="topic"))
    assert _launch(None, *queues, **spec).digest == _launch().digest


def test_what_the_branch_chose_for_itself_does_not_change_the_digest():
    moved = replace(DEFAULTS, loglevel="DEBUG", python="/other/python")
    assert _launch(defaults=moved).digest == _launch().digest
    safer = replace(DEFAULTS, webhook_allow=("private",))
    assert _launch(defaults=safer).digest != _launch().digest


def test_settings_define_how_the_broker_of_cymes_own_application_is_reached():
    config = """broker_transport_options='{"master_name": "m"}' event_exchange=ev"""
    app = records.app(extra_config=config)
    found = broker_of(None, app, EMBEDDED)
    assert found == Broker(
        records.BROKER.url,
        BrokerOptions(transport="{'master_name': 'm'}", event_exchange="ev"),
    )
    assert effective_spec(None, app, EMBEDDED).broker == found
    assert broker_of(None, records.app(extra_config="nonsense"), EMBEDDED) == records.BROKER


def test_a_worker_that_hears_another_exchange_is_started_anew():
    def digest(exchange):
        options = BrokerOptions(control_exchange=exchange)
        spec = replace(effective_spec(None, None, EMBEDDED), broker=Broker(EMBEDDED.url, options))
        return launch_of(records.instance(), spec, [], DEFAULTS).digest

    assert digest("celery") != digest("shop")


def test_what_the_url_of_a_broker_specifies_is_shown_in_the_settings():
    broker = Broker("amqps://u:p@h//?ssl_ca_certs=/ca")
    launch = launch_of(records.instance(), effective_spec(None, None, broker), [], DEFAULTS)
    assert ("broker_use_ssl", '(json){"ca_certs": "/ca"}') in launch.config
    assert launch.env["CELERY_BROKER_URL"] == "amqps://u:p@h//"


def test_a_worker_is_configured_for_failed_and_cancelled_tasks():
    usual = _launch()
    files = {"cancelled_tasks": "/b/cancelled", "limits": "/b/limits"}
    configured = _launch(defaults=replace(DEFAULTS, failed_tasks=False, **files))
    assert configured.env == {
        **usual.env,
        "CYME_KEEP_FAILED_TASKS": "0",
        "CYME_CANCELLED_TASKS": "/b/cancelled",
        "CYME_LIMITS": f"/b/limits/{records.instance().app}.json",
    }
    assert configured.digest == usual.digest


def test_the_digest_is_that_of_earlier_releases_so_an_upgrade_restarts_no_worker():
    assert _launch().digest.startswith("fb4220f6b78f0e76")
    changed = _launch(pool="threads", max_concurrency=4, env=(("A", "1"),))
    assert changed.digest.startswith("cc131c2be7f8377a")


def test_a_worker_command_is_in_no_command_line_and_restarts_the_worker():
    launch = _launch(worker_command="shop work --zone a")
    assert launch.env["CYME_WORKER_COMMAND"] == "shop work --zone a"
    assert "-A" not in dict(launch.options)
    assert launch.digest != _launch(worker_command="shop work --zone b").digest
    assert ("-A", "shop") in _launch(worker_command="shop work", celery_app="shop").options


def test_an_instance_that_names_its_code_inherits_no_other():
    command, module = WorkerSpec(worker_command="python -m shop -k 1"), WorkerSpec(celery_app="a")
    assert command.over(module).application_name == "python -m shop"
    assert module.over(command) == module
    assert WorkerSpec(pool="solo").over(command).worker_command == command.worker_command


def test_events_may_be_off_if_a_setting_or_an_unknown_application_decides():
    spec = WorkerSpec(celery_app="shop")
    said = Application(celery="5.7.0", said=("worker_send_task_events",))
    assert [may_have_events_off(spec, each) for each in (None, said)] == [True, True]
    assert not may_have_events_off(spec, replace(said, said=()))
    assert may_have_events_off(WorkerSpec(extra_config="worker_send_task_events=false"), None)


@pytest.mark.parametrize(
    "chosen",
    [
        {"show_arguments": True},
        {"arguments": "-l INFO"},
        {"defaults": replace(DEFAULTS, loglevel="DEBUG")},
    ],
)
def test_results_are_logged_only_by_the_choice_of_a_user(chosen):
    assert "CYME_LOG_NO_RESULTS" not in _launch(**chosen).env
