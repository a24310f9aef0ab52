"""Masks secrets in free text, such as a worker's log or the error of an application.

A program may print its configuration anywhere. Cyme recognizes a secret there in two ways: by its
position in a URL, and by its value where Cyme gave that value to the program.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

from cyme.base.text.urls import MASK, masked_in, secrets_in

#: Shorter values are masked in URLs only. As bare words they would match ordinary text, and the
#: gaps would reveal them.
SECRET_CHARS_MIN = 8

_SECRET_WORDS = (
    "pass", "pw", "secret", "token", "key", "credential", "dsn", "auth", "private", "sig"
)  # fmt: skip

#: Shells and sessions set these to paths. Their names only look like those of secrets.
_PATHS = frozenset({"PWD", "OLDPWD", "SSH_AUTH_SOCK", "XAUTHORITY"})

#: This variable of Celery names a signal, and no signature.
_SIGNAL_VARIABLE = "REMAP_SIGTERM"

#: Transport options whose text values are not secret. Numbers are never secret.
_HARMLESS = frozenset(
    {"confirm_publish", "fanout_prefix", "global_keyprefix", "master_name", "queue_name_prefix",
     "queue_order_strategy", "region", "sep"}
)  # fmt: skip


def is_secret_name(name: str) -> bool:
    """Return whether a variable of this name is likely to contain a secret."""
    return name != _SIGNAL_VARIABLE and any(word in name.lower() for word in _SECRET_WORDS)


def is_secret(name: str, value: str) -> bool:
    """Return whether a variable is likely a secret. ``PWD`` is one unless it is a path."""
    return is_secret_name(name) and not (name in _PATHS and value.startswith("/"))


def secrets_of(env: Mapping[str, str], urls: Iterable[str | None] = ()) -> frozenset[str]:
    """Return the secret values in an environment and in some URLs.

    Each line of a secret counts by itself too, because logs are read line by line.
    """
    secrets = {value for name, value in env.items() if is_secret(name, value)}
    secrets |= {line.strip() for value in secrets for line in value.splitlines()}
    for text in (*env.values(), *urls):
        if text and "://" in text:
            secrets |= secrets_in(text)
    return frozenset(value for value in secrets if len(value) >= SECRET_CHARS_MIN)


def masked_text(text: str, secrets: Collection[str]) -> str:
    """Return a text with the given secrets, and the passwords in its URLs, masked."""
    return masked_in(without_values(text, secrets))


def without_values(text: str, secrets: Collection[str]) -> str:
    """Return a text with only the given secrets masked."""
    # One secret may contain another one.
    for secret in sorted(secrets, key=len, reverse=True):
        text = text.replace(secret, MASK)
    return text


def masked_value(value: object, secrets: Collection[str]) -> object:
    """Return a value of JSON with ``masked_text`` applied to all texts in it."""
    match value:
        case str():
            return masked_text(value, secrets)
        case Mapping():
            return {name: masked_value(each, secrets) for name, each in value.items()}
        case list() | tuple():
            return [masked_value(each, secrets) for each in value]
    return value


def masked_settings(value: object) -> object:
    """Return JSON with the secrets masked that their names or their places in URLs reveal."""
    match value:
        case Mapping():
            return {
                name: MASK
                if is_secret_name(name) and not _is_harmless(name, each)
                else masked_settings(each)
                for name, each in value.items()
            }
        case list():
            return [masked_settings(each) for each in value]
    return masked_value(value, ())


def harmless_options(options: Mapping[str, object]) -> dict[str, object]:
    """Return the options of a transport with every value masked that could be a secret."""
    return {name: value if _is_harmless(name, value) else MASK for name, value in options.items()}


def _is_harmless(name: str, value: object) -> bool:
    if isinstance(value, list | tuple):
        return all(_is_harmless(name, each) for each in value)
    return name in _HARMLESS or value is None or isinstance(value, bool | int | float)
