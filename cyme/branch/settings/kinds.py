"""The kinds of values that a setting can have, and how each is read from text.

Flags and environment variables are text. A settings file has its own types, which each kind accepts
or refuses. All three sources use the same parser, so a value means the same in each. Surrounding
white space is removed before parsing. A parser raises ``ValueError`` with a message that describes
a valid value and never repeats a secret.
"""

from __future__ import annotations

import grp
import ipaddress
import math
import pwd
import re
from collections.abc import Callable
from pathlib import Path
from typing import Generic, TypeVar

from msgspec import Struct

from cyme.base.text.urls import ANY_HOST, check, check_target, host_and_port, normal
from cyme.errors import InvalidRequest
from cyme.models.access import Role
from cyme.models.names import NAME_CHARS_MAX, check_name
from cyme.models.parameters import check_changes
from cyme.models.records import Broker

LOOPBACK = "127.0.0.1"
#: The default port for the cluster's calls. Heartbeats use the next one.
CLUSTER_PORT = 7700
DAY_S = 86_400.0
YEAR_S = 366 * DAY_S
_PORT_MAX = 65535
_DEPTH_MAX = 10**12
#: Linux has 32-bit user and group ids, and the highest value is reserved.
_ACCOUNT_MAX = 2**32 - 2

_TRUE = frozenset({"1", "true", "yes", "on"})
_OFF = frozenset({"false", "no", "off"})
_LEVELS = ("DEBUG", "INFO", "WARNING", "ERROR", "CRITICAL")
_HOST_LABEL = re.compile(r"(?!-)[A-Za-z0-9_-]{1,63}(?<!-)\Z")
_LABEL_PART = re.compile(r"[A-Za-z0-9_][A-Za-z0-9._-]{0,62}\Z")
_PATH_SEGMENT = re.compile(r"[\w~-][\w.~-]*\Z", re.ASCII)
_HEADER = re.compile(r"[A-Za-z0-9-]+\Z")
_TOKEN = re.compile(r"[!-~]{32,128}\Z")
_TOKEN_DISTINCT_MIN = 8
_SIZE = re.compile(r"([0-9]{1,12})([KMG]?)(?:i?B)?", re.ASCII | re.IGNORECASE)
_SIZE_UNITS = {"": 1, "K": 1024, "M": 1024**2, "G": 1024**3}

T = TypeVar("T")


class SettingKind(Struct, Generic[T], frozen=True):
    metavar: str  # the value's name in the help; empty for a switch
    parse: Callable[[str], T]
    file_types: tuple[type, ...]  # the types of TOML that a settings file may use for it
    is_secret: bool  # whether it may contain a password, and so must not be shown


def kind(
    metavar: str, *file_types: type, is_secret: bool = False
) -> Callable[[Callable[[str], T]], SettingKind[T]]:
    """Return a decorator that makes a kind of a parser; ``file_types`` defaults to ``str``."""
    return lambda parse: SettingKind(metavar, parse, file_types or (str,), is_secret)


class Address(Struct, frozen=True):
    host: str
    port: int  # 0 to 65535; with 0 the system chooses a free one

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


@kind("[ADDR]:PORT", str, int)
def address(text: str) -> Address:
    """Read ``[ADDR]:PORT``, ``:PORT`` or ``PORT``; without a host it is 127.0.0.1."""
    host, _, port = text.rpartition(":")
    if not (port.isascii() and port.isdigit()):
        raise ValueError(
            f"{text!r} is not an address; write it as :8000, 0.0.0.0:8000, [::1]:8000 or host:8000"
        )
    if int(port) > _PORT_MAX:
        raise ValueError(f"{port} is not a port; the highest is {_PORT_MAX}")
    if host.startswith("[") and host.endswith("]"):
        host = host[1:-1]
        try:
            ipaddress.IPv6Address(host)
        except ValueError:
            raise ValueError(f"{host!r} is not an IPv6 address") from None
    elif ":" in host:
        raise ValueError(f"an IPv6 address needs brackets, as in [::1]:8000; {text!r} has none")
    elif host:
        _check_host(host)
    return Address(host or LOOPBACK, int(port))


