"""The sources of settings, by precedence: flags, the environment, the file, the defaults.

Every error names the source and the key, so that the user can find and fix it. No error shows a
value that may contain a password.
"""

from __future__ import annotations

import difflib
import os
import re
import stat
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import urlsplit

from cyme.base.text.decoding import decoded
from cyme.base.text.repeated_options import overridden
from cyme.base.text.urls import MASK, masked
from cyme.branch.settings import kinds
from cyme.branch.settings.rows import ENV_PREFIX, Setting
from cyme.branch.settings.table import TABLE, Settings
from cyme.errors import SettingsError

DEFAULT_FILE = "cyme.toml"
FILE_BYTES_MAX = 1 << 20

#: The variable that names the settings file.
CONFIG_ENV = ENV_PREFIX + "CONFIG"

#: The variable with the secret that signs alerts. No flag or settings file can contain it.
ALERT_SECRET_ENV = ENV_PREFIX + "ALERT_SECRET"

#: The variable with the token of ``cyme-branch join``.
JOIN_TOKEN_ENV = ENV_PREFIX + "JOIN_TOKEN"

#: The variable in which ``cyme flower`` hands a running program over to its watch.
LOADED_APPLICATION_ENV = ENV_PREFIX + "LOADED_APPLICATION"

#: The variable in which a command tells its watch that the user has named no directory.
DEFAULT_DIRECTORY_ENV = ENV_PREFIX + "DEFAULT_DIRECTORY"

#: Variables that are not settings: the five above, those of ``cyme``, and those of workers.
_FOREIGN = (
    *(CONFIG_ENV, ALERT_SECRET_ENV, JOIN_TOKEN_ENV, LOADED_APPLICATION_ENV, DEFAULT_DIRECTORY_ENV),
    *("CYME_URL", "CYME_TOKEN", "CYME_CA", "CYME_CONTEXT", "CYME_APP", "CYME_DEBUG"),
    *("CYME_WORKER", "CYME_QUEUES", "CYME_CANCELLED_TASKS", "CYME_KEEP_FAILED_TASKS"),
    *("CYME_LIMITS", "CYME_WORKER_FILES", "CYME_USER_HOME", "CYME_LOG_NO_RESULTS"),
    "CYME_INSTANCE_APP",
)
_LIKENESS_MIN = 0.8

#: A number with thousands separators, which is ambiguous where commas separate values.
_GROUPED_DIGITS = re.compile(r"(?<![0-9,])[0-9]{1,3}(?:,[0-9]{3})+(?![0-9])")

#: The kinds whose whole value is secret. In the other secret kinds, only a part of a URL is.
_ALL_SECRET = (kinds.login, kinds.token, kinds.app_token)

#: The values of a command line's flags: a string, several strings, or True for a switch.
Flags = Mapping[str, str | bool | tuple[str, ...] | None]


@dataclass(frozen=True, slots=True)
class Loaded:
    """Settings, and their sources."""

    settings: Settings
    sources: Mapping[str, str] = field(default_factory=dict)  # by key; defaults have none
    file: Path | None = None
    warnings: tuple[str, ...] = ()
    #: The values that were set, by key, as a settings file in any directory would have them.
    written: Mapping[str, object] = field(default_factory=dict, repr=False)
    is_second_watch: bool = False  # it works in a temporary directory


def load(
    flags: Flags, environ: Mapping[str, str], *, file: str | None = None, here: Path
) -> Loaded:
    """Combine the settings of all sources.

    Args:
        flags: The command line's values, by key. An absent flag is None, False or empty.
        here: The directory whose ``cyme.toml`` is read when none is named.
    """
    path = _find_file(file, environ, here)
    written = {} if path is None else _read_file(path)
    values: dict[str, object] = {}
    sources: dict[str, str] = {}
    for_file: dict[str, object] = {}
    for row in TABLE:
        given = flags.get(row.key)
        if given not in (None, False, ()):
            source = row.flag
            texts = _split(row, given if isinstance(given, tuple) else (str(given),), source)
        elif text := environ.get(row.env, "").strip():
            source = row.env
            texts = _split(row, (text,), source)
        elif row.key in written:
            source = f"{row.key} in {path}"
            texts = _texts_of(row, written[row.key], source)
        else:
            continue
        parsed = _parsed(row, texts, source)
        values[row.field] = tuple(parsed) if row.is_list else parsed[0]
        sources[row.key] = source
        for_file[row.key] = _for_file(row, texts, parsed[0] if parsed else None)
    # The values have the types of their rows' kinds, which the table pairs with the fields.
    settings = Settings(**values)  # type: ignore[arg-type]
    warnings = tuple(_warnings(settings, sources, path, environ))
    return Loaded(settings, sources, path, warnings, for_file)


def check_variable(variable: str, text: str, source: str) -> None:
    """Raise ``SettingsError`` for an invalid value, which the user has set in ``source``."""
    (row,) = (each for each in TABLE if each.env == variable)
    _parsed(row, _split(row, (text.strip(),), source), source)


def _parsed(row: Setting, texts: Sequence[str], source: str) -> list[object]:
    try:
        return [row.kind.parse(text.strip()) for text in texts]
    except ValueError as exc:
        raise SettingsError(f"{source}: {exc}.") from None


def _for_file(row: Setting, texts: Sequence[str], value: object) -> object:
    if row.is_list:
        return [text.strip() for text in texts]
    if isinstance(value, Path):
        return str(value.absolute())
    return texts[0].strip() if str in row.kind.file_types else value


