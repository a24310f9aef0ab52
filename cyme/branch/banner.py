"""The banner of a ready branch: its addresses and paths, the next steps, and warnings."""

from __future__ import annotations

import os
import shlex
import socket
import textwrap
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from msgspec import Struct

from cyme.base.runtime.build import build_version
from cyme.base.text.urls import masked
from cyme.branch.base import Base
from cyme.branch.binding import is_exposed, is_loopback, url_of
from cyme.branch.directory import AUTHORITY_FILE, DATABASE_FILE
from cyme.branch.http_access import access_policy
from cyme.branch.registry import RunningBranch, start_token
from cyme.branch.settings import Loaded, Settings
from cyme.interpreter import app_users

_LABEL_COLUMNS = 13
_COLUMNS_MIN = 60


class BranchFacts(Struct, frozen=True, kw_only=True):
    """The content of a ready branch's banner."""

    branch: RunningBranch
    rows: Sequence[tuple[str, str]]  # labels and values; every URL is masked
    commands: Sequence[str] = ()  # the next steps, if it serves HTTP
    warnings: Sequence[str] = ()  # for the operator
    watch_rows: Sequence[tuple[str, str]] = ()  # the few that a watch shows in place of ``rows``

    @property
    def summary(self) -> str:
        """The rows on one line, for the log."""
        return ", ".join(f"{label} {text}" for label, text in self.rows)


def facts_of(
    loaded: Loaded,
    base: Base,
    cluster: str,
    served_at: socket.socket | None,
    more_warnings: Sequence[str],
) -> BranchFacts:
    """Return the facts of a ready branch.

    ``cluster`` describes its cluster, and ``served_at`` is its HTTP socket, if any.
    """
    settings = loaded.settings
    directory = base.directory
    url = url_of(served_at, settings)
    is_public = served_at is not None and not is_loopback(served_at)
    warnings = [*more_warnings, *_warnings(settings, is_public)]
    branch = RunningBranch(
        id=base.branch_id,
        url=url,
        directory=str(directory),
        pid=os.getpid(),
        started=start_token(os.getpid()),
        cluster=settings.cluster,
        ca=str(directory / AUTHORITY_FILE) if url and settings.has_automatic_certificate else None,
        warnings=warnings,
    )
    admin_token = str(branch.token_file) if branch.token_file.exists() else None
    owned = base.records.count_owned(base.branch_id)
    instances = {0: "no instances yet", 1: "1 instance"}.get(owned, f"{owned} instances")
    rows = {
        "HTTP": url or settings.unix_socket or "none (--without-http)",
        "page": url and f"{url}/admin/",
        "cluster": cluster,
        "directory": directory,
        "database": masked(settings.database or str(directory / DATABASE_FILE)),
        "broker": f"{base.default.broker.masked_url} ({base.default.kind})",
        "log": base.log or "standard error",
        "workers": "all on the broker are watched" if settings.watch and not owned else instances,
        "settings": loaded.file,
        "admin token": admin_token,
    }
    needs_token = is_public or settings.require_token or access_policy(settings).has_users
    watch_rows = {
        "page": url and f"{settings.external_url or url}/admin/",
        "socket": settings.unix_socket,
        "login": url and _login(settings, admin_token if needs_token else None),
        "app": settings.watched_app,
        "broker": base.default.broker.masked_url,
        "history": directory if settings.task_history_days else "the latest tasks, in memory",
        "store": settings.store and masked(settings.store),
    }
    return BranchFacts(
        branch=branch,
        rows=_filled(rows),
        watch_rows=_filled(watch_rows) if settings.watch else (),
        commands=commands_for(
            url,
            admin_token if needs_token else None,
            is_tls=settings.tls_cert is not None,
            ca=branch.ca,
            state_dir=settings.state_dir,
            watches=settings.watch,
        ),
        warnings=warnings,
    )