@kind("HOST[:PORT]")
def peer(text: str) -> Address:
    """Read an address of the cluster; without a port it is ``CLUSTER_PORT``."""
    bare = text.startswith("[") and text.endswith("]")
    whole = f"{text}:{CLUSTER_PORT}" if text and (bare or ":" not in text) else text
    try:
        return address.parse(whole)
    except ValueError:
        raise ValueError(
            f"{text!r} is not an address; write it as host, host:{CLUSTER_PORT}, "
            f"192.0.2.1:{CLUSTER_PORT} or [2001:db8::1]:{CLUSTER_PORT}"
        ) from None


@kind("HOST")
def host(text: str) -> str:
    """Read a host name or an IP address, without scheme and port."""
    bare = text[1:-1] if text.startswith("[") and text.endswith("]") else text
    _check_host(bare)
    return bare.lower()


@kind("HOST")
def allowed_host(text: str) -> str:
    return text if text == ANY_HOST else host.parse(text)


@kind("PATH")
def url_prefix(text: str) -> str:
    """Read a path with or without its outer slashes; return it as ``/a/b``, or empty for ``/``."""
    segments = [each for each in text.split("/") if each]
    if not all(_PATH_SEGMENT.match(each) for each in segments):
        raise ValueError(f"{text!r} is not a path such as /cyme, of letters, digits and '-._~'")
    return "".join(f"/{each}" for each in segments)


@kind("NAME:PASSWORD", is_secret=True)
def login(text: str) -> tuple[str, str]:
    """Read a user's name and password. The password may contain colons."""
    user_name, _, password = text.partition(":")
    if not (user_name and password and user_name.isprintable()) or len(user_name) > NAME_CHARS_MAX:
        raise ValueError(
            "each user needs a name and a password, as in ann:secret,bob:other; only a settings "
            "file can have a password with a comma"
        )
    return user_name, password


@kind("TOKEN", is_secret=True)
def token(text: str) -> str:
    if not _TOKEN.match(text) or len(set(text)) < _TOKEN_DISTINCT_MIN:
        raise ValueError(
            "a token has 32 to 128 random characters without spaces; 'openssl rand -hex 32' "
            "prints one"
        )
    return text


@kind("APP:ROLE:TOKEN", is_secret=True)
def app_token(text: str) -> tuple[str, Role, str]:
    """Read an app, a role in it, and the token. An error quotes no part, which may be the token."""
    app, _, rest = text.partition(":")
    label, _, secret = rest.partition(":")
    roles = {each.label: each for each in Role}
    form = f"write APP:ROLE:TOKEN, where the role is one of {', '.join(roles)}"
    try:
        check_name("app", app)
    except InvalidRequest:
        raise ValueError(form) from None
    if label not in roles:
        raise ValueError(form)
    return app, roles[label], token.parse(secret)


@kind("NETWORK")
def network(text: str) -> str:
    try:
        return str(ipaddress.ip_network(text))
    except ValueError:
        raise ValueError(f"{text!r} is no IP address and no network such as 10.0.0.0/24") from None


@kind("GROUP=ROLE")
def group_role(text: str) -> tuple[str, Role]:
    group_name, _, role = text.rpartition("=")
    roles = {each.label: each for each in Role}
    if not group_name or role not in roles:
        raise ValueError(f"{text!r} is not GROUP=ROLE, with one of the roles {', '.join(roles)}")
    return group_name, roles[role]


@kind("HEADER")
def header(text: str) -> str:
    if not _HEADER.match(text):
        raise ValueError(f"{text!r} is not the name of a header, of letters, digits and '-'")
    return text


@kind("IP")
def ip_address(text: str) -> str:
    try:
        return str(ipaddress.ip_address(text))
    except ValueError:
        raise ValueError(f"{text!r} is not an IP address") from None


@kind("NAME[:PORT]")
def cluster_address(text: str) -> str:
    host_and_port(text, 1)
    return text


@kind("TARGET")
def webhook_target(text: str) -> str:
    if text.lower() in {"private", "loopback", "any"}:
        return text.lower()
    try:
        return str(ipaddress.ip_network(text))
    except ValueError:
        if "/" in text or ":" in text:
            raise ValueError(
                f"{text!r} is not a network; write it as 10.0.0.0/8, a host name, "
                "or one of the words private, loopback, any"
            ) from None
    return host.parse(text)


