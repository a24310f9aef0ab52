"""Validates the parameters of an app, an instance or a queue.

For any input, a check either passes or raises ``InvalidRequest``. The error lists all faults of the
request.
"""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Mapping
from functools import partial
from typing import cast

from cyme.base.text.arguments import keys_in
from cyme.base.text.masking import masked_text
from cyme.base.text.sizes import size_form
from cyme.base.text.urls import check, parts_of, urls_in
from cyme.errors import Fault, InvalidRequest
from cyme.models import bundles
from cyme.models.application import Application
from cyme.models.fields import (
    PATH_CHARS_MAX,
    TEXT_CHARS_MAX,
    URL_CHARS_MAX,
    Kind,
    Parameter,
    choices_in,
)
from cyme.models.labels import read_labels
from cyme.models.names import DIRECT_QUEUE_PREFIX, check_name
from cyme.models.parameters.links import check_links
from cyme.models.parameters.schemes import (
    BROKER_SCHEMES,
    OTHER_BACKEND_SCHEMES,
    SAFE_BACKEND_SCHEMES,
)
from cyme.models.pools import pool_named
from cyme.models.records import Broker, WorkerSpec
from cyme.models.worker_options import (
    check_added,
    raise_faults,
    read_arguments,
    split_words,
    suggestion,
)
from cyme.models.worker_settings import read_settings
from cyme.models.worker_spec import WORKER_PARAMETERS

ENV_VARIABLES_MAX = 256
ENV_CHARS_MAX = 32_768
QUEUES_PER_INSTANCE_MAX = 256


#: Brokers on which no worker can run, each with the reason.
_UNUSABLE_BROKERS = {
    "memory": "memory:// works only inside one process; name a real broker",
    "rediscluster": (
        "Kombu has no transport for rediscluster://; use redis:// with a hash tag as the prefix of "
        'all keys, as in broker_transport_options = {"global_keyprefix": "{celery}"}'
    ),
}


_VARIABLE = re.compile(r"[A-Za-z_][A-Za-z0-9_]*\Z")
_VARIABLE_PATTERN = re.compile(r"[A-Za-z_*][A-Za-z0-9_*]*\Z")
_MASKED_KEY = re.compile(r"_*[^\W_][\w.-]*")
#: Celery imports a module by any name, such as ``celery-worker``.
_DOTTED = r"\w[\w-]*(\.\w[\w-]*)*"
_SYMBOL = re.compile(rf"{_DOTTED}(:[A-Za-z_]\w*(\.[A-Za-z_]\w*)*)?\Z")

#: A shell takes these parts of a command as they are, and acts on those signs.
_LITERAL = re.compile(r""""[^"$`]*"|'[^']*'|\\.""")
_OF_SHELLS = re.compile(r"[;&|<>`$]")

_NOT_WITH_COMMAND = {
    "--config": "the command has configured its application by then",
    "--loader": "the command has configured its application by then",
    "--pool-start-method spawn": "a spawned process would lack what the command has prepared",
}

_CONNECTION_VARIABLES = {
    "CELERY_BROKER_URL": "broker",
    "CELERY_BROKER_READ_URL": "broker",
    "CELERY_BROKER_WRITE_URL": "broker",
    "CELERY_RESULT_BACKEND": "result_backend",
}


def check_changes(changes: Mapping[str, object]) -> None:
    """Validate each parameter of an app or an instance. None resets one and is always valid."""
    faults: list[Fault] = []
    for name, value in changes.items():
        check = _CHECKS.get(name)
        if check is None:
            hint = suggestion(str(name), _CHECKS)
            faults.append(Fault(str(name), f"is not a parameter{hint}"))
            continue
        if value is None:
            continue
        try:
            check(value)
        except InvalidRequest as exc:
            faults += [Fault(name, fault.detail) for fault in exc.faults]
    raise_faults(faults)


