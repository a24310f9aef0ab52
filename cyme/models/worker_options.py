"""Options of ``celery worker`` that a user may give in ``arguments``.

Only the listed options of Celery are accepted, because its parsers convert some values into code.
The list was read from Celery 5.7's ``celery.bin.worker`` and ``celery.bin.celery``. An application
may add options (``app.user_options``). Cyme cannot know what those do, so only administrators may
set them.
"""

from __future__ import annotations

import difflib
import re
import shlex
from collections import deque
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from enum import StrEnum
from functools import lru_cache

from cyme.errors import Fault, InvalidRequest
from cyme.models.access import Role

PARAMETER = "arguments"

#: Maximum length of ``arguments``, in characters.
ARGUMENTS_CHARS_MAX = 4096


#: Only this many characters of an unknown name are compared with the known names.
NAME_CHARS_COMPARED = 64


class OptionKind(StrEnum):
    """The type of value of an option or a setting, worded to complete "takes ..."."""

    FLAG = "no value"
    INTEGER = "a whole number, 0 or more"
    NUMBER = "a number, 0 or more"
    BOOLEAN = "true or false"
    CHOICE = "one of"
    TEXT = "a text"
    JSON = "a JSON value"


@dataclass(frozen=True, slots=True, kw_only=True)
class Option:
    """One option of ``celery worker``."""

    names: tuple[str, ...]  # how it may be spelled; the first is how Cyme spells it
    kind: OptionKind = OptionKind.TEXT
    choices: tuple[str, ...] = ()
    role: Role | None = Role.OPERATOR  # who may set it; None if only Cyme sets it
    instead: str = ""  # for an option that Cyme sets: what to do instead


@dataclass(frozen=True, slots=True)
class Arguments:
    """The parsed parameter ``arguments``."""

    #: Spelling and value (None for a flag), each option once, in order.
    options: tuple[tuple[str, str | None], ...] = ()
    admin_only: tuple[str, ...] = ()
    #: The options that Celery does not have. The application must have added them.
    added: tuple[str, ...] = ()


_LOG_LEVELS = ("DEBUG", "INFO", "WARNING", "ERROR", "CRITICAL", "FATAL")


def _safe(*names: str, kind: OptionKind = OptionKind.FLAG, choices: tuple[str, ...] = ()) -> Option:
    return Option(names=names, kind=kind, choices=choices)


def _admin(*names: str, kind: OptionKind = OptionKind.TEXT) -> Option:
    return Option(names=names, kind=kind, role=Role.ADMIN)


def _managed(*names: str, instead: str, kind: OptionKind = OptionKind.TEXT) -> Option:
    return Option(names=names, kind=kind, role=None, instead=instead)


_USE = "use the parameter {} instead"
_OURS = "Cyme sets it for every instance"
_QUEUES = "use the parameter queues, or the consumers of the instance, instead"

#: Makes a worker run Celery beat.
BEAT = "-B"
#: Stands for no options, because an empty text inherits. It changes nothing in a log file.
_NO_OPTIONS = "--no-color"