def _check_host(text: str) -> None:
    try:
        ipaddress.ip_address(text)
    except ValueError:
        labels = text.removesuffix(".").split(".")
        if not all(_HOST_LABEL.match(label) for label in labels):
            raise ValueError(f"{text!r} is not a host name or an IP address") from None
        if labels[-1].isdigit():
            raise ValueError(f"{text!r} is not an IP address") from None


@kind("", bool)
def switch(text: str) -> bool:
    if text.lower() in _TRUE:
        return True
    if text.lower() in {"0", *_OFF}:
        return False
    raise ValueError(f"{text!r} is neither yes nor no; write 1 or 0, true or false")


@kind("PATH")
def path(text: str) -> Path:
    """Read a path; ``~`` is the home directory."""
    if not text:
        raise ValueError("it is empty")
    if "\0" in text:
        raise ValueError("a path cannot contain a NUL character")
    try:
        return Path(text).expanduser()
    except RuntimeError as exc:
        raise ValueError(f"{text!r}: no such home directory") from exc


@kind("NAME")
def name(text: str) -> str:
    try:
        return check_name("branch", text)
    except InvalidRequest as exc:
        raise ValueError(
            f"{text!r} is not a name; use up to 128 letters, digits, '.', '_' and '-', and begin "
            "with a letter, a digit or '_'"
        ) from exc


@kind("NAME")
def app_name(text: str) -> str:
    try:
        return check_name("app", text)
    except InvalidRequest as exc:
        raise ValueError(exc.detail.rstrip(".")) from exc


@kind("TEXT")
def words(text: str) -> str:
    if not text or not text.isprintable():
        raise ValueError("it is empty, or has a character that cannot be printed")
    return text


@kind("LEVEL")
def level(text: str) -> str:
    # Some non-ASCII letters become ASCII in upper case.
    if not text.isascii() or text.upper() not in _LEVELS:
        raise ValueError(f"{text!r} is not a log level; use one of {', '.join(_LEVELS).lower()}")
    return text.upper()


@kind("URL", is_secret=True)
def broker(text: str) -> str:
    """Read the URL of a broker, or several, separated by ``;``."""
    _check_parameter("broker", Broker(text))
    return normal(text)


@kind("URL", is_secret=True)
def result_backend(text: str) -> str:
    _check_parameter("result_backend", text)
    return text


@kind("COMMAND")
def worker_command(text: str) -> str:
    _check_parameter("worker_command", text)
    return text


@kind("NAME=URL...")
def links(text: str) -> tuple[tuple[str, str], ...]:
    """Read links that white space separates, because many URLs contain commas."""
    templates: dict[str, str] = {}
    for word in text.split():
        name, equals, template = word.partition("=")
        if not equals:
            raise ValueError("write each link as NAME=URL, and a space in a URL as %20")
        if templates.setdefault(name, template) != template:
            raise ValueError("two links have the same name")
    _check_parameter("links", templates)
    return tuple(templates.items())


def _check_parameter(name: str, value: object) -> None:
    """Check a default for apps with the rules of the app's own parameter."""
    try:
        check_changes({name: value})
    except InvalidRequest as exc:
        raise ValueError("; ".join(fault.detail for fault in exc.faults)) from None


@kind("URL", is_secret=True)
def target(text: str) -> str:
    """Read a URL that receives POST requests."""
    return check_target(text)


@kind("URL")
def external_url(text: str) -> str:
    """Read the URL of a branch. The URL of its page means the same."""
    url = check_target(text)
    if re.search("[@?#]", url):
        raise ValueError("it must not have a login or a query, because alerts show it")
    return url.rstrip("/").removesuffix("/admin")


@kind("URL", is_secret=True)
def database(text: str) -> str:
    scheme = text.partition("://")[0] if "://" in text else ""
    if scheme.partition("+")[0] not in {"sqlite", "postgres", "postgresql", "mysql", "mariadb"}:
        raise ValueError(
            "it is not the URL of a database; write it as sqlite:///absolute/path.sqlite, "
            "postgresql://user:password@host/name or mysql://user:password@host/name"
        )
    if any(c.isspace() for c in text):
        raise ValueError("it contains a space; write it as %20")
    check(text, "postgresql://user:password@host/name")
    return text