def _split(row: Setting, texts: Sequence[str], source: str) -> Sequence[str]:
    """Split the texts at commas if the setting is a list."""
    if not row.is_list:
        return texts
    grouped = _GROUPED_DIGITS.search("\n".join(texts))
    if grouped and row.kind not in _ALL_SECRET:
        raise SettingsError(
            f"{source}: {grouped[0]!r} could be one number or several; write "
            f"{grouped[0].replace(',', '')}, or {grouped[0].replace(',', ', ')!r}."
        )
    return [item for text in texts for item in text.split(",") if item.strip()]


def _texts_of(row: Setting, value: object, source: str) -> Sequence[str]:
    """Return a value of the settings file as texts, if the setting accepts its type."""
    if row.is_list:
        if not isinstance(value, list) or not all(isinstance(item, str) for item in value):
            raise SettingsError(f'{source}: it takes a list of strings, as in ["one", "two"].')
        return value
    types = row.kind.file_types
    # Compare exact types, because Python's bool is an int and TOML's is not.
    if type(value) not in types:
        names = {str: 'text in quotes, as in "..."', bool: "true or false", int: "a whole number"}
        expected = "a number" if float in types else " or ".join(names[each] for each in types)
        raise SettingsError(f"{source}: it takes {expected}.")
    return [str(value)]


# --- the file ------------------------------------------------------------------------------------


def _find_file(file: str | None, environ: Mapping[str, str], here: Path) -> Path | None:
    for source, named in (("--config", file), (CONFIG_ENV, environ.get(CONFIG_ENV))):
        if named:
            try:
                return kinds.path.parse(named.strip())
            except ValueError as exc:
                raise SettingsError(f"{source}: {exc}.") from None
    path = here / DEFAULT_FILE
    if not os.path.isfile(path):  # noqa: PTH113 - Path.is_file raises in a closed directory
        return None
    # Trust an implicit file only if its owner could change the branch anyway.
    if path.stat().st_uid not in {0, os.getuid()}:
        raise SettingsError(
            f"{path} belongs to another user. To use it anyway, pass --config {DEFAULT_FILE}."
        )
    return path.absolute()


def _read_file(path: Path) -> dict[str, object]:
    import tomllib  # noqa: PLC0415 - most branches have no settings file

    try:
        with path.open("rb") as stream:
            raw = stream.read(FILE_BYTES_MAX + 1)
        if len(raw) > FILE_BYTES_MAX:
            raise SettingsError(f"{path} is too large for a settings file.")
        written = tomllib.loads(decoded(raw))
    except OSError as exc:
        raise SettingsError(
            f"The settings file {path} cannot be read: {exc.strerror or exc}."
        ) from exc
    except tomllib.TOMLDecodeError as exc:
        raise SettingsError(f"{path} is not TOML: {exc}.") from None
    except ValueError as exc:
        raise SettingsError(f"{path} cannot be read: {exc}.") from None
    return {_known_key(key, path): value for key, value in written.items()}


def _known_key(written: str, path: Path) -> str:
    key = written.replace("_", "-")
    keys = [row.key for row in TABLE]
    if key in keys:
        return key
    alike = difflib.get_close_matches(key, keys, n=1)
    hint = f" Did you mean {alike[0]!r}?" if alike else ""
    raise SettingsError(
        f"{path}: there is no setting {written!r}.{hint} cyme-branch --help lists them all."
    )


# --- warnings and logging ------------------------------------------------------------------------


def _warnings(
    settings: Settings, sources: Mapping[str, str], path: Path | None, environ: Mapping[str, str]
) -> Iterable[str]:
    yield from overridden(settings.labels, "The label ")
    for row in TABLE:
        source = sources.get(row.key)
        if not (row.kind.is_secret and source):
            continue
        value = getattr(settings, row.field)
        urls = value if row.is_list else (value,)
        if row.kind not in _ALL_SECRET and not any(MASK in masked(url) for url in urls):
            continue
        if source == row.flag:
            yield (
                f"{row.flag} contains a password, which every user of this machine can read in "
                f"the process list. Set {row.env} instead, or write it into {DEFAULT_FILE}."
            )
        elif source != row.env and path is not None and _readable_by_others(path):
            yield f"{path} contains a password, and other users can read it: chmod 600 {path}"
    valid_names = [*(row.env for row in TABLE), *_FOREIGN]
    for name in sorted(environ):
        if name.startswith(ENV_PREFIX) and name not in valid_names:
            alike = difflib.get_close_matches(name, valid_names, n=1, cutoff=_LIKENESS_MIN)
            if alike:
                yield f"{name} is not a setting and has no effect. Did you mean {alike[0]}?"


def _readable_by_others(path: Path) -> bool:
    try:
        return bool(path.stat().st_mode & (stat.S_IRGRP | stat.S_IROTH))
    except OSError:
        return False


def describe(loaded: Loaded) -> Mapping[str, str]:
    """Return the settings that were set, by key, in a form that is safe to log.

    The path of an HTTP URL can be secret too, so such a URL shows only its server, and a list of
    secret URLs shows only its length.
    """
    shown = {}
    for row in TABLE:
        if row.key in loaded.sources:
            value = getattr(loaded.settings, row.field)
            if not row.kind.is_secret:
                shown[row.key] = str(value)
            elif row.is_list:
                shown[row.key] = f"{len(value)} of them"
            elif row.kind in _ALL_SECRET:
                shown[row.key] = MASK
            elif row.kind is kinds.target:
                parts = urlsplit(value)
                shown[row.key] = f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}"
            else:
                shown[row.key] = masked(value)
    return shown
