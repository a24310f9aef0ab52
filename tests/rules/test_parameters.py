from typing import cast

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cyme.controller.application.specs import effective_spec
from cyme.errors import InvalidRequest
from cyme.models.access import Role
from cyme.models.parameters import check_changes, check_spec
from cyme.models.parameters.roles import role_needed
from cyme.models.parameters.schemes import BROKER_SCHEMES
from cyme.models.pools import pool_name
from cyme.models.records import Broker, WorkerSpec
from tests.rules import records


def _refusal(name, value):
    with pytest.raises(InvalidRequest) as caught:
        check_changes({name: value})
    (fault,) = caught.value.faults
    assert fault.parameter == name
    assert caught.value.detail == f"{name}: {fault.detail}"
    assert "hush" not in fault.detail, "no password is repeated"
    return fault.detail


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("broker", Broker("amqp://u:p@h:5672//")),
        ("broker", Broker("redis+socket:///tmp/r.sock")),
        ("broker", Broker("amqp://u:p@a;amqp://u:p@b:5673//")),
        ("result_backend", "mongodb://a:27017,b:27018/results"),
        ("result_backend", "redis://h/1"),
        ("result_backend", "disabled://"),
        ("result_backend", "db+postgresql://h/x"),
        ("pool", "gevent"),
        ("min_concurrency", 1),
        ("max_concurrency", 500),
        ("arguments", "-l DEBUG"),
        ("extra_config", "task_acks_late=1"),
        ("is_enabled", False),
        ("celery_app", "proj"),
        ("celery_app", "celery-worker"),
        ("result_backend", "django-db"),
        ("result_backend", "proj.results:Backend"),
        ("pool", "custom"),
        ("celery_app", "proj.celery:make.app"),
        ("workdir", "/srv/proj dir"),
        ("python", "/opt/venv/bin/python3.12"),
        ("env", {"A_1": "x\ny", "_": ""}),
        ("env", (("A", "1"),)),
        ("labels", "zone=a,disk=ssd"),
        ("labels", {"zone": "a"}),
        ("queues", ["a", "an application's/queue"]),
        ("queues", ()),
        ("restart_order", "stop-first"),
        ("disabled_additions", ["cancel", "Event_Batches"]),
        *(("stop_timeout", seconds) for seconds in (0, 2.5, 365 * 86_400)),
    ],
)
def test_takes_what_is_right(name, value):
    check_changes({name: value})
    check_changes({name: None})


@pytest.mark.parametrize(
    ("name", "value", "expected"),
    [
        ("broker", "amqp://h", "must be a broker"),
        ("broker", Broker("memory://"), "only inside one process"),
        ("broker", Broker("ampq://h"), "did you mean amqp?"),
        ("broker", Broker("os:system://h"), "must be a URL"),
        ("broker", Broker("h:5672"), "must be a URL"),
        ("broker", Broker("amqp://u:hush/b@h"), "percent-encode"),
        ("broker", Broker("amqp://a;redi://b"), "did you mean redis"),
        ("broker", Broker("mongodb://a:1,b:2/db"), "a URL for each"),
        ("broker", Broker("amqp://a;memory://b"), "name a real broker"),
        ("broker", Broker("SQS://key:hush/b+c@"), "percent-encode"),
        ("broker", Broker("rediscluster://h/0"), "hash tag"),
        ("broker", Broker("amqp://u:hush @h"), "%20"),
        ("broker", Broker("amqp://" + "h" * 3000), "at most"),
        ("broker", Broker(cast(str, 7)), "must be a text"),
        ("result_backend", "os.path+x://h", "not a result backend"),
        ("result_backend", "redis://:hush/1@h:6379/0", "must be a URL"),
        ("result_backend", 7, "must be a text"),
        ("result_backend", "redis://\n", "control character"),
        ("pool", "processes", "must be one of prefork"),
        ("pool", 3, "must be one of"),
        ("min_concurrency", 0, "from 1 to"),
        ("max_concurrency", 100_001, "from 1 to"),
        ("max_concurrency", True, "whole number"),
        ("max_concurrency", "4", "whole number"),
        ("arguments", "--pool=solo", "parameter pool"),
        ("arguments", [], "must be a text"),
        ("extra_config", "worker_pool=solo", "parameter pool"),
        ("extra_config", 3, "must be a text"),
        ("is_enabled", 1, "true or false"),
        ("celery_app", "proj.celery:app()", "module:attribute"),
        ("celery_app", "proj; rm", "module:attribute"),
        ("celery_app", "a" * 300, "at most"),
        ("workdir", "proj", "absolute"),
        ("workdir", "/a/../b", "contain '..'"),
        ("python", "~/bin/python", "absolute"),
        ("python", "/bin/\0sh", "control character"),
        ("env", "A=1", "a list or a map"),
        ("env", {"A": 1}, "from names to texts"),
        ("env", ["AB"], "from names to texts"),
        ("env", {"A=B": "x"}, "not a name for a variable"),
        ("env", {"A": "\0"}, "is not allowed in a variable"),
        ("env", {"A": "\ud800"}, "is not allowed in a variable"),
        ("celery_app", "-A", "module:attribute"),
        ("env", {"CYME_WORKER": "x"}, "reserved for Cyme"),
        ("env", {f"A{n}": "" for n in range(300)}, "at most 256"),
        ("env", {"A": "x" * 40_000}, "longer than"),
        ("labels", "zone", "such as zone=a"),
        ("labels", {"zone": "b c"}, "not a valid label"),
        ("queues", "a", "must be a list"),
        ("queues", ["dq.x"], "direct queues"),
        ("queues", [3], "list of names"),
        ("queues", ["q"] * 300, "at most 256"),
        *(
            ("stop_timeout", value, "number of seconds from 0")
            for value in (-1, "30", True, float("nan"), 1e9)
        ),
        ("disabled_additions", ["limit"], "has no 'limit'; choose from cancel, "),
        ("restart_order", "never", "one of start-first, stop-first"),
        ("max_concurency", 3, "did you mean max_concurrency?"),
    ],
)
def test_refuses_what_is_wrong_and_explains_what_would_be_right(name, value, expected):
    assert expected in _refusal(name, value)


