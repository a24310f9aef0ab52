"""Reports what a packed project contains, and what it seems to lack."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Sequence
from pathlib import PurePosixPath
from typing import TYPE_CHECKING, Final

from cyme.base.text.words import counted, does, first_few, listed
from cyme.cli import environment
from cyme.cli.exits import CommandFailed, Exit
from cyme.cli.importing.services import text_of
from cyme.cli.project.secret_files import has_secret
from cyme.cli.project.table import FILE, has_table
from cyme.cli.text.clean import one_line
from cyme.client.omissions import lfs_pointers, uncompiled_translations

if TYPE_CHECKING:
    from cyme.cli.session import CommandSession
    from cyme.client.packing import Project

SHOWN_MAX: Final = 10
UNTRACKED_SHOWN_MAX: Final = 100


def report(session: CommandSession, project: Project, build: str | None = None) -> None:
    """Print the lines about a project's files. ``build`` is the command of ``--build``."""
    origin = f" of commit {project.commit[:10]}" if project.commit else ""
    origin += " with uncommitted changes" if project.has_changes else ""
    session.info(
        f"Packed {counted(len(project.files), 'file')}{origin}: "
        f"{project.size // 1024:,} KiB, digest {project.digest}."
    )
    if project.member:
        session.info(f"Those are the files of the uv workspace that {project.member} belongs to.")
    left_out = [first_few(project.left_out, SHOWN_MAX)] if project.left_out else []
    left_out += ["the files that git ignores"] if project.is_checkout else []
    if left_out:
        session.info(f"Left out: {'; '.join(left_out)}.")
    for warning in warnings_on(project, build):
        session.warn(warning)


def confirm_untracked(session: CommandSession, project: Project) -> None:
    """Name the files that git does not track, and raise ``CommandFailed`` unless they may go."""
    if not project.untracked:
        return
    session.warn(f"Git does not track {counted(len(project.untracked), 'file')}:")
    for name in project.untracked[:UNTRACKED_SHOWN_MAX]:
        session.warn(f"  {one_line(name)}")
    if (more := len(project.untracked) - UNTRACKED_SHOWN_MAX) > 0:
        session.warn(f"  and {more} more, which 'git status -uall' lists")
    if not (session.given.yes or environment.may_ask()):
        raise CommandFailed(
            "Untracked files would reach every machine and its backups. Commit or ignore them, or "
            "ship them with --include or --yes. Nothing was sent.",
            Exit.REFUSED,
        )
    session.confirm("Ship that to every machine and its backups", 1)


def warnings_on(project: Project, build: str | None) -> Iterator[str]:
    secret = [each for each in project.needed if has_secret(project.root / each)]
    if needed := [each for each in project.needed if each not in secret]:
        yield _on_needed(project, needed, build)
    if secret:
        yield (
            f"Git ignores files that seem to have secrets, so they are not shipped: "
            f"{first_few(secret, SHOWN_MAX)}. If tasks need them, put them on each machine, "
            "outside the project, or move the secrets to an --env-file. --include would store "
            "them with the code on every branch."
        )
    sources = uncompiled_translations(project.files, project.needed)
    if sources and not build:
        scripts = (each for each in project.files if PurePosixPath(each).name == "manage.py")
        is_django = any("django" in text_of(project.root / each).lower() for each in scripts)
        command = "'python manage.py compilemessages -i .venv'" if is_django else "COMMAND"
        yield (
            f"No .mo file exists for {first_few(sources, 2)}, so tasks do not use those "
            f"translations. --build {command} compiles them on each machine."
        )
    for pattern in project.unmatched:
        yield f"The app keeps --include {shlex.quote(pattern)}, which matches no file."
    if project.empty_submodules:
        yield (
            f"Submodules are not checked out, so they are not shipped: "
            f"{listed(project.empty_submodules)}. Run 'git submodule update --init --recursive'."
        )
    if pointers := lfs_pointers(project.root, project.files):
        yield f"{does(pointers, 'have')} only a pointer of Git LFS. Run 'git lfs pull'."
    own = PurePosixPath(project.member, FILE)
    for path in map(PurePosixPath, project.files):
        if path.name == FILE and path != own and has_table(project.root / path):
            yield f"[tool.cyme] of {path} is not used: only that in the directory of --from counts."


def _on_needed(project: Project, needed: Sequence[str], build: str | None) -> str:
    # A project has a file for each language, and those must not crowd out the others.
    compiled = [each for each in needed if each.endswith(".mo")]
    others = [each for each in needed if not each.endswith(".mo")]
    names = "; ".join(filter(None, (first_few(others, SHOWN_MAX), first_few(compiled, 2))))
    up = "../" * len(PurePosixPath(project.member).parts)
    example = "*.mo" if compiled else f"{up}{others[0]}".removeprefix(f"{up}{project.member}/")
    include = f"--include {shlex.quote(example)}"
    remedy = (
        f"Unless the build creates them, add them as in {include}."
        if build
        else f"Add them as in {include}, or create them with --build COMMAND."
    )
    return f"Git ignores files that look needed, so they are not shipped: {names}. {remedy}"
