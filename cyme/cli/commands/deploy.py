"""``cyme deploy``: starts a release, and follows it."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import click

from cyme.base.text.words import does
from cyme.cli import kinds, performance, releases
from cyme.cli.exits import BadUsage, CommandFailed, Exit
from cyme.cli.local_paths import with_absolute_paths
from cyme.cli.options import APP_NAME, NOWAIT, OUTPUT, YES, command, option, together, wait_timeout
from cyme.cli.parameters import parameters_with_files, split_words
from cyme.cli.printing import print_rows
from cyme.cli.reading import row_of
from cyme.cli.session import CommandSession
from cyme.client.replies.releases import ReleaseInfo

RELEASE_OPTIONS = together(
    option(
        "--at-a-time [N|N%|all]",
        "How many instances restart together after the first.",
        name="part",
    ),
    option(
        "--dry-run", "Only show what would change or be shipped, and what a rollback would restore."
    ),
    NOWAIT,
    wait_timeout("Stop waiting when one step takes this many seconds.", 3600),
    OUTPUT,
)


@command(
    "deploy",
    "Roll out new code or settings to the workers of an app. Every branch loads the code first. "
    "Then one worker of each group of queues runs it, and must stay up and fail no more tasks than "
    "the earlier code. Then the rest follow. The release also fails if it brings a finding of "
    "'cyme why'. The workers are then rolled back, and the exit code is 1. Thin evidence is a "
    "doubt: the release stays, and the last lines name it. The exit code is 8 if a worker that is "
    "cut off keeps the earlier code. The cluster continues the release if this command ends.",
    """
    cyme deploy shop --from .                   ship this project to every machine
    cyme deploy shop --from . --before 'python manage.py migrate'
    cyme deploy shop workdir=/srv/shop-43
    cyme deploy shop workdir=/srv/shop-43 --gate shop.selftest --at-a-time 25%
    cyme deploy shop                            after a link was moved, or after git pull
    cyme deploy shop env.FEATURE=on --watch 20s
    """,
)
@click.argument("words", nargs=-1, metavar="APP [PARAMETER=VALUE]...", type=APP_NAME)
@option(
    "--from PATH",
    "Ship this checkout, directory or archive to the branches, which build its environment "
    "from its lock or requirements; python=PATH names an existing one. The first deploy creates "
    "the app and a worker. [tool.cyme] in its pyproject.toml has the defaults of these options.",
    name="source",
    type=click.Path(exists=True),
)
@option("--before COMMAND", "Run this once in the shipped code, before any worker restarts.")
@option(
    "--env-file FILE",
    "Set the app's variables from this file. Repeat it for several; a later file wins.",
    name="env_files",
    type=click.Path(),
    multiple=True,
)
@option("--requirements FILE", "With --from: the project's file of dependencies.")
@option("--extra NAME", "With --from: install this extra too.", name="extras", multiple=True)
@option(
    "--group NAME", "With --from: install this dependency group too.", name="groups", multiple=True
)
@option("--frozen", "With --from: install the lock even if it does not satisfy the project.")
@option("--upgrade", "With --from: resolve the versions anew that the project does not pin.")
@option(
    "--include PATTERN",
    "With --from: ship these files although git does not track them, also in later deploys.",
    multiple=True,
)
@option(
    "--workers-from FILE",
    "With --from: the file with the commands of the first workers, or FILE:LINE; '' takes none.",
)
@option(
    "--build COMMAND", "With --from: run this on each machine after the packages are installed."
)
@option("--no-config", "With --from: do not read [tool.cyme].")
@option("--take-over", "With --from: send the periodic tasks. Stop Celery's beat first.")
@option("--gate TASK", "A task without arguments that must succeed on the first worker.")
@option(
    "--watch SECONDS",
    "Continue after this long if too few tasks have arrived.  [default: 120; 60 for a quiet app]",
)
@option(
    "--start-timeout SECONDS",
    "Time for the code to load, a worker to answer and the gate to run.  [default: 35, or three "
    "times the last start]",
)
@option("--strict", "Roll back if a doubt remains, such as a new error that came once.")
@option(
    "--skip-comparison", "Do not judge the release by its tasks, as for a fix during an outage."
)
@option("--allow-different-code", "Deploy although the branches have different Python files.")
@option(
    "--allow-stranded-tasks",
    "Deploy although tasks then wait where no worker takes them, as in a move to another broker.",
)
@option(
    "--allow-empty-data", "Ship code although its directory lacks a SQLite database or uploads."
)
@option(
    "--allow-shared-queues", "With --from: let a new app take tasks from the queues of another app."
)
@option(
    "--replace N", "End this release, which another user has under way.", type=click.IntRange(1)
)
@YES
@RELEASE_OPTIONS
def deploy(
    session: CommandSession,
    words: Sequence[str],
    part: str | None,
    dry_run: bool,
    source: str | None,
    **given: Any,
) -> int:
    from cyme.cli.project.options import OF_SHIPPING, deploy_options, flag_of  # noqa: PLC0415 - the help needs none

    names, parameters = split_words(words)
    if len(names) > 1:
        raise BadUsage(f"{names[1]!r} is not a parameter; write it as workdir=/srv/shop-43.")
    app = session.need_app(*names)
    # A flag that is not given must not override the project's table.
    flags = {
        name: value
        for name, value in {**given, "at_a_time": part}.items()
        if value is not False and value not in (None, ())
    }
    if source is None:
        env_files = flags.pop("env_files", ())
        if misplaced := [flag_of(name) for name in flags if name in OF_SHIPPING and flags[name]]:
            raise BadUsage(f"{does(misplaced, 'need')} --from.")
        before = row_of(session, kinds.APPS, app)
        changes = parameters_with_files(parameters, before, env_files, session.warn)
        rollout = {name: value for name, value in flags.items() if name not in OF_SHIPPING}
        members = {**with_absolute_paths(session, changes), **rollout, "dry_run": dry_run}
        release = releases.start(session, app, members)
        return finish(session, release, "done", dry_run=dry_run)
    from cyme.cli.shipping.steps import Shipping  # noqa: PLC0415 - it loads the readers of projects

    options = deploy_options(app, source, parameters, flags)
    for line in options.remembered:
        session.info(line)
    shipping = Shipping(session, app, options)
    if dry_run:
        shipping.dry_run()
        return Exit.OK
    return shipping.deploy(lambda release: finish(session, release, "done", dry_run=False))


def finish(session: CommandSession, release: ReleaseInfo, goal: str, *, dry_run: bool) -> int:
    waits = not (dry_run or session.given.nowait or session.given.local)
    if waits:
        release = releases.follow(session, release, session.given.wait_timeout_s)
        if release.kind == "deploy" and release.state == "done":
            performance.warn_of_regressions(session, release)
        releases.name_retry(session, release)
    elif session.given.local and not dry_run and not release.ended_at:
        session.info(
            f"The release continues when the branch runs. 'cyme wait app {release.app}' waits "
            "for it then."
        )
    if session.given.output is not None:
        print_rows(session, kinds.RELEASES, [release], single=True)
    if waits and not release.ended_at:
        raise CommandFailed(releases.goes_on(release), Exit.TIMED_OUT)
    if waits and release.state == goal and release.behind:
        return Exit.PARTLY
    return Exit.FAILED if waits and release.state != goal else Exit.OK
