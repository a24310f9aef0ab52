"""Parses, checks and masks the URLs of brokers, result backends and databases.

Laws:

* several URLs in one text are a failover list, separated by ``;`` as in Celery;
* a password may contain any character, so it is masked up to the last ``@``, and an ambiguous URL
  is refused: a wrong reading would connect to another host, and show part of the password as a host
  name;
* no error message contains any part of a URL.
"""

from __future__ import annotations

import ipaddress
import re
from urllib.parse import SplitResult, quote, unquote, unquote_to_bytes, urlsplit

MASK = "********"

#: Every branch that serves TLS has its cluster's certificate for this name. Nobody resolves it.
CLUSTER_SERVER_NAME = "cluster.cyme.internal"

#: As an allowed host, this stands for every name.
ANY_HOST = "*"

_EXAMPLE = "amqp://user:password@host:5672/vhost"
_HOW_TO_ENCODE = (
    "percent-encode special characters in the password: % is %25, / is %2F, ? is %3F, # is %23, @ "
    "is %40, [ is %5B, ; is %3B"
)

_NEXT = re.compile(r";(?=[A-Za-z][A-Za-z0-9+._-]*://)")
_SCHEME = re.compile(r"([A-Za-z][A-Za-z0-9+._-]*)://")
_AFTER_HOST = re.compile(r"[/?#]")
_HOST = re.compile(r"(?:\[[0-9A-Fa-f:.]+(?:%[^\[\]]+)?\]|[^:\[\]]*)(?::([0-9]{1,5}))?\Z")
_PORT_MAX = 65535

#: Programs never percent-encode letters and digits, so such a '%' is a literal one.
_RAW_PERCENT = re.compile(r"%(?![0-9A-Fa-f]{2})|%(?:3[0-9]|[46][1-9A-Fa-f]|[57][0-9Aa])")

_SECRET_IN_QUERY = re.compile(r"(?i)([?&#][^?&=#]*(?:pass|secret|token|key|sig)[^?&=#]*)=([^&#]*)")

#: The same in a connection string, which replaces the host in some URLs (Azure's storage).
_SECRET_IN_ADDRESS = re.compile(r"(?i)((?:^|;)[^;=]*(?:pass|secret|token|key|sig)[^;=]*)=([^;]*)")

#: A password in a URL anywhere in a text: quoted, in JSON, after an option. A password that Celery
#: has already masked is left as it is.
_PASSWORD_IN_TEXT = re.compile(r"(://[^\s:/@'\"]*):(?!\*+@[^\s'\"@]*(?![^\s'\"]))[^\s'\"]*@")
#: The same in a text that was cut before the URL's host.
_CUT_PASSWORD = re.compile(r"(://[^\s:/@'\"]*):[^\s/@'\"]+(?=\.\.\.)")
#: The name's length is bounded, or a long log line would take quadratic time.
_SECRET_IN_TEXT = re.compile(
    r"(?i)([?&][^\s&=?]{0,64}(?:pass|secret|token|key|sig)[^\s&=]{0,64})=[^\s&\"']*"
)

_HOST_CHARS_MAX = 253


def is_address(host: str) -> bool:
    """Return whether a host is an IP address, and not a name."""
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True


def is_loopback(host: str) -> bool:
    """Return whether a host means the machine itself, wherever it is used."""
    return ipaddress.ip_address(host).is_loopback if is_address(host) else host == "localhost"


