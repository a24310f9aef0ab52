"""Reads the variables and the context that choose a cluster, for the client and for the command.

A URL comes before a context, an option before a variable, and the current context last. A context's
token is sent only to that context's URLs.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from cyme.client.addresses import address_of
from cyme.client.contexts import Context, read_config
from cyme.errors import InvalidRequest

_VARIABLES = ("CYME_URL", "CYME_CONTEXT", "CYME_TOKEN", "CYME_CA", "CYME_APP")


@dataclass(frozen=True, slots=True, kw_only=True)
class Login:
    """The branches that the user has named, and how to connect to them."""

    urls: tuple[str, ...]  # empty if nothing names a branch
    why: str
    token: str | None = field(repr=False)
    token_from: str
    ca: str | None
    server_name: str | None
    app: str | None
    context: str | None


def read_login(
    environment: Mapping[str, str],
    *,
    url: str | None = None,
    context: str | None = None,
    use_current: bool = True,
) -> Login:
    """Return the login of an environment, or of the command's ``--url`` or ``--context``.

    An empty ``url`` names no branch, whatever the environment has.
    """
    # Values that come from files end with a newline.
    variables = {it: value for it in _VARIABLES if (value := (environment.get(it) or "").strip())}
    sources = {
        "--url": url,
        "--context": context,
        "CYME_URL": variables.get("CYME_URL"),
        "CYME_CONTEXT": variables.get("CYME_CONTEXT"),
    }
    source = next((it for it, text in sources.items() if text is not None), "'cyme context use'")
    text = sources.get(source)
    if text is None and use_current:
        text = read_config(environment).current
    stored = Context()
    name = None
    urls: tuple[str, ...]
    if text is None or (source == "--url" and not text.strip()):
        urls = ()
        why = ""
    elif source in {"--url", "CYME_URL"}:
        urls = _urls(text.split(","), source)
        why = f"{source} names it"
    else:
        stored = read_config(environment).context(text)
        name = text
        urls = _urls(stored.urls, f"the context {name!r}")
        why = f"it is the context {name!r}, which {source} names"
    return Login(
        urls=urls,
        why=why,
        token=variables.get("CYME_TOKEN", stored.token),
        token_from="CYME_TOKEN" if "CYME_TOKEN" in variables else f"the context {name!r}",
        # No other authority signs the server name of a context.
        ca=stored.ca if stored.server_name else variables.get("CYME_CA", stored.ca),
        server_name=stored.server_name,
        app=variables.get("CYME_APP", stored.app),
        context=name,
    )


def _urls(texts: Sequence[str], source: str) -> tuple[str, ...]:
    try:
        urls = tuple(dict.fromkeys(address_of(text).url for text in texts if text.strip()))
    except ValueError as exc:
        raise InvalidRequest(f"{exc} It is from {source}.") from exc
    if not urls:
        raise InvalidRequest(f"There is no URL in {source}.")
    return urls
