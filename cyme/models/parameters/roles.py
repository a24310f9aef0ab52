"""Decides which role a change of parameters needs. Only an admin chooses code or files."""

from __future__ import annotations

from collections.abc import Mapping
from urllib.parse import parse_qsl, urlsplit

from cyme.base.text.urls import urls_in
from cyme.models.access import Role
from cyme.models.parameters.schemes import (
    SAFE_BACKEND_SCHEMES,
    SAFE_BROKER_SCHEMES,
)
from cyme.models.records import Broker
from cyme.models.worker_options import (
    read_arguments,
)
from cyme.models.worker_settings import read_settings
from cyme.models.worker_spec import WORKER_PARAMETERS

#: Query options of a broker or backend URL that name neither code nor files. Celery passes all
#: options to the client's classes, which import some, such as ``credential_provider``.
SAFE_URL_OPTIONS = frozenset({
    "db", "health_check_interval", "heartbeat", "master_name", "retry_on_timeout",
    "socket_keepalive", "ssl", "ssl_cert_reqs", "ssl_check_hostname",
})  # fmt: skip


def role_needed(changes: Mapping[str, object]) -> tuple[Role, str]:
    """Return the lowest role that may make the changes, and the reason."""
    reasons = sorted(
        name
        for name, each in WORKER_PARAMETERS.items()
        if each.role is Role.ADMIN and name in changes
    )
    for name, read in (("arguments", read_arguments), ("extra_config", read_settings)):
        text = changes.get(name)
        if isinstance(text, str):
            reasons += [f"{item} in {name}" for item in read(text).admin_only]
    broker = changes.get("broker")
    backend = changes.get("result_backend")
    if isinstance(broker, Broker):
        reasons += _unsafe_in_urls("broker", broker.url, SAFE_BROKER_SCHEMES)
    if isinstance(backend, str):
        reasons += _unsafe_in_urls("result_backend", backend, SAFE_BACKEND_SCHEMES)
    if not reasons and changes.get("show_arguments"):
        return Role.ADMIN, "show the arguments of tasks, which may contain secrets,"
    if not reasons and "masked_keys" in changes:
        return Role.ADMIN, "choose which arguments of tasks are masked,"
    if not reasons and "links" in changes:
        return Role.ADMIN, "choose where the links of tasks lead,"
    if not reasons:
        return Role.OPERATOR, ""
    listed = ", ".join(reasons)
    return Role.ADMIN, f"set {listed}, which chooses what code runs or what files are used,"


def _unsafe_in_urls(parameter: str, text: str, safe: frozenset[str]) -> list[str]:
    """Return the parts of broker or result backend URLs that only an administrator may set."""
    reasons = [reason for url in urls_in(text) for reason in _unsafe_in_url(parameter, url, safe)]
    return list(dict.fromkeys(reasons))


def _unsafe_in_url(parameter: str, url: str, safe: frozenset[str]) -> list[str]:
    kind = url.partition("://")[0].lower()
    parts = urlsplit(url)
    reasons = []
    if kind not in safe:
        # No scheme with a '+' is safe: redis+socket names a file on this machine.
        reasons.append(f"a {parameter} of the kind {kind}")
    if "%" in parts.netloc.rpartition("@")[2]:
        # Kombu decodes the host, and follows it if the result is another URL.
        reasons.append(f"a {parameter} whose host is percent-encoded")
    given = {name for name, _ in parse_qsl(parts.query, keep_blank_values=True)}
    unsafe = sorted(given - SAFE_URL_OPTIONS)
    reasons += [f"{name!r} in the URL of {parameter}" for name in unsafe]
    return reasons