def authority_of(host: str, port: int) -> str:
    """Return a host and a port as a URL has them."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def urls_in(text: str) -> list[str]:
    """Return the URLs of a failover list. A single URL gives a list of one."""
    return _NEXT.split(text)


def normal(text: str) -> str:
    """Add a path to each URL of a failover list that has none, except the last.

    Otherwise common parsers, including those of other branches, read the ``;`` as part of the port.
    """
    *others, last = urls_in(text)
    return ";".join(
        [url if _AFTER_HOST.search(url.partition("://")[2]) else f"{url}/" for url in others]
        + [last]
    )


def parts_of(text: str) -> SplitResult:
    """Return the parts of the first URL; all are empty if it cannot be parsed."""
    try:
        parts = urlsplit(urls_in(text)[0])
        _ = parts.port
    except ValueError:
        return SplitResult("", "", "", "", "")
    return parts


def check(text: str, example: str = _EXAMPLE) -> None:
    """Check that every URL in a text is unambiguous.

    Args:
        text: One URL, or a failover list.
        example: A valid URL, for the error message.

    Raises:
        ValueError: A URL is invalid or ambiguous; the message explains how to write it.
    """
    for url in urls_in(text):
        if not _is_clear(url):
            raise ValueError(f"must be a URL such as {example}; {_HOW_TO_ENCODE}")


def masked(text: str) -> str:
    """Return URLs with their passwords and other likely secrets masked."""
    return ";".join(_masked(url) for url in urls_in(text))


def masked_in(text: str, *, may_be_cut: bool = False) -> str:
    """Mask the secrets in all URLs that occur anywhere in a text."""
    # Every line of the log comes through here, and most contain neither.
    if "://" in text:
        text = _PASSWORD_IN_TEXT.sub(rf"\1:{MASK}@", text)
        if may_be_cut:
            text = _CUT_PASSWORD.sub(rf"\1:{MASK}", text)
    return _SECRET_IN_TEXT.sub(rf"\1={MASK}", text) if "=" in text else text


def may_have_secrets(text: str) -> bool:
    """Return whether ``masked_in`` may change a text. This is far quicker than that."""
    if "://" in text and ("@" in text or "..." in text):
        return True
    return "=" in text and _SECRET_IN_TEXT.search(text) is not None


def secrets_within(text: str) -> set[str]:
    """Return the secrets that ``masked_in`` hides."""
    secrets: set[str] = set()
    if "://" in text:
        secrets.update(it[0][len(it[1]) + 1 : -1] for it in _PASSWORD_IN_TEXT.finditer(text))
    if "=" in text:
        secrets.update(it[0][len(it[1]) + 1 :] for it in _SECRET_IN_TEXT.finditer(text))
    return secrets


def secrets_in(text: str) -> set[str]:
    """Return the secrets that ``masked`` hides, raw and decoded. Errors may quote either."""
    secrets = set()
    for url in urls_in(text):
        login, rest = _divided(url)
        secrets.add((login or "").partition(":")[2])
        secrets.update(secret[2] for secret in _SECRET_IN_QUERY.finditer(rest))
        secrets.update(secret[2] for secret in _SECRET_IN_ADDRESS.finditer(rest.partition("?")[0]))
    secrets |= {unquote(secret) for secret in secrets}
    return secrets - {"", MASK}


def password_in(text: str) -> str | None:
    """Return the password in the first URL, decoded; None if there is none."""
    password = parts_of(text).password
    return None if password is None else unquote(password)


def has_one_password(text: str) -> bool:
    """Return whether the members of a failover list that have a password share it."""
    return len({password_in(url) for url in urls_in(text)} - {None}) <= 1


def with_password(text: str, quoted: str) -> str:
    """Return URLs with another password, which the members of a failover list share.

    Args:
        text: The URLs. If none of them has a password, each gets the new one.
        quoted: The new password, which is inserted without further encoding.
    """
    divided = [(url.partition("://")[0], *_divided(url)) for url in urls_in(text)]
    has_any = any(":" in (login or "") for _, login, _ in divided)
    changed = []
    for scheme, login, rest in divided:
        user, colon, _ = (login or "").partition(":")
        if colon or not has_any:
            changed.append(f"{scheme}://{user}:{quoted}@{rest}")
        else:
            changed.append(f"{scheme}://{'' if login is None else f'{login}@'}{rest}")
    return ";".join(changed)


def restored(text: str, known: str | None, password: str | None = None) -> str | None:
    """Return URLs with their masked secrets restored; None if a secret is unknown.

    Args:
        text: The URLs as a client sends them back.
        known: The current URLs, unmasked.
        password: Their password, if the client sends it separately.
    """
    is_explicit = password not in {None, MASK}
    if known is not None and MASK in text and text == masked(known):
        if not is_explicit or password == password_in(known):
            return known
        text = known
    if is_explicit:
        text = with_password(text, quote(password or "", safe=""))
    return None if MASK in text else text


def _divided(url: str) -> tuple[str | None, str]:
    """Split a URL into its login (None if it has none) and the rest."""
    scheme, _, rest = url.partition("://")
    login, at, _ = rest.rpartition("@")
    # An HTTP path may contain an '@'. In other URLs, an '@' after a ':' ends a password.
    if ":" not in login or scheme.lower() in {"http", "https"}:
        login, at, _ = _AFTER_HOST.split(rest, maxsplit=1)[0].rpartition("@")
    return (login, rest[len(login) + 1 :]) if at else (None, rest)


def _masked(url: str) -> str:
    scheme, separator, _ = url.partition("://")
    if not separator:
        return url
    login, rest = _divided(url)
    rest = _SECRET_IN_QUERY.sub(rf"\1={MASK}", rest)
    if login is None:
        address, question_mark, query = rest.partition("?")
        address = _SECRET_IN_ADDRESS.sub(rf"\1={MASK}", address)
        return f"{scheme}://{address}{question_mark}{query}"
    user, colon, _ = login.partition(":")
    return f"{scheme}://{user}{colon}{MASK if colon else ''}@{rest}"


def _is_clear(url: str) -> bool:
    """Return whether a URL has only one reading, which is also Celery's."""
    scheme = _SCHEME.match(url)
    if scheme is None or "#" in url:
        return False
    rest = url[scheme.end() :]
    address = _AFTER_HOST.split(rest, maxsplit=1)[0]
    login, _, hosts = address.rpartition("@")
    if "@" in rest[len(address) :] and ":" in rest.rpartition("@")[0]:
        return False
    if any(char in login for char in "[];") or _RAW_PERCENT.search(login):
        return False
    try:
        unquote_to_bytes(login).decode()
    except UnicodeDecodeError:
        return False
    if "=" in hosts:  # a connection string, which has neither host nor port
        return True
    return all(map(_is_host, re.split(r"[,;]", hosts)))


