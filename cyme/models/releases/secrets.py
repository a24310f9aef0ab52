"""A return to an earlier release keeps each secret that was replaced since.

The earlier secret may have leaked, and its server may refuse it by now.
"""

from __future__ import annotations

import re

from cyme.base.text.masking import is_secret
from cyme.base.text.urls import masked_in, parts_of, secrets_in
from cyme.models.records import WorkerSpec, env_map
from cyme.models.trust import urls_of, with_notes_of
from cyme.values import replace

#: A password in a connection string or a setting, such as ``host=db password=hush``.
_ASSIGNED = re.compile(
    r"(?i)((?:passw(?:or)?d|pwd|secret|token|(?:api|access|account|secret)_?key)=)[^\s;]*"
)


def replaced_secrets(then: WorkerSpec, now: WorkerSpec) -> list[str]:
    """Return the parameters and the variables, as ``env.NAME``, that have another secret now."""
    texts = _texts_of(now)
    names = [name for name, text in _texts_of(then).items() if _is_replaced(text, texts[name])]
    variables = env_map(now)
    for name, value in env_map(then).items():
        current = variables.get(name, value)
        if (value != current and is_secret(name, current)) or _is_replaced(value, current):
            names.append(f"env.{name}")
    return names


def _texts_of(spec: WorkerSpec) -> dict[str, str | None]:
    """Return the parameters that may have a URL or a password."""
    return {**urls_of(spec), "arguments": spec.arguments, "extra_config": spec.extra_config}


def _is_replaced(old: str | None, new: str | None) -> bool:
    if not old or not new or old == new:
        return False
    if _without_secrets(old) == _without_secrets(new):
        return True
    server = _server_in(old)
    return server is not None and server == _server_in(new) and _login_in(old) != _login_in(new)


def _server_in(text: str) -> object:
    parts = parts_of(text)
    return (parts.scheme, parts.hostname, parts.port) if parts.hostname else None


def _login_in(text: str) -> object:
    # Some services, such as Sentry, have their secret in the place of the user.
    return parts_of(text).username, secrets_in(text)


def _without_secrets(text: str) -> str:
    return _ASSIGNED.sub(r"\1", masked_in(text))


def with_secrets_of(spec: WorkerSpec, now: WorkerSpec) -> WorkerSpec:
    """Return an earlier spec with the present value wherever a secret was replaced."""
    names = replaced_secrets(spec, now)
    variables = env_map(now)
    env = tuple((it, variables[it] if f"env.{it}" in names else old) for it, old in spec.env or ())
    parameters = {name: getattr(now, name) for name in names if not name.startswith("env.")}
    return with_notes_of(replace(spec, env=env or spec.env, **parameters), spec, now)