OPTIONS: tuple[Option, ...] = (
    _safe("--loglevel", "-l", kind=OptionKind.CHOICE, choices=_LOG_LEVELS),
    _safe("-O", "--optimization", kind=OptionKind.CHOICE, choices=("default", "fair")),
    _safe("--prefetch-multiplier", kind=OptionKind.INTEGER),
    _safe("--disable-prefetch"),
    _safe("-E", "--task-events", "--events"),
    _safe("--time-limit", kind=OptionKind.NUMBER),
    _safe("--soft-time-limit", kind=OptionKind.NUMBER),
    _safe("--max-tasks-per-child", kind=OptionKind.INTEGER),
    _safe("--max-memory-per-child", kind=OptionKind.INTEGER),
    _safe("--pool-start-method", kind=OptionKind.CHOICE, choices=("fork", "spawn")),
    _safe("--without-gossip"),
    _safe("--without-mingle"),
    _safe("--without-heartbeat"),
    _safe("--heartbeat-interval", kind=OptionKind.INTEGER),
    _safe(BEAT, "--beat"),
    _safe("-C", "--no-color"),
    _safe("-q", "--quiet"),
    # The following options import code, read files that may contain code, change the worker's user,
    # or destroy messages at every restart.
    _admin("--include", "-I"),
    _admin("--scheduler"),
    _admin("-s", "--schedule-filename", "--schedule"),
    _admin("--loader"),
    _admin("--config"),
    _admin("--uid"),
    _admin("--gid"),
    _admin("--purge", "--discard", kind=OptionKind.FLAG),
    _managed("-A", "--app", instead=_USE.format("celery_app")),
    _managed("-b", "--broker", instead=_USE.format("broker")),
    _managed("--result-backend", instead=_USE.format("result_backend")),
    _managed("--workdir", instead=_USE.format("workdir")),
    _managed("--executable", instead=_USE.format("python")),
    _managed("-P", "--pool", instead=_USE.format("pool")),
    _managed("-c", "--concurrency", instead=_USE.format("max_concurrency")),
    _managed("--autoscale", instead="use max_concurrency and min_concurrency instead"),
    _managed("-Q", "--queues", instead=_QUEUES),
    _managed("-X", "--exclude-queues", instead=_QUEUES),
    _managed("-n", "--hostname", instead=_OURS),
    _managed("--pidfile", instead=_OURS),
    _managed("-f", "--logfile", instead=_OURS),
    _managed("-S", "--statedb", instead=_OURS),
    _managed("-D", "--detach", instead="Cyme watches the worker itself", kind=OptionKind.FLAG),
    _managed("--umask", instead="start cyme-branch with --umask instead"),
    _managed(
        "--skip-checks", instead="set CELERY_SKIP_CHECKS in env instead", kind=OptionKind.FLAG
    ),
    _managed("--version", "--help", instead="a worker that only prints does no work"),
)

#: The valid names of options that an application adds.
_NAME = re.compile(r"-[A-Za-z0-9]|--[A-Za-z0-9][A-Za-z0-9_.-]*")

_BY_NAME = {name: option for option in OPTIONS for name in option.names}


def read_arguments(text: str) -> Arguments:
    """Parse the options in a text with POSIX shell quoting. No shell ever runs the text."""
    words = split_words(PARAMETER, text, ARGUMENTS_CHARS_MAX, "words")
    options = list(_options(deque(words)))
    given = {option.names[0]: value for option, value in options}
    added = tuple(name for name in given if name not in _BY_NAME)
    return Arguments(tuple(given.items()), admin_only(option for option, _ in options), added)


@lru_cache(maxsize=1024)
def runs_beat(text: str | None) -> bool:
    """Return whether a worker with these options also runs Celery beat."""
    return text is not None and any(name == BEAT for name, _ in read_arguments(text).options)


def without_beat(text: str) -> str:
    """Return the options without the one that runs Celery beat."""
    if not runs_beat(text):
        return text
    others = (each for each in read_arguments(text).options if each[0] != BEAT)
    return shlex.join(word for option in others for word in option if word is not None)


def own_without_beat(own: str | None, of_app: str | None) -> str | None:
    """Return the options to set on an instance so that it neither has nor inherits a beat."""
    options = own or of_app or ""
    if not runs_beat(options):
        return own or None
    return without_beat(options) or (_NO_OPTIONS if runs_beat(of_app) else None)


def split_words(parameter: str, text: str, chars_max: int, what: str) -> list[str]:
    """Split one line as a POSIX shell does."""
    if len(text) > chars_max:
        detail = f"has {len(text)} characters; at most {chars_max} are allowed"
        raise InvalidRequest.of(parameter, detail)
    if not text.isprintable():
        detail = "contains a control character or a line break; write it on one line"
        raise InvalidRequest.of(parameter, detail)
    try:
        return shlex.split(text)
    except ValueError as exc:
        detail = f"cannot be split into {what} ({exc}); check its quotes"
        raise InvalidRequest.of(parameter, detail) from exc


def admin_only(options: Iterable[Option]) -> tuple[str, ...]:
    """Return the names of the options that only an administrator may give, each once."""
    return tuple(dict.fromkeys(each.names[0] for each in options if each.role is Role.ADMIN))


def check_added(arguments: Arguments, added: Collection[str]) -> None:
    """Check that the application has added every option that Celery does not have."""
    valid_names = [*_BY_NAME, *added]
    faults = [
        Fault(PARAMETER, f"{name} is not an option of celery worker{suggestion(name, valid_names)}")
        for name in arguments.added
        if name not in added
    ]
    if faults:
        details = "; ".join(fault.detail for fault in faults)
        raise InvalidRequest(f"{PARAMETER}: {details}", faults)


