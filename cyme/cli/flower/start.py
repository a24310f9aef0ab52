"""Gathers the options from all their sources, and returns the environment of the watch."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from cyme.base.text.urls import masked
from cyme.cli import messages
from cyme.cli.exits import BadUsage
from cyme.cli.flower import airflow, translation
from cyme.cli.flower.celery_options import passed_on, source_of, with_variables
from cyme.cli.flower.directories import directory_variables
from cyme.cli.flower.options import of_command_line, of_variables, value_of
from cyme.controller.application.launch_variables import SETS_BROKER
from cyme.errors import SettingsError
from cyme.store.watch_directories import flower_name

_USUAL_FILE: Final = "flowerconfig.py"

#: Without ``-A``, Celery makes an application that reads the module ``celeryconfig``.
_DEFAULT_APP: Final = "celery:current_app"
_DEFAULT_BROKER: Final = "amqp://guest:guest@localhost:5672//"
_BROKER_VARIABLES: Final = ("CELERY_BROKER_URL", "CYME_BROKER", airflow.BROKER)


def watch_environment(
    before: Mapping[str, str], words: Sequence[str], inherited: Mapping[str, str]
) -> dict[str, str]:
    """Return the variables of the watch, and print a line for each option without an effect.

    Args:
        before: The options of ``celery`` that precede the word ``flower``.
        words: All that follows it.
    """
    line = of_command_line(words)
    celery = _with_misplaced(with_variables(before, inherited), line.misplaced, inherited)
    for flag in line.unknown:
        messages.warn(f"{flag} has no effect: Flower 2.2 has no such option.")
    if "workdir" in celery:
        _enter(celery["workdir"])
    environ = {**inherited, **passed_on(celery)}
    app = celery.get("app") or _default_app(celery, environ)
    of_airflow = airflow.options_of(environ)
    options = of_airflow | of_variables(environ) | line.options
    python = ""
    handed_over: dict[str, str] = {}
    has_file = _has_file(value_of(options, "conf") or _USUAL_FILE)
    if app or has_file:
        from cyme.cli.flower import application  # noqa: PLC0415 - slow to import

        python = application.interpreter(app, environ)
        conf = value_of(line.options, "conf")
        defaults = of_airflow | line.options
        own = _environment_of_application(environ, celery)
        read, handed_over = application.read_options(python, app, conf, own, defaults)
        options = {**read, **line.options}
    if not value_of(options, "basic_auth"):
        airflow.check_no_password_is_missed(environ)
    translation.check(options)
    variables = translation.variables_of(options)
    messages.warn(*translation.notes(options))
    sources = translation.sources_of(options)
    if app:
        variables |= _of_application(app, python, celery) | handed_over
    else:
        variables |= _of_broker(environ, source_of("result_backend", before, inherited))
    sources["CYME_BROKER"] = source_of("broker", before, inherited) or _broker_source(inherited)
    _check_values(variables, sources)
    # The name survives a new password, and differs between two Flowers on one machine.
    port = variables.get("CYME_UNIX_SOCKET") or variables["CYME_ADDRESS"].rpartition(":")[2]
    name = flower_name(masked(variables.get("CYME_BROKER", "")), app, port)
    variables |= directory_variables(name, port, options, environ)
    for unwanted in ("CYME_BROKER", "CYME_WATCH_PYTHON"):  # each fits only one of the two cases
        environ.pop(unwanted, None)
    return {"CYME_CLUSTER": name, **translation.defaults_of(options), **environ, **variables}


def _with_misplaced(
    celery: dict[str, str], misplaced: Mapping[str, str], environ: Mapping[str, str]
) -> dict[str, str]:
    """Flower 0.9 reads Celery's options after ``flower``, and later versions ignore them there."""
    if "app" in misplaced and airflow.is_in_use(environ):
        raise BadUsage(
            "Airflow's -A is a password, and Celery's an application. Write --basic-auth for the "
            "first, and put the second before the word flower."
        )
    if not ("app" in celery or "broker" in celery or environ.get("CELERY_BROKER_URL")):
        return with_variables(misplaced, {}) | celery
    for name in misplaced:
        flag = f"--{name.replace('_', '-')}"
        messages.warn(f"{flag} has no effect: Celery's options belong before the word flower.")
    return celery


def _has_file(conf: str) -> bool:
    """Return whether the configuration file exists. Flower 2.0 needs none with the usual name."""
    if Path(conf).exists():
        return True
    if Path(conf).name != _USUAL_FILE:  # it may be the one with the password
        raise BadUsage(
            f"The configuration file {conf} does not exist. Create it, or leave --conf out."
        )
    if conf != _USUAL_FILE:
        messages.warn(f"{conf} does not exist, so no password or other option of it applies.")
    return False


def _check_values(variables: Mapping[str, str], sources: Mapping[str, str]) -> None:
    """Refuse a value here, because the watch would name a variable that the user has not set."""
    from cyme.branch.settings.sources import check_variable  # noqa: PLC0415 - Windows cannot import it

    try:
        for variable in sorted(variables.keys() & sources.keys()):
            check_variable(variable, variables[variable], sources[variable])
    except SettingsError as exc:
        raise BadUsage(exc.detail) from None


def _enter(directory: str) -> None:
    try:
        os.chdir(directory)
    except OSError as exc:
        raise BadUsage(f"--workdir: cannot change to {directory} ({exc.strerror}).") from None


def _default_app(celery: Mapping[str, str], environ: Mapping[str, str]) -> str:
    """Return Celery's default application if something configures it; else an empty string."""
    places = [".", *environ.get("PYTHONPATH", "").split(os.pathsep)]
    has_module = any(Path(each, "celeryconfig.py").is_file() for each in places)
    return _DEFAULT_APP if has_module or "config" in celery or "loader" in celery else ""


def _environment_of_application(
    environ: Mapping[str, str], celery: Mapping[str, str]
) -> dict[str, str]:
    """Return the variables that the watch would give it. Cyme's own may contain passwords."""
    variables = {name: value for name, value in environ.items() if not name.startswith("CYME_")}
    return variables | SETS_BROKER if "broker" in celery else variables


def _of_application(app: str, python: str, celery: Mapping[str, str]) -> dict[str, str]:
    variables = {"CYME_WATCH_APP": app, "CYME_WATCH_PYTHON": python}
    if "broker" in celery:
        variables["CYME_BROKER"] = celery["broker"]
    return variables


def _of_broker(environ: Mapping[str, str], backend_source: str) -> dict[str, str]:
    variables = {"CYME_BROKER": environ.get(_broker_source(environ), _DEFAULT_BROKER)}
    if "://" in (backend := environ.get("CELERY_RESULT_BACKEND", "")):
        source = backend_source or "--result-backend"  # it may stand after the word flower
        try:
            _check_values({"CYME_RESULT_BACKEND": backend}, {"CYME_RESULT_BACKEND": source})
        except BadUsage as exc:  # Flower starts too, and fails only when it reads a result
            messages.warn(f"{exc.detail} Cyme starts without a result backend.")
        else:
            variables["CYME_RESULT_BACKEND"] = backend
    return variables


def _broker_source(environ: Mapping[str, str]) -> str:
    return next((each for each in _BROKER_VARIABLES if environ.get(each)), "--broker")