def _login(settings: Settings, token_file: str | None) -> str:
    """Return how a person logs in to the page; empty if nobody has to."""
    policy = access_policy(settings)
    if policy.logins:
        return "with a name and a password"
    if policy.proxy is not None:
        return "through the trusted proxy"
    if policy.is_public:
        return "none, so the page is read-only"
    return f"with the token in {token_file}" if token_file else ""


def _filled(rows: Mapping[str, object]) -> list[tuple[str, str]]:
    return [(label, str(text)) for label, text in rows.items() if text]


def _warnings(settings: Settings, is_public: bool) -> Iterator[str]:
    """Yield warnings about risky or ineffective settings."""
    if is_public and not settings.serves_tls:
        option = "without --certfile" if settings.flower else "--insecure"
        yield (
            f"tokens and passwords are sent unencrypted ({option}): anyone who sees the traffic "
            "can use them"
        )
    if os.geteuid() == 0 and settings.watch:
        yield "the watch runs as root, which it does not need; start it as another user"
    elif os.geteuid() == 0 and not app_users.is_isolating():
        yield (
            "the branch and its workers run as root, so anyone who may create workers can run "
            "code as root; start it as another user, or with --uid"
        )
    if is_exposed(settings) and settings.broker is None:
        yield (
            "only this machine can reach the embedded broker; for branches on other machines, set "
            "CYME_BROKER to a broker that all can reach"
        )


def commands_for(
    url: str | None,
    token_file: str | None,
    *,
    is_tls: bool,
    ca: str | None = None,
    state_dir: Path | None = None,
    watches: bool = False,
) -> Sequence[str]:
    """Return the suggested first commands, or none without HTTP; ``token_file`` is for curl."""
    if url is None:
        return ()
    trust, options = ("CYME_CA=CA.pem ", " --cacert CA.pem") if is_tls else ("", "")
    if ca is not None:  # the command finds this authority by itself
        options = f" --cacert {shlex.quote(ca)}"
    if token_file is not None:
        options += f' -H "Authorization: Bearer $(cat {token_file})"'
    finding = (
        [f"export CYME_STATE_DIR={shlex.quote(str(state_dir.absolute()))}"] if state_dir else []
    )
    if watches:
        return (
            *finding,
            f"export {trust}CYME_URL={url}",
            "cyme get workers                      # their queues, slots and running tasks",
            "cyme get failures                     # failed tasks, grouped",
            "cyme why                              # what is stuck",
        )
    return (
        *finding,
        f"{trust}cyme create app foo                   # an app named foo",
        f"{trust}cyme create instance -a foo --wait    # a Celery worker for it",
        f"{trust}cyme top                              # all of it, live",
        "or over HTTP:",
        f"curl{options} -X PUT {url}/foo/               # an app named foo",
        f"curl{options} -X PUT {url}/foo/instances/     # a Celery worker for it",
    )


def banner(facts: BranchFacts, fate: str, columns: int) -> str:
    """Return the banner for a terminal; ``fate`` describes what Ctrl-C does to the workers."""
    branch = facts.branch
    name = "the watch" if facts.watch_rows else f"branch {branch.id!r}"
    lines = [
        f"Cyme {build_version()}: {name} is ready (process {branch.pid}).",
        *(f"  {label:{_LABEL_COLUMNS}}{text}" for label, text in facts.watch_rows or facts.rows),
        *(
            textwrap.fill(
                warning,
                max(columns, _COLUMNS_MIN),
                initial_indent=f"  {'note:':{_LABEL_COLUMNS}}",
                subsequent_indent=" " * (_LABEL_COLUMNS + 2),
                break_long_words=False,
                break_on_hyphens=False,
            )
            for warning in facts.warnings
        ),
    ]
    if facts.commands:
        lines += ["Next steps, in another terminal:", *(f"  {each}" for each in facts.commands)]
    if fate:
        lines.append(f"Ctrl-C stops the {'watch' if facts.watch_rows else 'branch'}; {fate}.")
    return "\n".join(lines)