def check_spec(
    spec: WorkerSpec, effective: WorkerSpec, application: Application | None = None
) -> None:
    """Validate the combination of parameters. ``effective`` is the spec with its defaults."""
    minimum = effective.min_concurrency or 1
    maximum = effective.max_concurrency or 1
    pool = pool_named(effective.pool)
    faults: list[Fault] = []
    try:
        check_options(spec, application)
    except InvalidRequest as exc:
        faults += exc.faults
    if spec.application_name is None:
        faults += _faults_without_application(spec)
    if spec.worker_command is not None:
        faults += _faults_with_command(spec)
    if effective.broker and effective.broker.kind.needs_local_channel and _changes_user(spec):
        detail = (
            f"--uid cannot be used on {effective.broker.kind.name}; run the branch as that user"
        )
        faults.append(Fault("arguments", detail))
    if minimum > maximum:
        detail = f"{minimum} is greater than max_concurrency, {maximum}"
        faults.append(Fault("min_concurrency", detail))
    if maximum > pool.concurrency_max:
        detail = (
            f"{maximum} is greater than {pool.concurrency_max}, the maximum of pool {pool.name}"
        )
        faults.append(Fault("max_concurrency", detail))
    if not pool.can_autoscale and spec.min_concurrency not in (None, maximum):
        detail = (
            f"pool {pool.name} cannot change its concurrency while it runs: leave this out, or "
            f"give it the value of max_concurrency, {maximum}"
        )
        faults.append(Fault("min_concurrency", detail))
    raise_faults(faults)


def _faults_without_application(spec: WorkerSpec) -> list[Fault]:
    """Return the faults of values that only the user's own application can read."""
    faults = [
        Fault("env", f"{name} needs a celery_app; without one, use the parameter {parameter}")
        for name, _ in spec.env or ()
        if (parameter := _CONNECTION_VARIABLES.get(name))
    ]
    if spec.result_backend is not None and "://" not in spec.result_backend:
        detail = "must be a URL, such as redis://host/1; a backend name needs a celery_app"
        faults.append(Fault("result_backend", detail))
    return faults


def _faults_with_command(spec: WorkerSpec) -> list[Fault]:
    """Return the faults of options that a worker command defeats."""
    words = " ".join((spec.arguments or "").replace("=", " ").split())
    return [
        Fault("arguments", f"{option} cannot be used with worker_command: {why}")
        for option, why in _NOT_WITH_COMMAND.items()
        if f" {option} " in f" {words} "
    ]


def _changes_user(spec: WorkerSpec) -> bool:
    """Only the user of the branch can use the local channel."""
    return any(word.partition("=")[0] == "--uid" for word in (spec.arguments or "").split())


def check_options(spec: WorkerSpec, application: Application | None) -> None:
    """Check that Celery or the application knows each ``celery worker`` option of a spec."""
    if application is not None or spec.application_name is None:
        added = application.worker_options if application is not None else ()
        check_added(read_arguments(spec.arguments or ""), added)


def uncontrolled(url: str) -> str:
    """Return why workers cannot be managed over a broker, empty if they can."""
    return next(filter(None, map(_UNUSABLE_BROKERS.get, _schemes(url))), "")


# --- one parameter each --------------------------------------------------------------------------


def _fault(detail: str) -> InvalidRequest:
    return InvalidRequest("", [Fault("", detail)])


def _text(value: object, chars_max: int) -> str:
    if not isinstance(value, str):
        raise _fault(f"must be a text, not {type(value).__name__}")
    _check_length(value, chars_max)
    if not value.isprintable():
        raise _fault("contains a control character or a line break")
    return value


def _check_length(text: str, chars_max: int) -> None:
    if len(text) > chars_max:
        raise _fault(f"has {len(text)} characters; at most {chars_max} are allowed")


def _check_broker(value: object) -> None:
    if not isinstance(value, Broker):
        raise _fault("must be a broker")
    # Check this first, because an unsupported broker is refused however its URL is written.
    if reason := uncontrolled(_text(value.url, URL_CHARS_MAX)):
        raise _fault(reason)
    _check_urls(value.url, BROKER_SCHEMES, "a kind of broker")
    if not parts_of(value.url).scheme:
        raise _fault("has several hosts with ports; write a URL for each, separated by ';'")