def _options(words: deque[str]) -> Iterator[tuple[Option, str | None]]:
    while words:
        word = words.popleft()
        if word.startswith("--") and len(word) > 2:  # noqa: PLR2004 - the two dashes
            yield _long(word, words)
        elif word.startswith("-") and word not in ("-", "--"):
            yield from _short(word, words)
        else:
            raise _fault(_not_an_option(word))


def _not_an_option(word: str) -> str:
    if word == "--" or "=" in word:
        return f"{word!r} is not an option; Celery settings belong in extra_config"
    return f"{word!r} is not an option of celery worker, nor the value of one"


def _long(word: str, words: deque[str]) -> tuple[Option, str | None]:
    name, equals, value = word.partition("=")
    if name not in _BY_NAME:
        return _added(name), value if equals else _value_behind(words)
    option = _known(name)
    if option.kind is OptionKind.FLAG:
        if equals:
            raise _fault(f"{name} takes no value")
        return option, None
    return option, checked_value(PARAMETER, name, value if equals else _next(words), option)


def _short(word: str, words: deque[str]) -> Iterator[tuple[Option, str | None]]:
    """Read ``-B``, ``-BE``, ``-lINFO`` or ``-l INFO``."""
    rest = word[1:]
    while rest:
        name = f"-{rest[0]}"
        rest = rest[1:]
        if name not in _BY_NAME:
            yield _added(name), rest or _value_behind(words)
            return
        option = _known(name)
        if option.kind is OptionKind.FLAG:
            yield option, None
        else:
            yield option, checked_value(PARAMETER, name, rest or _next(words), option)
            return


def _added(name: str) -> Option:
    if _NAME.fullmatch(name) is None:
        raise _fault(_not_an_option(name))
    return _admin(name)


def _next(words: deque[str]) -> str | None:
    return words.popleft() if words else None


def _value_behind(words: deque[str]) -> str | None:
    """Return the value of an option that only the application knows, None for a flag.

    ``celery worker`` accepts only options, so any other word is the previous option's value.
    """
    return words.popleft() if words and not words[0].startswith("-") else None


def _known(name: str) -> Option:
    option = _BY_NAME[name]
    if option.role is None:
        raise _fault(f"{name} cannot be given here: {option.instead}")
    return option


def checked_value(parameter: str, name: str, value: str | None, option: Option) -> str:
    """Return an option's value if it is of the option's kind."""
    if value and not value.startswith("-") and _fits(option, value):
        return value
    expected = f"{option.kind} {', '.join(option.choices)}".rstrip()
    raise InvalidRequest.of(parameter, f"{name} takes {expected}, not {value or 'nothing'!r}")


def _fits(option: Option, value: str) -> bool:
    match option.kind:
        case OptionKind.INTEGER:
            return is_integer(value)
        case OptionKind.NUMBER:
            return is_number(value)
        case OptionKind.CHOICE:
            # Some non-ASCII letters become ASCII letters in upper case.
            return value.isascii() and (value in option.choices or value.upper() in option.choices)
        case _:
            return True


def is_integer(value: str) -> bool:
    """Return whether ``value`` is a whole number, 0 or more, of at most nine digits."""
    return value.isascii() and value.isdigit() and len(value) <= 9  # noqa: PLR2004 - see above


def is_number(value: str) -> bool:
    """Return whether ``value`` is a decimal number, 0 or more."""
    whole, _, fraction = value.partition(".")
    return is_integer(whole) and (fraction == "" or is_integer(fraction))


def suggestion(name: str, known: Iterable[str]) -> str:
    """Return ``; did you mean ...?`` if a known name is similar, else an empty string."""
    close = difflib.get_close_matches(name[:NAME_CHARS_COMPARED], known, n=1)
    return f"; did you mean {close[0]}?" if close else ""


def raise_faults(faults: Sequence[Fault]) -> None:
    """Raise ``InvalidRequest`` with all faults, if there are any."""
    if faults:
        details = "; ".join(f"{fault.parameter}: {fault.detail}" for fault in faults)
        raise InvalidRequest(details, faults)


def _fault(detail: str) -> InvalidRequest:
    return InvalidRequest.of(PARAMETER, detail)
