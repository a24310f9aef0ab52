"""Turns Flower's options into the variables of a branch, or refuses them."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from cyme.cli.exits import BadUsage
from cyme.cli.flower.options import IDLE, OPEN_API, STORE, Options, is_off, value_of

USUAL_PORT: Final = "5555"

#: The options that become a variable as they are.
_SAME: Final = {
    "basic_auth": "CYME_BASIC_AUTH",
    "certfile": "CYME_TLS_CERT",
    "keyfile": "CYME_TLS_KEY",
    "log_file_prefix": "CYME_LOGFILE",
    "purge_offline_workers": "CYME_FLOWER_PURGE",
    "read_only": "CYME_READ_ONLY",
    "unix_socket": "CYME_UNIX_SOCKET",
    "url_prefix": "CYME_URL_PREFIX",
    OPEN_API: "CYME_FLOWER_OPEN_API",
    STORE: "CYME_STORE",
}
#: Those whose value is changed on the way.
_CHANGED: Final = {
    "address": "CYME_ADDRESS",
    "port": "CYME_ADDRESS",
    "logging": "CYME_LOGLEVEL",
    "task_runtime_metric_buckets": "CYME_FLOWER_BUCKETS",
}


def check(options: Options) -> None:
    """Raise ``BadUsage`` for options with which the watch would be more open than Flower."""
    if value_of(options, "auth"):
        raise BadUsage(
            f"{options['auth'].source}: Cyme has no OAuth login of its own, and does not start "
            "without the protection that you ask for. Put a proxy such as oauth2-proxy in front of "
            "it (docs/howto/proxy.rst), and then remove this option."
        )
    logins = options.get("basic_auth")
    if logins and logins.source and not all(map(_is_login, logins.value.split(","))):
        raise BadUsage(
            f"{logins.source} must be USER:PASSWORD, or several of these with commas. It may have "
            "been made from a variable that is not set."
        )
    tls_files = [value_of(options, "certfile"), value_of(options, "keyfile")]
    if any(tls_files) and not all(tls_files):
        raise BadUsage("TLS needs both --certfile and --keyfile.")


def variables_of(options: Options) -> dict[str, str]:
    variables = {"CYME_FLOWER": "1", "CYME_PUBLIC": "1"}
    variables["CYME_ADDRESS"] = f"{_host(options)}:{_port(options)}"
    for name, variable in _SAME.items():
        if (value := value_of(options, name)) and not _why_idle(name, value, options):
            variables[variable] = value
    if is_off(options, "enable_events"):
        variables["CYME_WITHOUT_TASK_EVENTS"] = "1"
    if is_off(options, "persistent"):
        variables["CYME_TASK_HISTORY_DAYS"] = "0"
    if bounds := _finite_bounds(options):
        variables["CYME_FLOWER_BUCKETS"] = ", ".join(bounds)
    if level := _log_level(options):
        variables["CYME_LOGLEVEL"] = level
    return variables


def sources_of(options: Options) -> dict[str, str]:
    """Return where the user has set the value of each variable."""
    names = {**_SAME, **_CHANGED}
    sources: dict[str, list[str]] = {}
    for name in (each for each in names if value_of(options, each)):
        sources.setdefault(names[name], []).append(options[name].source)
    return {variable: " or ".join(each) for variable, each in sources.items()}


def defaults_of(options: Options) -> dict[str, str]:
    """Return the variables that the user's own override."""
    shows_arguments = "0" if value_of(options, "format_task") else "1"
    # As Flower, the watch answers under any name, without TLS.
    return {
        "CYME_ALLOWED_HOST": "*",
        "CYME_INSECURE": "1",
        "CYME_WATCH_SHOW_ARGUMENTS": shows_arguments,
    }


def notes(options: Options) -> Iterator[str]:
    """Yield a line for each option that has no effect, or one that a user must know of."""
    for name, (value, source) in options.items():
        if reason := _why_idle(name, value, options):
            yield f"{source} has no effect: {reason}."
    if value_of(options, OPEN_API) and not value_of(options, "basic_auth"):
        yield f"{options[OPEN_API].source} opens /api/ to everybody who can reach the port."
    if value_of(options, "format_task"):
        yield (
            f"{options['format_task'].source} is not called. It may hide secrets, so Cyme records "
            "arguments and results only with CYME_WATCH_SHOW_ARGUMENTS=1."
        )


def _why_idle(name: str, value: str, options: Options) -> str:
    if name == "port" and _is_of_service(value):
        return "it is the address that Kubernetes or Docker sets for a service named flower"
    if name in {"certfile", "keyfile"} and value_of(options, "unix_socket"):
        return "neither Flower nor Cyme serves TLS at a Unix socket"
    if name == "db" and not value_of(options, "persistent"):
        return "it needs --persistent"
    return IDLE.get(name, "") if value else ""


def _is_login(text: str) -> bool:
    user, _, password = text.partition(":")
    return bool(user and password)


def _is_of_service(port: str) -> bool:
    return port.startswith("tcp://")


def _port(options: Options) -> str:
    port = value_of(options, "port").strip()
    if not port or _is_of_service(port):
        return USUAL_PORT
    if not port.isdecimal():
        raise BadUsage(f"{options['port'].source} must be the number of a port.")
    return port


def _host(options: Options) -> str:
    """Flower listens on all addresses by default, and on all that a name has."""
    host = value_of(options, "address").strip().strip("[]")
    if not host:
        return "[::]"
    if host == "localhost":
        return "127.0.0.1"
    return f"[{host}]" if ":" in host else host


def _finite_bounds(options: Options) -> list[str]:
    bounds = value_of(options, "task_runtime_metric_buckets").split(",")
    return [each for each in bounds if each and "inf" not in each.lower()]


def _log_level(options: Options) -> str:
    level = value_of(options, "logging").lower()
    if value_of(options, "debug") and level in {"", "info"}:
        return "debug"
    return {"none": "critical", "warn": "warning"}.get(level, level)
