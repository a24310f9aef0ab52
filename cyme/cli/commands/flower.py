"""``cyme flower``: becomes a watch with the options, routes and metrics of Flower."""

from __future__ import annotations

import click

from cyme.base.runtime.windows import IS_WINDOWS, needs_wsl
from cyme.cli import environment, main
from cyme.cli.exits import BadUsage
from cyme.cli.flower.start import watch_environment
from cyme.cli.given import given_in
from cyme.cli.options import Command

_HELP = (
    "Run in place of 'celery flower': monitor the workers of a broker, and serve Cyme's page with "
    "Flower's API and metrics. Celery's options, such as -A and --broker, precede the word flower. "
    "Flower's options follow it, or come from flowerconfig.py and variables such as FLOWER_PORT. "
    "The default is port 5555 of all addresses. Without a password the page is read-only. "
    "docs/reference/flower.rst lists each option and route."
)

_EXAMPLES = """
    cyme -A shop flower --port=5555
    cyme --broker redis://localhost:6379/0 flower --basic_auth=ann:secret --url_prefix=flower
    CELERY_BROKER_URL=amqp://user:password@rabbit/shop cyme flower --conf=flowerconfig.py
"""


class _Unparsed(Command):
    """A command that reads its own words. Click would take Flower's ``-auth`` for ``-a uth``."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        super().parse_args(ctx, [word for word in args if word in ctx.help_option_names])
        ctx.args = args
        return args

    def collect_usage_pieces(self, ctx: click.Context) -> list[str]:
        del ctx
        return ["[OPTION=VALUE]..."]


@click.command("flower", cls=_Unparsed, help=_HELP, examples=_EXAMPLES)
@click.pass_context
def flower(ctx: click.Context) -> None:
    if IS_WINDOWS:
        raise BadUsage(needs_wsl("cyme flower"))
    given = given_in(ctx)
    before = ctx.meta.get("celery options", {"broker": given.broker or ""})
    inherited = dict(environment.whole())
    if given.state_dir:
        inherited["CYME_STATE_DIR"] = given.state_dir
    if app := given.app or environment.variable("CYME_APP"):
        inherited.setdefault("CYME_WATCH_NAME", app)
    given.warn_of_unread()
    main.become_watch([], watch_environment(before, ctx.args, inherited))
