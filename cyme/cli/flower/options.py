"""The options of Flower 2.2, and how its command line and its variables spell them.

All values are texts. A switch is ``1`` or empty, and a list has commas.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from cyme.cli import messages
from cyme.cli.exits import BadUsage
from cyme.cli.flower.celery_options import leading_options

PREFIX: Final = "FLOWER_"

#: Flower has no option for this, and reads it from the environment alone.
OPEN_API: Final = "unauthenticated_api"
#: Cyme's own option.
STORE: Final = "store"

_TRANSLATED: Final = (
    *("address", "port", "unix_socket", "url_prefix", "certfile", "keyfile"),
    *("auth", "basic_auth", "read_only"),
    *("conf", "db", "persistent", "format_task", "enable_events"),
    *("purge_offline_workers", "task_runtime_metric_buckets"),
    *("debug", "logging", "log_file_prefix"),
)

_OAUTH: Final = "it belongs to --auth, which is not set"
_OWN_PAGE: Final = "Cyme has its own page"
_OWN_LOG: Final = "CYME_LOG_SIZE and CYME_LOG_KEEP rotate the log"

#: The other options, each with the reason why it has no effect.
IDLE: Final = {
    "auth_provider": _OAUTH,
    "oauth2_key": _OAUTH,
    "oauth2_secret": _OAUTH,
    "oauth2_redirect_uri": _OAUTH,
    "auto_refresh": _OWN_PAGE,
    "natural_time": _OWN_PAGE,
    "tasks_columns": _OWN_PAGE,
    "broker_api": "Cyme reads the lengths of queues from the broker itself",
    "ca_certs": "neither Flower nor Cyme asks a client for its certificate",
    "cookie_secret": "Cyme does not sign its cookies with a shared secret",
    "inspect_timeout": "Cyme chooses how long it waits for workers",
    "max_tasks": "the history is on disk, and CYME_TASK_HISTORY_SIZE limits it",
    "max_workers": "Cyme remembers up to 2,000 workers",
    "state_save_interval": "Cyme writes the history continuously",
    "xheaders": "the audit always notes X-Forwarded-For",
    "log_to_stderr": "the log goes to standard error unless --log_file_prefix names a file",
    "log_file_max_size": _OWN_LOG,
    "log_file_num_backups": _OWN_LOG,
    "log_rotate_interval": _OWN_LOG,
    "log_rotate_mode": _OWN_LOG,
    "log_rotate_when": _OWN_LOG,
}

NAMES: Final = frozenset({*_TRANSLATED, *IDLE})

#: ``airflow celery flower`` has other names for these.
_FLAGS_OF_AIRFLOW: Final = {"hostname": "address", "flower_conf": "conf"}

_SWITCHES: Final = frozenset({
    "auto_refresh", "debug", "enable_events", "log_to_stderr", "natural_time", "persistent",
    "read_only", "xheaders", OPEN_API,
})  # fmt: skip

#: These keep somebody out, so ``cyme watch`` warns that it does not read their variables.
PROTECTING: Final = ("auth", "basic_auth", "certfile", "read_only", "unix_socket")

#: On the command line and in the configuration, all other words switch an option on.
_OFF: Final = frozenset({"false", "0", "f"})
_ON_IN_VARIABLE: Final = frozenset({"y", "yes", "t", "true", "on", "1"})
_OFF_IN_VARIABLE: Final = frozenset({"n", "no", "f", "false", "off", "0", ""})


class Option(NamedTuple):
    """A value, and where it is from: a flag, a variable, or a name in a file."""

    value: str
    source: str


Options = Mapping[str, Option]


class CommandLine(NamedTuple):
    """The words after ``flower``.

    Attributes:
        misplaced: Options of ``celery``, which belong before ``flower``.
        unknown: The flags that neither program has.
    """

    options: dict[str, Option]
    misplaced: dict[str, str]
    unknown: list[str]


def of_command_line(words: Sequence[str]) -> CommandLine:
    """Read options with any number of dashes before them, and dashes or underscores inside."""
    line = CommandLine({}, {}, [])
    rest = list(words)
    while rest:
        flag, equals, value = rest[0].partition("=")
        name = flag.lstrip("-").replace("-", "_")
        name = _FLAGS_OF_AIRFLOW.get(name, name)
        if name not in {*NAMES, STORE}:
            rest = _after_foreign(rest, line)
            continue
        del rest[0]
        if name in _SWITCHES:
            value = _switch(value.lower() not in _OFF)
        elif not equals:
            value = _next_value(flag, rest)
        line.options[name] = Option(value, flag)
    return line


def of_variables(environ: Mapping[str, str]) -> dict[str, Option]:
    options = {}
    for variable, value in environ.items():
        name = variable.removeprefix(PREFIX).lower()
        if variable.startswith(PREFIX) and name in {*NAMES, OPEN_API}:
            text = _switch_in(variable, value) if name in _SWITCHES else value
            options[name] = Option(text, variable)
    return options


def with_configuration(options: Options, values: Mapping[str, object], file: str) -> Options:
    """Add the values that a configuration file has assigned. None resets an option.

    The file cannot take a password away, because it often reads a variable that may be missing.
    """
    assigned = {}
    for name, value in values.items():
        source = f"{name} in {file}"
        if name == "basic_auth" and not value and value != "":
            assigned[name] = _without_password(options.get(name), value, source)
        else:
            assigned[name] = Option(_text_of(name, value, source), source)
    return {**options, **assigned}


def _without_password(other: Option | None, value: object, source: str) -> Option:
    if other is not None and other.value:
        messages.warn(f"{source} is {value!r}, so {other.source} applies.")
        return other
    if value is None:  # Flower refuses it too
        return Option("", source)
    messages.warn(f"{source} is empty, so everybody who reaches the port can read the page.")
    return Option("", "")


def value_of(options: Options, name: str) -> str:
    """Return the value of an option; empty if it is not set."""
    return options[name].value if name in options else ""


def is_off(options: Options, name: str) -> bool:
    """Return whether the user has switched an option off, and not only left it out."""
    return name in options and not options[name].value


def _after_foreign(words: list[str], line: CommandLine) -> list[str]:
    """Note the words at the start that are no option of Flower, and return the others."""
    for length in (1, 2):  # a value may be the next word
        misplaced, _ = leading_options(words[:length])
        if misplaced:
            line.misplaced.update(misplaced)
            return words[length:]
    if words[0].startswith("-"):
        line.unknown.append(words[0].partition("=")[0])
    return words[1:]


def _next_value(flag: str, words: list[str]) -> str:
    if not words or words[0].startswith("-"):
        raise BadUsage(f"{flag} needs a value, as in {flag}=VALUE.")
    return words.pop(0)


def _switch(is_on: bool) -> str:
    return "1" if is_on else ""


def _switch_in(variable: str, value: str) -> str:
    word = value.strip().lower()
    # A list in Compose keeps its quotes. Flower 0.9 starts with them, but they open no API.
    if not variable.lower().endswith(OPEN_API):
        word = word.strip("\"'")
    if word not in _ON_IN_VARIABLE | _OFF_IN_VARIABLE:
        raise BadUsage(f"{variable} must be true or false, without quotes.")
    return _switch(word in _ON_IN_VARIABLE)


def _text_of(name: str, value: object, source: str) -> str:
    if value is None:
        return ""
    if name in _SWITCHES:
        return _switch(str(value).lower() not in _OFF)
    if not isinstance(value, list):
        return str(value)
    items = [str(each) for each in value]
    if any("," in each for each in items):
        raise BadUsage(f"{source}: Cyme cannot take an item with a comma.")
    return ",".join(items)
