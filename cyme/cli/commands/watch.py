"""``cyme watch``: becomes a branch that monitors the workers of a broker."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from urllib.parse import parse_qsl, urlencode

import click

from cyme.base.runtime.windows import IS_WINDOWS, needs_wsl
from cyme.brokers.keys import broker_key
from cyme.cli import environment, main
from cyme.cli.commands.dev import check_worker_command
from cyme.cli.exits import BadUsage
from cyme.cli.flower.options import PROTECTING
from cyme.cli.options import command, option
from cyme.cli.session import CommandSession
from cyme.models.names import WATCHED_APP
from cyme.models.records import Broker
from cyme.store.files import is_writable, usual_state_dir
from cyme.store.watch_directories import DefaultDirectory, watch_name

_BROKER = "CYME_BROKER"
_APP = "CYME_WATCH_APP"
_COMMAND = "CYME_WATCH_COMMAND"
_NAME = "CYME_WATCH_NAME"
_VARIABLES = (_BROKER, "CELERY_BROKER_URL")


#: The options that become part of the broker's URL, by their names there.
_TLS = {"tls_ca": "ssl_ca_certs", "tls_cert": "ssl_certfile", "tls_key": "ssl_keyfile"}
_FILE = click.Path(exists=True, dir_okay=False)
#: If it is missing, the branch may still have the last good one.
_FLEET_FILE = click.Path(readable=False)


@command(
    "watch",
    "Monitor the workers of a broker without managing them, and serve the page until Ctrl-C. The "
    "command finds the workers and their queues, and switches their task events on. With -A or "
    "--worker-command, the application in the current directory names the broker, its options and "
    "the serializers. Without them and BROKER_URL it reads CYME_BROKER or CELERY_BROKER_URL, which "
    "keeps a password out of the shell's history. -a or CYME_APP names the workers' app, which is "
    "otherwise 'watched'. Further settings, such as --require-token, go after --.",
    """
    cyme watch redis://localhost:6379/0
    cyme watch -A shop.celery
    cyme watch -a shop --apply fleet.toml --prune
    cyme watch --worker-command "nautobot-server celery worker"
    cyme watch rediss://cache/0 --key-prefix shop: --tls-ca ca.pem
    CELERY_BROKER_URL=amqp://user:password@rabbit/shop cyme watch --port 5555
    cyme watch redis://localhost -- --require-token --allowed-host ops.example.com
    """,
)
@click.argument("words", nargs=-1, metavar="[BROKER_URL] [-- OPTION...]")
@option("--port N", "Serve the page on this port.  [default: 8000]", type=click.IntRange(0, 65535))
@option("--url-prefix PATH", "Serve the page and the API under this path.")
@option("-A, --celery-app NAME", "The workers' application, as for Celery.")
@option("--worker-command COMMAND", "Or the application's own command that starts a worker.")
@option("--python FILE", "Its interpreter.  [default: the active environment, or .venv]")
@option("--apply FILE", "A fleet file with the apps' limits and schedules.", type=_FLEET_FILE)
@option("--prune", "Delete those that the file once declared and now lacks.")
@option("--store URL", "Keep the history and the state in this PostgreSQL.  [default: CYME_STORE]")
@option("--show-arguments", "Store the arguments and results of tasks, to show and search them.")
@option("--link NAME=URL", "Link each task to a URL, in which {id} is its id.", multiple=True)
@option("--without-task-events", "Do not switch task events on. Only workers with -E show tasks.")
@option("--key-prefix TEXT", "The workers' global_keyprefix on Redis.")
@option("--control-exchange NAME", "Their control_exchange.  [default: celery]")
@option("--event-exchange NAME", "Their event_exchange.  [default: celeryev]")
@option("--tls-ca FILE", "The authority that has signed the broker's certificate.", type=_FILE)
@option("--tls-cert FILE", "The client certificate for the broker.", type=_FILE)
@option("--tls-key FILE", "The key of that certificate.", type=_FILE)
def watch(
    session: CommandSession,
    words: Sequence[str],
    port: int | None,
    celery_app: str | None,
    python: str | None,
    worker_command: str | None = None,
    show_arguments: bool = False,
    link: Sequence[str] = (),
    without_task_events: bool = False,
    apply: str | None = None,
    prune: bool = False,
    url_prefix: str | None = None,
    store: str | None = None,
    **options: str | None,
) -> None:
    if IS_WINDOWS:
        raise BadUsage(needs_wsl("cyme watch"))
    given = [word for word in words[:1] if not word.startswith("-")]
    url = given[0] if given else session.given.broker
    chosen = {name: value for name, value in options.items() if value is not None}
    if worker_command is not None:
        check_worker_command(worker_command, celery_app)
        own = {
            _COMMAND: worker_command,
            **_with_application(url, "--worker-command", python, chosen),
        }
    elif celery_app is not None:
        own = {_APP: celery_app, **_with_application(url, "-A", python, chosen)}
    else:
        own = _without_application(url, python, chosen)
    # Each broker gets its own cluster and directory. So this branch never takes over the instances
    # of another one on the machine. The branch looks for an earlier directory of the same workers.
    state_dir = session.given.state_dir or environment.variable("CYME_STATE_DIR")
    state = Path(state_dir) if state_dir else usual_state_dir(environment.whole())
    app = _app_name(session, state and state / "watch" / _name(own, chosen, None))
    if app:
        own[_NAME] = app
    own |= _with_fleet_file(apply, prunes=prune)
    name = _name(own, chosen, app)
    # A default broker from the environment must not override the application's.
    inherited = {key: value for key, value in environment.whole().items() if key != _BROKER}
    # These are variables, so that options after -- take precedence.
    variables = {"CYME_CLUSTER": name, **inherited, **own}
    if state_dir:
        variables["CYME_STATE_DIR"] = state_dir
    if state is not None:
        has_default_app = bool(app) and not _given_app(session)
        default = DefaultDirectory(
            path=str(state / "watch" / name), has_default_app=has_default_app
        )
        variables = default.as_variables() | variables
        variables |= _with_read_only(session, state, Path(variables["CYME_INSTANCE_DIR"]))
    switches = {
        "CYME_WATCH_SHOW_ARGUMENTS": show_arguments,
        "CYME_WITHOUT_TASK_EVENTS": without_task_events,
    }
    variables |= {variable: "1" for variable, is_on in switches.items() if is_on}
    texts = {
        "CYME_WATCH_LINKS": " ".join(link) or None,
        "CYME_ADDRESS": None if port is None else f":{port}",
        "CYME_URL_PREFIX": url_prefix,
        "CYME_STORE": store,
    }
    variables |= {variable: text for variable, text in texts.items() if text is not None}
    session.given.warn_of_unread()
    _warn_of_flower(session)
    main.become_watch(list(words[len(given) :]), variables)


def _with_fleet_file(path: str | None, *, prunes: bool) -> dict[str, str]:
    variables = {"CYME_PRUNE": "1"} if prunes else {}
    if path is not None:
        variables["CYME_APPLY"] = str(Path(path).absolute())
    return variables


def _with_read_only(session: CommandSession, state: Path, own: Path) -> dict[str, str]:
    """Return the variables with which a watch starts although only its volume can be written."""
    if os.access(state, os.F_OK) or is_writable(state) or not is_writable(own):
        return {}
    shared = own / "state"
    session.warn(
        f"{state} cannot be created, so the watch uses {shared}. Set CYME_STATE_DIR to a writable "
        "directory, so that other commands find the watch."
    )
    return {"CYME_STATE_DIR": str(shared)}


def _warn_of_flower(session: CommandSession) -> None:
    """Somebody who comes from Flower may believe that its variables protect a watch."""
    for name in PROTECTING:
        if environment.variable(variable := f"FLOWER_{name.upper()}"):
            session.warn(f"{variable} does not protect a watch. Only 'cyme flower' reads it.")


def _name(own: Mapping[str, str], chosen: Mapping[str, str], app: str | None) -> str:
    """Return the name of the cluster and of a new directory. A new password does not change it."""
    return watch_name(
        broker_key(Broker(own[_BROKER])) if _BROKER in own else None,
        app,
        application=own.get(_APP) or own.get(_COMMAND, ""),
        workdir=str(Path.cwd()) if _APP in own or _COMMAND in own else "",
        options={name: value for name, value in chosen.items() if name not in _TLS},
    )


def _given_app(session: CommandSession) -> str | None:
    return session.given.app or environment.variable(_NAME)


def _app_name(session: CommandSession, unnamed_directory: Path | None) -> str | None:
    """Return the name of the app. A shell's default app must not hide an existing history."""
    if named := _given_app(session):
        return named
    default = environment.variable("CYME_APP")
    if default not in {None, WATCHED_APP} and unnamed_directory and unnamed_directory.exists():
        session.warn(f"The app stays {WATCHED_APP}, which has a history. -a {default} begins anew.")
        return None
    return default


