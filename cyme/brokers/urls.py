"""Moves settings that Celery cannot read from a broker's URL into the broker's options.

``?ssl_ca_certs=...`` and the like work for Redis alone. For AMQP they belong in ``broker_use_ssl``,
under other names. ``?master_name=...`` of a Sentinel belongs in ``broker_transport_options``. A
connection fails if the URL keeps them.

The paths of TLS files are relative to the application's directory. A worker runs there, so it gets
them unchanged. A branch makes them absolute when it connects.
"""

from __future__ import annotations

import json
from ast import literal_eval
from collections.abc import Mapping
from functools import lru_cache
from typing import Any
from urllib.parse import parse_qsl, unquote, urlencode, urlsplit, urlunsplit

from cyme.models.broker import RABBITMQ, REDIS
from cyme.models.records import Broker
from cyme.values import replace

_TLS_PREFIX = "ssl_"
_MASTER_NAME = "master_name"
#: The TLS options of py-amqp and redis-py that name files, without that prefix.
_FILES = frozenset({"ca_certs", "ca_path", "cafile", "capath", "certfile", "keyfile"})
_TOOL_FILES = {
    "ssl_ca_certs": "--cacert",
    "ssl_ca_path": "--cacertdir",
    "ssl_certfile": "--cert",
    "ssl_keyfile": "--key",
}

#: The ``ssl`` module's numbers for the names that Celery and redis-py accept.
_REQUIREMENTS = {
    "none": 0,
    "optional": 1,
    "required": 2,
    "cert_none": 0,
    "cert_optional": 1,
    "cert_required": 2,
}


@lru_cache(maxsize=1024)
def settled(broker: Broker) -> Broker:
    """Return the broker with such settings moved from its URL to its options."""
    tls: dict[str, object] = {}
    transport: dict[str, object] = {}
    urls = []
    for url in broker.url.split(";"):
        parts = urlsplit(url)
        query = parse_qsl(parts.query, keep_blank_values=True)
        moved = {name: value for name, value in query if _is_moved(Broker(url), name)}
        if moved:
            left = urlencode([(name, value) for name, value in query if name not in moved])
            url = urlunsplit(parts._replace(query=left))  # noqa: PLW2901 - the same URL, cleaned
        urls.append(url)
        target_options = transport if _MASTER_NAME in moved else tls
        target_options |= {
            name: value for name, value in _options(moved).items() if name not in target_options
        }
    options = broker.options
    if tls:
        options = replace(options, ssl=repr(tls))
    if transport:
        options = replace(options, transport=repr({**literal_eval(options.transport), **transport}))
    return replace(broker, url=";".join(urls), options=options)


@lru_cache(maxsize=1024)
def in_directory(broker: Broker, directory: str | None) -> Broker:
    """Return the broker with its application's directory, if it has a relative path."""
    placed = replace(broker, options=replace(broker.options, directory=directory or ""))
    return broker if with_absolute_paths(placed) == placed else placed


@lru_cache(maxsize=1024)
def with_absolute_paths(broker: Broker) -> Broker:
    """Return the broker as a process in any directory can connect to it."""
    options = broker.options
    directory = broker.options.directory
    if not directory:
        return broker
    ssl, transport = (
        repr(_absolute(literal_eval(each), directory)) for each in (options.ssl, options.transport)
    )
    return Broker(
        absolute_url(broker.url, directory), replace(options, ssl=ssl, transport=transport)
    )


def absolute_url(urls: str, directory: str) -> str:
    """Return a URL, or a list of them, with absolute paths of TLS files."""
    absolute_urls = []
    for url in urls.split(";"):
        address, _, query = url.partition("?")
        given = dict(parse_qsl(query, keep_blank_values=True))
        absolute = _absolute(given, directory)
        absolute_urls.append(url if absolute == given else f"{address}?{urlencode(absolute)}")
    return ";".join(absolute_urls)


def _absolute(value: Any, directory: str, name: object = "") -> Any:
    if isinstance(value, dict):
        return {key: _absolute(each, directory, key) for key, each in value.items()}
    is_path = isinstance(value, str) and str(name).removeprefix(_TLS_PREFIX) in _FILES
    return f"{directory}/{value}" if is_path and value[:1] not in ("", "/") else value


def worker_settings(broker: Broker) -> Mapping[str, str]:
    """Return the settings in a broker's URL as the command line of a worker takes them."""
    given = broker.options
    settled_options = settled(broker).options
    return {
        name: f"(json){json.dumps(literal_eval(after))}"
        for name, before, after in (
            ("broker_use_ssl", given.ssl, settled_options.ssl),
            ("broker_transport_options", given.transport, settled_options.transport),
        )
        if before != after
    }


def result_url(broker: Broker) -> str:
    """Return the URL of a Redis broker as Celery takes it for a result backend.

    A backend's ``rediss://`` URL must state whether certificates are verified. A broker's URL need
    not: it verifies them unless it has no TLS options at all.
    """
    url = settled(broker).url
    parts = urlsplit(url)
    names = {name for name, _ in parse_qsl(parts.query, keep_blank_values=True)}
    if parts.scheme != "rediss" or "ssl_cert_reqs" in names:
        return url
    verifies = any(name.startswith(_TLS_PREFIX) for name in names)
    needed = f"ssl_cert_reqs={'required' if verifies else 'none'}"
    return urlunsplit(parts._replace(query="&".join(filter(None, (parts.query, needed)))))


def tool_options(broker: Broker) -> tuple[str, ...]:
    """Return the options with which ``redis-cli`` reaches a broker. It asks for any password.

    There are none for Sentinel and for a list of URLs, which do not name the server in use.
    """
    if broker.kind is not REDIS or broker.scheme == "sentinel" or ";" in broker.url:
        return ()
    broker = with_absolute_paths(broker)
    parts = urlsplit(broker.url)
    words = ["-s", unquote(parts.path)]
    if broker.port is not None:
        words = ["-h", broker.hostname or "localhost", "-p", str(broker.port)]
    ssl = literal_eval(broker.options.ssl)
    if broker.scheme == "rediss" or ssl:
        given = (ssl if isinstance(ssl, dict) else {}) | dict(parse_qsl(parts.query))
        words += _tls_options(given)
    if broker.password:
        words.append("--askpass")
    if broker.userid:
        words += ["--user", broker.userid]
    return tuple(words)


def _tls_options(given: Mapping[str, object]) -> list[str]:
    words = ["--tls"]
    for name, option in _TOOL_FILES.items():
        words += [option, str(given[name])] if given.get(name) else []
    # Kombu verifies no certificate if the URL has no TLS options at all.
    has_options = any(name.startswith(_TLS_PREFIX) for name in given)
    required = given.get("ssl_cert_reqs", "required" if has_options else "none")
    if not _REQUIREMENTS.get(str(required).lower(), required):
        words.append("--insecure")
    return words


def _is_moved(broker: Broker, name: str) -> bool:
    if broker.scheme == "sentinel":
        return name == _MASTER_NAME
    return broker.kind is RABBITMQ and name.startswith(_TLS_PREFIX)


def _options(given: Mapping[str, str]) -> Mapping[str, object]:
    options: dict[str, object] = {}
    for name, value in given.items():
        match name.removeprefix(_TLS_PREFIX):
            case "cert_reqs":
                options["cert_reqs"] = _REQUIREMENTS.get(value.lower(), value)
            case "check_hostname" if value.lower() in {"false", "0", "no"}:
                continue
            case "check_hostname":
                options["server_hostname"] = None  # kombu then takes the host of the URL
            case other:
                options[other] = value
    return options