def _is_host(text: str) -> bool:
    """Return whether a text is a host, with or without a port."""
    match = _HOST.match(text)
    return match is not None and (match[1] is None or 1 <= int(match[1]) <= _PORT_MAX)


def check_target(url: str) -> str:
    """Return a URL that Cyme can send a POST to; raises ``ValueError`` for any other."""
    try:
        parts = urlsplit(url)
        _ = parts.port
    except ValueError:
        parts = urlsplit("")
    if parts.scheme not in {"http", "https"} or not parts.hostname or not url.isprintable():
        raise ValueError("it is not an http or https URL; write it as in https://host/path")
    if " " in url:
        raise ValueError("it contains a space; write it as %20")
    return url


def host_and_port(text: str, usual_port: int) -> str:
    """Return ``NAME[:PORT]`` with its port, in lower case; raise ``ValueError`` if it is none."""
    text = text.strip().lower()
    usual_port = 443 if text.startswith("https://") else usual_port
    label = r"(?!-)[a-z0-9-]{1,63}(?<!-)"
    match = re.fullmatch(
        rf"(?:https://)?(?:\[([0-9a-f:.]+)\]|((?:{label}\.)*{label})\.?)(?::([0-9]{{1,5}}))?/?",
        text,
    )
    if match is not None:
        host = match[1] or match[2]
        port = int(match[3] or usual_port)
        is_numeric = bool(match[1]) or host.rpartition(".")[2].isdigit()
        is_host = (
            is_address(host) and host.strip("0.:") if is_numeric else len(host) <= _HOST_CHARS_MAX
        )
        if is_host and 0 < port < 2**16:
            return authority_of(host, port)
    raise ValueError("must be a name with an optional port, such as cyme.example.com:8443")