def _check_result_backend(value: object) -> None:
    text = _text(value, URL_CHARS_MAX)
    if _SYMBOL.match(text) is None:  # else a name or a class, which the application looks up
        _check_urls(text, SAFE_BACKEND_SCHEMES | OTHER_BACKEND_SCHEMES, "a result backend")


def _check_urls(text: str, valid_schemes: frozenset[str], what: str) -> None:
    """Check that each URL is valid and has a known scheme. Several URLs are a failover list."""
    if " " in text:
        raise _fault("contains a space; write it as %20")
    try:
        check(text)
    except ValueError as exc:
        raise _fault(str(exc)) from None
    for scheme in _schemes(text):
        if scheme not in valid_schemes:
            raise _fault(
                f"{scheme!r} is not {what} that Celery knows{suggestion(scheme, valid_schemes)}"
            )


def _schemes(text: str) -> list[str]:
    return [url.partition("://")[0].partition("+")[0].lower() for url in urls_in(text)]


def _check_read(read: Callable[[str], object], value: object) -> None:
    if not isinstance(value, str):
        raise _fault("must be a text")
    read(value)


def _check_switch(value: object) -> None:
    if not isinstance(value, bool):
        raise _fault("must be true or false")


def _check_celery_app(value: object) -> None:
    if _SYMBOL.match(_text(value, TEXT_CHARS_MAX)) is None:
        raise _fault("must be a module, or module:attribute, such as proj.celery:app")


def check_command(parameter: str, command: str) -> None:
    """Validate a command that Cyme runs without a shell."""
    try:
        _check_command(command, "python manage.py migrate", "program or script")
    except InvalidRequest as exc:
        raise InvalidRequest.of(parameter, exc.faults[0].detail) from None


def _check_bundle(value: object) -> None:
    if not bundles.is_name(_text(value, TEXT_CHARS_MAX)):
        raise _fault("must be the name of a bundle, as 'cyme deploy --from' prints it")


def _check_command(value: object, example: str, kind: str) -> None:
    text = _text(value, TEXT_CHARS_MAX)
    words = split_words("", text, TEXT_CHARS_MAX, "words")
    if not words or not words[0]:
        raise _fault(f"must be a command, such as {example!r}")
    if "=" in words[0]:
        raise _fault("begins with a variable, but no shell runs it; set variables in env")
    if match := _OF_SHELLS.search(_LITERAL.sub("", text)):
        raise _fault(f"contains {match[0]!r}, but no shell runs it; name one {kind}")
    if masked_text(text, ()) != text:
        raise _fault("contains a password; pass it in env, or in the parameter broker")


def _check_path(value: object) -> None:
    path = _text(value, PATH_CHARS_MAX)
    if not path.startswith("/"):
        raise _fault("must be an absolute path")
    if ".." in path.split("/"):
        raise _fault("must not contain '..'")


def _check_env(value: object) -> None:
    pairs = _pairs(value)
    if len(pairs) > ENV_VARIABLES_MAX:
        raise _fault(f"has {len(pairs)} variables; at most {ENV_VARIABLES_MAX} are allowed")
    if sum(len(name) + len(text) for name, text in pairs) > ENV_CHARS_MAX:
        raise _fault(f"is longer than {ENV_CHARS_MAX} characters")
    for name, text in pairs:
        if _VARIABLE.match(name) is None:
            raise _fault(f"{name!r} is not a name for a variable: use letters, digits and '_'")
        if any(char == "\0" or "\ud800" <= char <= "\udfff" for char in text):
            raise _fault(
                f"the value of {name} contains a character that is not allowed in a variable"
            )
        if name.startswith("CYME_"):
            raise _fault(f"{name} cannot be set here: the prefix CYME_ is reserved for Cyme")


def _check_unset_env(value: object) -> None:
    names = [_text(each, TEXT_CHARS_MAX) for each in _items(value)]
    if len(names) > ENV_VARIABLES_MAX:
        raise _fault(f"has {len(names)} names; at most {ENV_VARIABLES_MAX} are allowed")
    for name in names:
        if _VARIABLE_PATTERN.match(name) is None:
            raise _fault(f"{name!r} is not the name of a variable, or a pattern such as AWS_*")


