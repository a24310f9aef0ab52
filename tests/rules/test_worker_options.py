import shlex

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cyme.errors import InvalidRequest
from cyme.models.access import Role
from cyme.models.worker_options import (
    ARGUMENTS_CHARS_MAX,
    OPTIONS,
    Arguments,
    OptionKind,
    check_added,
    own_without_beat,
    read_arguments,
    runs_beat,
    without_beat,
)


def _refusal(text):
    with pytest.raises(InvalidRequest) as caught:
        read_arguments(text)
    (fault,) = caught.value.faults
    assert fault.parameter == "arguments"
    return fault.detail


@pytest.mark.parametrize(
    ("text", "options"),
    [
        ("", ()),
        ("-l INFO", (("--loglevel", "INFO"),)),
        ("-linfo", (("--loglevel", "info"),)),
        ("--loglevel=DEBUG", (("--loglevel", "DEBUG"),)),
        ("--time-limit 1.5 -B", (("--time-limit", "1.5"), ("-B", None))),
        ("-BE", (("-B", None), ("-E", None))),
        ("-EOfair", (("-E", None), ("-O", "fair"))),
        ("--events --task-events", (("-E", None),)),
        ("--time-limit=1 --time-limit=2", (("--time-limit", "2"),)),
        ("--prefetch-multiplier=0", (("--prefetch-multiplier", "0"),)),
    ],
)
def test_reads_options_as_celery_does(text, options):
    assert read_arguments(text) == Arguments(options)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("--concurrency=3", "use the parameter max_concurrency instead"),
        ("-c3", "max_concurrency"),
        ("-P solo", "use the parameter pool instead"),
        ("--pool=os:system", "use the parameter pool instead"),
        ("--broker=amqp://me:hush@h//", "use the parameter broker instead"),
        ("-A proj", "celery_app"),
        ("--executable=/bin/sh", "python"),
        ("-Q a,b", "queues"),
        ("-n w1@h", "Cyme sets it"),
        ("-D", "watches the worker itself"),
        ("'--log file=x'", "is not an option of celery worker"),
        ("--time-limit=soon", "a number"),
        ("--time-limit", "not 'nothing'"),
        ("--time-limit=", "not 'nothing'"),
        ("--max-tasks-per-child=1.5", "a whole number"),
        ("--max-tasks-per-child=12345678901", "a whole number"),
        ("--max-tasks-per-child -B", "not '-B'"),
        ("--include -B", "not '-B'"),
        ("-O best", "one of default, fair"),
        ("--loglevel=\u0131nfo", "one of DEBUG, INFO"),
        ("--beat=yes", "takes no value"),
        ("--time-limit=1.x", "a number"),
        ("worker", "is not an option of celery worker"),
        ("-", "is not an option"),
        ("-- a=b", "extra_config"),
        ("task_acks_late=1", "extra_config"),
        ("'", "check its quotes"),
        ("-l\nINFO", "line break"),
        ("-B " * ARGUMENTS_CHARS_MAX, "at most"),
        ("-\u00fc", "is not an option"),
    ],
)
def test_refuses_what_it_does_not_know_and_explains_what_to_do(text, expected):
    assert expected in _refusal(text)


def test_no_secret_of_a_refused_option_is_repeated():
    assert "hush" not in _refusal("--broker=amqp://me:hush@h//")


def test_lists_which_options_only_an_administrator_may_give():
    arguments = read_arguments("--purge -s /tmp/x -B --include a,b --purge")
    assert arguments.admin_only == ("--purge", "-s", "--include")


@pytest.mark.parametrize(
    ("text", "options"),
    [
        ("--site=vienna", (("--site", "vienna"),)),
        ("--site vienna -B", (("--site", "vienna"), ("-B", None))),
        ("--dry_run --site=", (("--dry_run", None), ("--site", ""))),
        ("-Z 3 -BZ4", (("-Z", "4"), ("-B", None))),
    ],
)
def test_options_that_the_application_must_know_are_for_administrators(text, options):
    arguments = read_arguments(text)
    added = tuple(name for name, _ in options if name != "-B")
    assert arguments == Arguments(options, added, added)


def test_an_option_that_neither_celery_nor_the_application_knows_is_refused():
    check_added(read_arguments("--site=vienna -B"), ["--site"])
    with pytest.raises(InvalidRequest) as caught:
        check_added(read_arguments("--sit=vienna --time-limt=3 -z"), ["--site"])
    assert [fault.detail for fault in caught.value.faults] == [
        "--sit is not an option of celery worker; did you mean --site?",
        "--time-limt is not an option of celery worker; did you mean --time-limit?",
        "-z is not an option of celery worker",
    ]


def test_every_option_is_spelled_once():
    names = [name for option in OPTIONS for name in option.names]
    assert len(names) == len(set(names))
    assert all(option.instead for option in OPTIONS if option.role is None)
    assert all(option.choices for option in OPTIONS if option.kind is OptionKind.CHOICE)


_VALUES = {OptionKind.FLAG: None, OptionKind.INTEGER: "3", OptionKind.NUMBER: "1.5"}


def test_every_option_is_read_by_each_of_its_names():
    for option in OPTIONS:
        value = option.choices[0] if option.choices else _VALUES.get(option.kind, 'it\'s "a b"')
        for name in option.names if option.role is not None else ():
            words = [name] if value is None else [name, value]
            assert read_arguments(shlex.join(words)).options == ((option.names[0], value),)


@given(
    st.text(max_size=200)
    | st.lists(st.sampled_from(["-l", "--x=y", "-B", "'", '"', "\\", "=", "a"]))
)
def test_refuses_or_accepts_anything(text):
    try:
        arguments = read_arguments(text if isinstance(text, str) else " ".join(text))
    except InvalidRequest:
        return
    roles = {name: option.role for option in OPTIONS for name in option.names}
    roles |= dict.fromkeys(arguments.added, Role.ADMIN)
    assert all(roles[name] in (Role.OPERATOR, Role.ADMIN) for name, _ in arguments.options)


@pytest.mark.parametrize(
    ("text", "others"),
    [("-B", ""), ("-E --beat -l info", "-E --loglevel info"), ("-BE", "-E"), ("-E  -l info", None)],
)
def test_a_beat_is_seen_among_options_and_taken_out(text, others):
    assert runs_beat(text) is (others is not None)
    assert without_beat(text) == (text if others is None else others)
    assert not runs_beat(without_beat(text))
    assert not runs_beat(None)


@pytest.mark.parametrize(
    ("own", "of_app", "options"),
    [
        (None, "--time-limit 9", None),
        ("--time-limit 9", "-B", "--time-limit 9"),
        ("-B", None, None),
        (None, "-B --time-limit 9", "--time-limit 9"),
        (None, "-B", "--no-color"),  # no options at all would inherit the app's
    ],
)
def test_a_copy_neither_has_nor_inherits_a_beat(own, of_app, options):
    assert own_without_beat(own, of_app) == options