def test_reports_all_faults_at_once():
    with pytest.raises(InvalidRequest) as caught:
        check_changes({"pool": "x", "is_enabled": 3, "queues": [], "odd": 1})
    assert [fault.parameter for fault in caught.value.faults] == ["pool", "is_enabled", "odd"]


# --- together ------------------------------------------------------------------------------------


def _together(**spec):
    app, mine = records.app(), records.instance(**spec)
    check_spec(mine.spec.over(app.spec), effective_spec(mine, app, None))


@pytest.mark.parametrize(
    "spec",
    [
        {},
        {"max_concurrency": 5},
        {"min_concurrency": 5},
        {"min_concurrency": 2, "max_concurrency": 5, "pool": "gevent"},
        {"max_concurrency": 5, "pool": "threads"},
        {"max_concurrency": 5, "min_concurrency": 5, "pool": "threads"},
        {"pool": "solo"},
        {"pool": "solo", "min_concurrency": 1, "max_concurrency": 1},
    ],
)
def test_takes_limits_that_go_together(spec):
    _together(**spec)


@pytest.mark.parametrize(
    ("spec", "parameter", "expected"),
    [
        ({"min_concurrency": 5, "max_concurrency": 2}, "min_concurrency", "is greater than"),
        ({"max_concurrency": 2, "pool": "solo"}, "max_concurrency", "maximum of pool solo"),
        ({"max_concurrency": 2000}, "max_concurrency", "maximum of pool prefork"),
        (
            {"min_concurrency": 2, "max_concurrency": 5, "pool": "threads"},
            "min_concurrency",
            "cannot change its concurrency while it runs",
        ),
        ({"arguments": "--sit=vienna"}, "arguments", "is not an option of celery worker"),
    ],
)
def test_refuses_what_contradicts_the_rest(spec, parameter, expected):
    with pytest.raises(InvalidRequest) as caught:
        _together(**spec)
    assert caught.value.faults[0].parameter == parameter
    assert expected in caught.value.faults[0].detail


# --- who may -------------------------------------------------------------------------------------