@kind("URL", is_secret=True)
def store(text: str) -> str:
    if not text.startswith(("postgresql://", "postgres://")):
        raise ValueError("it must be PostgreSQL, as in postgresql://user:password@host/name")
    return database.parse(text)


@kind("[QUEUE=]N")
def depth(text: str) -> tuple[str | None, int]:
    """Read a limit on a queue's messages: ``N`` for all queues, ``QUEUE=N`` for one name."""
    queue, equals, number = text.rpartition("=")
    is_number = number.isascii() and number.isdigit() and int(number) <= _DEPTH_MAX
    if not is_number or (equals and not queue):
        raise ValueError(
            f"{text!r} is not a number of messages; write 10000, 0 for no limit, or tasks=500 for "
            "the queues named tasks"
        )
    return queue or None, int(number)


@kind("KEY=VALUE")
def label(text: str) -> tuple[str, str]:
    key, equals, value = text.partition("=")
    if not equals or not _LABEL_PART.match(key) or not _LABEL_PART.match(value):
        raise ValueError(
            f"{text!r} is not a label; write it as zone=a, each part with up to 63 letters, "
            "digits, '.', '_' and '-'"
        )
    return key, value


@kind("MASK")
def umask(text: str) -> int:
    try:
        mask = int(text, 8)
    except ValueError:
        mask = -1
    if not 0 <= mask <= 0o777:  # noqa: PLR2004 - the permission bits of a file mode
        raise ValueError(f"{text!r} is not a file mode mask; write it in octal, as in 027")
    return mask


@kind("USER", str, int)
def user(text: str) -> int:
    return _account(text, "user", lambda: pwd.getpwnam(text).pw_uid)


@kind("GROUP", str, int)
def group(text: str) -> int:
    return _account(text, "group", lambda: grp.getgrnam(text).gr_gid)


def _account(text: str, what: str, find: Callable[[], int]) -> int:
    """Read the name or the number of a user or a group of this machine."""
    if text.isascii() and text.isdigit():
        if len(text) > len(str(_ACCOUNT_MAX)) or int(text) > _ACCOUNT_MAX:
            raise ValueError(f"{text!r} is not an account id; the highest is {_ACCOUNT_MAX}")
        return int(text)
    try:
        return find()
    except KeyError:
        raise ValueError(f"there is no {what} {text!r} on this machine") from None


@kind("SIZE", str, int)
def size(text: str) -> int:
    """Read a number of bytes; the suffixes K, M and G are powers of 1024."""
    match = _SIZE.fullmatch(text)
    if match is None:
        raise ValueError(f"{text!r} is not a size; write it as 10M, 512K, 1G or a number of bytes")
    return int(match[1]) * _SIZE_UNITS[match[2].upper()]


@kind("SECONDS|off", str, int, float, bool)
def seconds_or_off(text: str) -> float | None:
    if text.lower() in _OFF:
        return None
    value = _number(text)
    if not 0.0 <= value <= DAY_S:
        raise ValueError(
            f"{text!r} is neither a number of seconds from 0 to {DAY_S:g} nor the word off"
        )
    return value


def seconds(least: float, most: float) -> SettingKind[float]:
    @kind("SECONDS", int, float)
    def parse(text: str) -> float:
        value = _number(text)
        if not least <= value <= most:
            raise ValueError(
                f"{text!r} is not a number of seconds from {least:g} to {most:g}; "
                "write it without a unit"
            )
        return value

    return parse


@kind("SECONDS")
def bucket(text: str) -> float:
    """Read an upper bound of a histogram. A list in a settings file has only strings."""
    return seconds(0.0, YEAR_S).parse(text)


def count(least: int, most: int) -> SettingKind[int]:
    @kind("N", int)
    def parse(text: str) -> int:
        try:
            value = int(text)
        except ValueError:
            value = least - 1
        if not least <= value <= most:
            raise ValueError(f"{text!r} is not a whole number from {least} to {most}")
        return value

    return parse


def _number(text: str) -> float:
    try:
        return float(text)
    except ValueError:
        return math.nan