def _with_application(
    url: str | None, named_by: str, python: str | None, chosen: Mapping[str, str]
) -> dict[str, str]:
    """Return the branch's variables for workers whose application is in this directory."""
    from cyme.cli.project.interpreters import find_python  # noqa: PLC0415 - slow to import

    for name in chosen:
        raise BadUsage(
            f"--{name.replace('_', '-')} cannot be combined with {named_by}, whose settings apply."
        )
    path = find_python([Path.cwd()], python, environment.whole()).path
    broker = {} if url is None else {_BROKER: _broker_url(url)}
    return {**broker, "CYME_WATCH_PYTHON": path}


def _without_application(
    url: str | None, python: str | None, chosen: Mapping[str, str]
) -> dict[str, str]:
    """Return the branch's variables for workers that only the options describe."""
    if python is not None:
        raise BadUsage(
            "--python names the interpreter of an application. Give -A too, or --worker-command."
        )
    url = _broker_url(url)
    if "key_prefix" in chosen and not Broker(url).kind.has_key_prefix:
        raise BadUsage(f"--key-prefix does not apply to {Broker(url).kind.name}.")
    files = {_TLS[name]: str(Path(chosen[name]).absolute()) for name in _TLS if name in chosen}
    if files:
        url = ";".join(_with_tls(each, files) for each in url.split(";"))
    names = (name for name in sorted(chosen) if name not in _TLS)
    return {_BROKER: url, **{f"CYME_WATCH_{name.upper()}": chosen[name] for name in names}}


def _with_tls(url: str, files: Mapping[str, str]) -> str:
    broker = Broker(url)
    if broker.scheme != broker.tls_scheme:
        example = f", as with {broker.tls_scheme}://" if broker.tls_scheme else ""
        raise BadUsage(f"TLS files need a broker whose URL asks for TLS{example}.")
    address, _, query = url.partition("?")
    verified = {"ssl_cert_reqs": "required"}
    return f"{address}?{urlencode({**verified, **dict(parse_qsl(query)), **files})}"


def _broker_url(given: str | None) -> str:
    from cyme.branch.settings import kinds  # noqa: PLC0415 - Windows cannot import it, and shows the help

    url = given or next(filter(None, map(environment.variable, _VARIABLES)), None)
    if url is None:
        raise BadUsage(
            "Name the broker, as in 'cyme watch redis://localhost:6379/0', or set CYME_BROKER or "
            "CELERY_BROKER_URL. Or name the workers' application with -A or --worker-command."
        )
    try:
        return kinds.broker.parse(url)
    except ValueError as exc:
        raise BadUsage(f"The broker's URL cannot be used: {exc}.") from None
