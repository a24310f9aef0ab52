"""Contexts: named branches, stored in ``$XDG_CONFIG_HOME/cyme/config.toml``.

The file contains tokens, so only its owner may read it. It is always replaced as a whole::

    current = "prod"

    [contexts.prod]
    urls = ["https://cyme-a:8443", "https://cyme-b:8443"]
    token = "cyme_o_..."
    ca = "/etc/cyme/ca.pem"
    app = "shop"
"""

from __future__ import annotations

import os
import re
import stat
from collections.abc import Mapping
from dataclasses import dataclass, field, fields
from pathlib import Path
from typing import Any

from cyme.base.runtime.windows import IS_WINDOWS
from cyme.base.text.decoding import decoded
from cyme.base.text.words import did_you_mean
from cyme.errors import InvalidRequest, NotFound

_NAME = re.compile(r"[A-Za-z0-9_-][A-Za-z0-9_.-]{0,127}\Z")


@dataclass(frozen=True, slots=True)
class Context:
    """A branch, or several of one cluster, the preferred one first."""

    urls: tuple[str, ...] = ()
    token: str | None = None
    ca: str | None = None
    app: str | None = None
    #: The name that certificates must have in place of the host's. ``ca`` has signed only members.
    server_name: str | None = None


@dataclass(frozen=True, slots=True)
class Config:
    current: str | None = None
    contexts: Mapping[str, Context] = field(default_factory=dict)

    def context(self, name: str) -> Context:
        if name in self.contexts:
            return self.contexts[name]
        raise NotFound(
            f"There is no context named {name!r}.{did_you_mean(name, self.contexts)} "
            "'cyme context list' shows them, 'cyme login --context NAME URL' makes one."
        )

    def with_context(self, name: str, context: Context, *, use: bool) -> Config:
        """Return a copy with a context added or replaced."""
        if not _NAME.match(name):
            raise InvalidRequest(
                f"{name!r} is not a valid context name: use letters, digits, '.', '_' and '-'."
            )
        return Config(name if use else self.current, {**self.contexts, name: context})

    def without(self, name: str) -> Config:
        self.context(name)
        contexts = {each: kept for each, kept in self.contexts.items() if each != name}
        return Config(None if self.current == name else self.current, contexts)


def config_path(environment: Mapping[str, str] = os.environ) -> Path:
    """Return the path of the contexts file, which may not exist."""
    base = Path(environment.get("XDG_CONFIG_HOME", ""))
    if not base.is_absolute():
        # Unlike Path.home(), this does not raise for a container's user who has no home.
        home = environment.get("HOME") if os.name == "posix" else None
        base = Path(home or os.path.expanduser("~")) / ".config"  # noqa: PTH111
    return base / "cyme" / "config.toml"


def read_config(environment: Mapping[str, str] = os.environ) -> Config:
    """Read the file. Refuse it if it contains tokens and other users have access to it."""
    path = config_path(environment)
    try:
        with path.open("rb") as file:
            mode = os.fstat(file.fileno()).st_mode
            content = file.read()
    except FileNotFoundError:
        return Config()
    except OSError as exc:
        raise InvalidRequest(f"{path} cannot be read: {exc.strerror}.") from exc
    import tomllib  # noqa: PLC0415 - usually there is no file

    try:
        config = _config_of(tomllib.loads(decoded(content)))
    except ValueError as exc:
        raise InvalidRequest(f"{path} cannot be understood: {exc}.") from exc
    has_tokens = any(each.token for each in config.contexts.values())
    if has_tokens and not IS_WINDOWS and mode & (stat.S_IRWXG | stat.S_IRWXO):
        raise InvalidRequest(
            f"{path} contains tokens and others may read it. Run: chmod 600 {path}"
        )
    return config


def _config_of(data: Mapping[str, Any]) -> Config:
    current = data.get("current")
    contexts = data.get("contexts", {})
    if not isinstance(current, str | None):
        raise ValueError("'current' is not a text")  # noqa: TRY004 - reported like its other faults
    if not isinstance(contexts, dict) or not all(
        isinstance(one, dict) for one in contexts.values()
    ):
        raise ValueError("'contexts' must contain only tables")
    return Config(current, {name: _context_of(name, given) for name, given in contexts.items()})


def _context_of(name: str, given: Mapping[str, Any]) -> Context:
    unknown = sorted(given.keys() - {each.name for each in fields(Context)})
    if unknown:
        raise ValueError(f"{unknown[0]!r} of the context {name!r} is not known")
    urls = given.get("urls", [])
    urls = [urls] if isinstance(urls, str) else urls
    texts = [value for key, value in given.items() if key != "urls"]
    if not isinstance(urls, list) or not all(isinstance(each, str) for each in [*urls, *texts]):
        raise ValueError(f"the context {name!r} has a value that is not a string")
    return Context(**{**given, "urls": tuple(urls)})