def test_an_operator_chooses_everything_but_code():
    changes = {
        "pool": "solo",
        "arguments": "-B",
        "extra_config": "task_acks_late=1",
        "result_backend": "redis://h",
        "broker": Broker("amqp://u:p%40ss@h?heartbeat=10&ssl_cert_reqs=required"),
    }
    assert role_needed(changes) == (Role.OPERATOR, "")
    assert role_needed({"arguments": None, "result_backend": None})[0] is Role.OPERATOR
    for url in ("sentinel://h:26379/0", "rediss://[::1]/3"):
        assert role_needed({"broker": Broker(url)})[0] is Role.OPERATOR, url


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({"celery_app": None}, "celery_app"),
        ({"workdir": "/tmp"}, "workdir"),
        ({"python": "/bin/python3"}, "python"),
        ({"env": {}}, "env"),
        ({"masked_keys": None}, "which arguments of tasks are masked"),
        ({"show_arguments": True}, "arguments of tasks, which may contain secrets"),
        ({"arguments": "--include a"}, "--include in arguments"),
        ({"extra_config": "worker_consumer=a:B"}, "worker_consumer in extra_config"),
        ({"result_backend": "db+sqlite:////tmp/x"}, "a result_backend of the kind db"),
        ({"result_backend": "redis+socket:///tmp/x"}, "a result_backend of the kind redis+socket"),
        ({"result_backend": "redis://h?credential_provider=a.b"}, "'credential_provider' in the"),
        ({"result_backend": "redis://h?x&connection_class=a.b"}, "'connection_class' in the URL"),
        *(
            ({"broker": Broker(url)}, expected)
            for url, expected in (
                ("redis://h;redis+socket:///tmp/x", "a broker of the kind redis+socket"),
                ("pgmq://h", "a broker of the kind pgmq"),
                ("redis://socket%3A%2F%2F%2Ftmp%2Fx%3Fcredential_provider%3Da.b", "percent-encode"),
                ("redis://h?credential_provider=a.b", "'credential_provider' in the URL of broker"),
                ("redis://h?%63redential_provider=a.b", "'credential_provider' in the URL"),
                ("rediss://h?ssl_ca_certs=/dev/zero", "'ssl_ca_certs' in the URL"),
                ("amqp://h?transport=a.b", "'transport' in the URL"),
            )
        ),
    ],
)
def test_only_an_administrator_chooses_code_and_files_and_shows_arguments(changes, expected):
    check_changes(changes)
    role, kind = role_needed(changes)
    assert role is Role.ADMIN
    assert expected in kind


# --- whatever comes ------------------------------------------------------------------------------

_anything = (
    st.none()
    | st.booleans()
    | st.integers()
    | st.floats()
    | st.text(max_size=30)
    | st.binary(max_size=5)
    | st.lists(st.text(max_size=5) | st.integers() | st.tuples(st.text(), st.text()), max_size=3)
    | st.dictionaries(st.text(max_size=5), st.text(max_size=5) | st.integers(), max_size=3)
    | st.text(max_size=30).map(Broker)
    | st.builds(
        lambda scheme, rest: Broker(f"{scheme}://{rest}"),
        st.sampled_from(sorted(BROKER_SCHEMES)),
        st.text(max_size=10),
    )
)


@given(st.dictionaries(st.sampled_from([*WorkerSpec.__slots__, "queues", "odd"]), _anything))
def test_refuses_or_accepts_anything(changes):
    try:
        check_changes(changes)
    except InvalidRequest:
        return
    assert "odd" not in changes
    assert role_needed(changes)[0] in (Role.OPERATOR, Role.ADMIN)


@pytest.mark.parametrize(
    "spec", [{"result_backend": "django-db"}, {"env": (("CELERY_BROKER_URL", "redis://b"),)}]
)
def test_some_values_need_an_application_that_reads_them(spec):
    _together(celery_app="shop", **spec)
    with pytest.raises(InvalidRequest, match="celery_app"):
        _together(**spec)


def test_a_pool_may_be_spelt_in_other_ways():
    assert [pool_name(each) for each in ("Gevent ", "processes")] == ["gevent", "prefork"]


@pytest.mark.parametrize(
    ("command", "why"),
    [
        (" ", "must be a command"),
        ("shop 'work", "check its quotes"),
        ("MODE=1 shop work", "set variables in env"),
        ("shop migrate && shop work", "no shell runs it"),
        ('shop work -Q "$QUEUES"', "no shell runs it"),
        ("shop work -b redis://:hush@cache/0", "contains a password"),
    ],
)
def test_a_worker_command_is_one_program_without_secrets(command, why):
    check_changes({"worker_command": "shop work --filter 'a|$b' \"c&d\""})
    with pytest.raises(InvalidRequest, match=why):
        check_changes({"worker_command": command})


@pytest.mark.parametrize("arguments", ["--config=a", "--loader a", "--pool-start-method=spawn"])
def test_options_that_a_worker_command_defeats_are_refused(arguments):
    spec = WorkerSpec(worker_command="shop work", arguments=arguments)
    with pytest.raises(InvalidRequest, match="cannot be used with worker_command"):
        check_spec(spec, spec)


def test_masked_keys_are_separated_by_commas():
    check_changes({"masked_keys": "iban, card_number"})
    with pytest.raises(InvalidRequest, match="with commas"):
        check_changes({"masked_keys": "iban card"})
