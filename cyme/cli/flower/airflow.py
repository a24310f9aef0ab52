"""The settings from which ``airflow celery flower`` makes the options of Flower."""

from __future__ import annotations

import configparser
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from cyme.base.text.decoding import decoded
from cyme.cli.exits import BadUsage
from cyme.cli.flower.options import Option

PREFIX: Final = "AIRFLOW__CELERY__"
BROKER: Final = f"{PREFIX}BROKER_URL"
PASSWORD: Final = f"{PREFIX}FLOWER_BASIC_AUTH"

#: The keys of Airflow's section ``celery``, by the option that each becomes.
_KEYS: Final = {
    "address": "flower_host",
    "port": "flower_port",
    "url_prefix": "flower_url_prefix",
    "basic_auth": "flower_basic_auth",
}
#: These keys name a command or a secret that has the password.
_INDIRECT_KEYS: Final = ("flower_basic_auth_cmd", "flower_basic_auth_secret")


def is_in_use(environ: Mapping[str, str]) -> bool:
    return any(name.startswith(PREFIX) for name in environ)


def options_of(environ: Mapping[str, str]) -> dict[str, Option]:
    """Return the options in Airflow's variables and in its file."""
    settings = _settings(environ)
    return {name: settings[key] for name, key in _KEYS.items() if key in settings}


def check_no_password_is_missed(environ: Mapping[str, str]) -> None:
    """Raise ``BadUsage`` if only Airflow can read the password."""
    settings = _settings(environ)
    for key in _INDIRECT_KEYS:
        if key in settings:
            raise BadUsage(
                f"{settings[key].source}: only Airflow can read this password, and Cyme does not "
                f"start without it. Put the password itself into {PASSWORD}."
            )


def _settings(environ: Mapping[str, str]) -> dict[str, Option]:
    variables = {
        name.removeprefix(PREFIX).lower(): Option(value, name)
        for name, value in environ.items()
        if name.startswith(PREFIX) and value
    }
    return _settings_in_file(environ) | variables


def _settings_in_file(environ: Mapping[str, str]) -> dict[str, Option]:
    home = environ.get("AIRFLOW_HOME")
    file = environ.get("AIRFLOW_CONFIG") or (home and f"{home}/airflow.cfg")
    if not file:
        return {}
    parser = configparser.ConfigParser(interpolation=None, strict=False)
    try:
        parser.read_file(decoded(Path(file).expanduser().read_bytes()).splitlines())
    except OSError:  # Airflow does without the file too
        return {}
    except (configparser.Error, ValueError):  # its message may quote a line with a secret
        raise BadUsage(f"{file} may have Flower's password, and cannot be read.") from None
    keys = (*_KEYS.values(), *_INDIRECT_KEYS)
    values = {key: parser.get("celery", key, fallback="") for key in keys}
    # Airflow reads a doubled percent sign as one.
    return {
        key: Option(value.replace("%%", "%"), f"{key} in {file}")
        for key, value in values.items()
        if value
    }
