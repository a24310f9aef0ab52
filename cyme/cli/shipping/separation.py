"""Stops a first deploy that would take another app's tasks, and shows how to keep the two apart."""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from typing import TYPE_CHECKING

import click

from cyme.base.text.masking import is_secret_name
from cyme.base.text.urls import MASK, masked_in, parts_of, restored, urls_in
from cyme.base.text.words import listed
from cyme.cli.exits import CommandFailed, Exit
from cyme.cli.rows import infos
from cyme.cli.shipping.plan import Plan
from cyme.models.broker import Broker

if TYPE_CHECKING:
    from cyme.cli.session import CommandSession


def check_apart(session: CommandSession, plan: Plan) -> None:
    """Raise ``CommandFailed`` if the new workers would consume from a queue of another app."""
    if not (shared := plan.loaded.shared) or not plan.draft.workers:
        return
    apps = listed([each.app for each in shared])
    queues = sorted({name for each in shared for name in each.queues})
    if plan.options.allow_shared_queues:
        session.warn(f"{plan.app} shares the tasks in {listed(queues)} with {apps}.")
        return
    session.warn(
        f"{apps} and {plan.app} would have the same broker and the same "
        f"{'queue' if len(queues) == 1 else 'queues'}, {listed(queues)}."
    )
    for line in _advice(plan, queues):
        session.info(line)
    raise CommandFailed(
        f"{plan.app} would take the tasks of {apps}. --allow-shared-queues shares them on purpose.",
        Exit.CONFLICT,
    )


def _advice(plan: Plan, queues: list[str]) -> Iterator[str]:
    url = plan.loaded.separate_broker
    if url is None and queues == list(plan.loaded.queues) == ["celery"]:
        settings = f"{plan.draft.changes.get('extra_config') or ''} task_default_queue={plan.app}"
        yield "Another queue keeps them apart:"
        yield _command("extra_config", settings.strip())
        yield f"The programs that send tasks to {plan.app} need that setting too."
        return
    broker = Broker(url or "URL")
    if url is None:
        yield "Another broker keeps them apart, as do other names of queues in the settings:"
    elif broker.kind.numbers_namespaces:
        yield "Another database keeps them apart. No app of this cluster names this one:"
    else:
        user = shlex.quote(broker.userid or "guest")
        yield "Another virtual host keeps them apart. Create it on the broker's machine first:"
        yield f"  rabbitmqctl add_vhost {plan.app}"
        yield f"  rabbitmqctl set_permissions -p {plan.app} {user} '.*' '.*' '.*'"
    yield _command("broker", broker.url)
    yield f"The programs that send tasks to {plan.app} need that URL too."


def _command(name: str, value: str) -> str:
    """Return the user's command with another value of a parameter, and without secrets."""
    typed = click.get_current_context().meta["arguments"]
    words = [each for each in typed if each != "--dry-run" and not each.startswith(f"{name}=")]
    return f"  cyme {shlex.join(map(masked_word, [*words, f'{name}={value}']))}"


def masked_word(word: str) -> str:
    name, has_value, _ = word.partition("=")
    return f"{name}={MASK}" if has_value and is_secret_name(name) else masked_in(word)


def with_known_password(session: CommandSession, url: str) -> str:
    """Replace a mask with the password that an app has for the same server and user.

    So the command that keeps two apps apart runs as printed, and has no secret.
    """
    for app in infos(session.client.apps.all()) if MASK in url else ():
        known = app.broker
        if known and _logins(known.url) == _logins(url):
            return restored(url, None, known.password) or url
    return url


def _logins(text: str) -> list[tuple[str, str]]:
    return [parts_of(each)[:2] for each in urls_in(text)]