def _check_masked_keys(value: object) -> None:
    for key in keys_in(_text(value, TEXT_CHARS_MAX)):
        if _MASKED_KEY.fullmatch(key) is None:
            raise _fault(f"{key!r} is not a key; separate keys with commas, as in iban,card")


def _pairs(value: object) -> list[tuple[str, str]]:
    """Return names with their texts, from a map or from pairs."""
    items = list(value.items() if isinstance(value, Mapping) else _items(value))
    pairs = []
    for item in items:
        match item:
            case (str(name), str(text)):
                pairs.append((name, text))
            case _:
                raise _fault("must be a map from names to texts")
    return pairs


def _check_queues(value: object) -> None:
    names = _items(value)
    if len(names) > QUEUES_PER_INSTANCE_MAX:
        raise _fault(f"has {len(names)} names; at most {QUEUES_PER_INSTANCE_MAX} are allowed")
    for name in names:
        if not isinstance(name, str):
            raise _fault("must be a list of names")
        # Applications may declare queues with names that Cyme would refuse for its own queues.
        if not name or name.startswith(DIRECT_QUEUE_PREFIX):
            check_name("queue", name)


def _items(value: object) -> list[object]:
    if not isinstance(value, list | tuple):
        raise _fault(f"must be a list or a map, not {type(value).__name__}")
    return list(value)


def _check(parameter: Parameter, value: object) -> None:
    """Check a value against its declaration, then against the parameter's own rules."""
    match parameter.kind:
        case Kind.CHOICE if value not in parameter.choices:
            raise _fault(f"must be one of {', '.join(parameter.choices)}")
        case Kind.CHOICES:
            _check_choices(parameter, value)
        case Kind.NUMBER | Kind.DURATION | Kind.SIZE:
            _check_number(parameter, value)
        case Kind.TEXT if isinstance(value, str):
            _check_length(value, parameter.limit or TEXT_CHARS_MAX)
    if check := _RULES.get(parameter.name) or _KINDS.get(parameter.kind):
        check(value)


def _check_choices(parameter: Parameter, value: object) -> None:
    words = choices_in([_text(each, TEXT_CHARS_MAX) for each in _items(value)])
    if unknown := [repr(word) for word in words if word not in parameter.choices]:
        raise _fault(f"has no {', '.join(unknown)}; choose from {', '.join(parameter.choices)}")


def _check_number(parameter: Parameter, value: object) -> None:
    is_whole = parameter.kind is not Kind.DURATION
    is_number = isinstance(value, int if is_whole else int | float) and not isinstance(value, bool)
    if not is_number or not parameter.least <= cast(float, value) <= (parameter.limit or math.inf):
        if parameter.kind is Kind.SIZE:
            raise _fault(f"must be {size_form(parameter.least, parameter.limit or 0)}")
        what = "a whole number" if is_whole else "a number of seconds"
        raise _fault(f"must be {what} from {parameter.least} to {parameter.limit}")


_KINDS: Mapping[Kind, Callable[[object], object]] = {
    Kind.TEXT: partial(_text, chars_max=TEXT_CHARS_MAX),
    Kind.FLAG: _check_switch,
    Kind.PATH: _check_path,
    Kind.BROKER: _check_broker,
    Kind.ENV: _check_env,
    Kind.LABELS: read_labels,
    Kind.LINKS: lambda value: check_links(dict(_pairs(value))),
}

#: The parameters whose values have a syntax of their own.
_RULES: Mapping[str, Callable[[object], object]] = {
    "result_backend": _check_result_backend,
    "arguments": partial(_check_read, read_arguments),
    "extra_config": partial(_check_read, read_settings),
    "celery_app": _check_celery_app,
    "worker_command": partial(
        _check_command, example="airflow celery worker", kind="Python program"
    ),
    "bundle": _check_bundle,
    "unset_env": _check_unset_env,
    "masked_keys": _check_masked_keys,
}

_CHECKS: Mapping[str, Callable[[object], object]] = {
    **{name: partial(_check, each) for name, each in WORKER_PARAMETERS.items()},
    "queues": _check_queues,
}
