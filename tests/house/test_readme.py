"""What the README shows is what happens."""

import re

import click
import docutils.core
import pytest

from benchmarks.__main__ import ALONE
from cyme.branch.hosting.setup.commands import init
from cyme.branch.hosting.setup.leaving import leave
from cyme.branch.settings.table import TABLE
from cyme.cli.flower.options import NAMES as FLOWER_OPTIONS
from cyme.cli.root import root
from tests.house.checkout import ROOT
from tests.house.transcripts import Stage, exchanges

README = (ROOT / "README.rst").read_text()
HTTP_API = (ROOT / "docs/reference/http-api.rst").read_text()

GENERATED = set(ROOT.glob("docs/reference/commands/*.rst"))
PAGES = [
    ROOT / "README.rst",
    *sorted(ROOT.glob("benchmarks/*.rst")),
    *sorted(set(ROOT.glob("docs/**/*.rst")) - GENERATED),
]
#: These read or write the command lines of Celery and other programs, so they name their options.
READERS = {
    *(ROOT / "cyme/cli/importing").glob("*.py"),
    ROOT / "cyme/hosting/adoption/rules/process_managers.py",
    ROOT / "cyme/models/command_lines.py",
    ROOT / "cyme/controller/application/worker_commands.py",
    ROOT / "cyme/models/worker_options.py",
    ROOT / "cyme/cli/project/installs.py",
    ROOT / "cyme/cli/shipping/production.py",
    ROOT / "cyme/client/packing.py",
    ROOT / "cyme/client/git_versions.py",
    ROOT / "cyme/hosting/shipping/tools.py",
    *(ROOT / "cyme/hosting/shipping/dependencies").glob("*.py"),
}
MODULES = sorted({*(ROOT / "cyme").rglob("*.py")} - READERS)

#: Flags of other programs, and those of cyme-branch that are no settings.
FOREIGN_FLAGS = {
    *("--build-arg", "--init", "--push", "--tag", "--target", "--time"),  # of docker
    *("--check", "--fix"),  # of the tools that check the page
    *("--safeguards", "--seconds", "--ignore"),  # of bin/mutate and pytest
    *("--program", "--fork-server"),  # of cyme/tasks/bin/celery
    *("--releases", "--seeds"),  # of the simulator
    *("--all", "--versions"),  # of bin/test
    *("--no-annotate", "--no-header", "--output-file", "--universal"),  # of uv pip compile
    *("--no-color", "--schedule", "--skip-checks", "--args", "--task-events"),  # of celery
    *("--bigkeys", "--pattern", "--scan"),  # of redis-cli
    *(f"--{name.replace('_', '-')}" for name in FLOWER_OPTIONS),
    *(f"--{name.partition('_')[0]}" for name in FLOWER_OPTIONS),  # a flag ends at an underscore
    *("--from-env-file", "--replicas"),  # of kubectl
    *("--flower-conf", "--skip-serve-logs"),  # of Airflow
    *("--property", "--sync", "--unit", "--value"),  # of systemctl and journalctl
    *("--collect", "--service-type", "--key"),  # of systemd-run and useradd
    *("--reuid", "--regid", "--init-groups", "--inh-caps", "--ambient-caps"),  # of setpriv
    *("--full-path", "--path", "--venv"),  # of Poetry and Pipenv
    *("--app-of-command", "--pool-start-method"),  # of Cyme's programs, and of Celery
    *("--chmod", "--eol", "--recursive", "--short", "--stage"),  # of git
    *("--install", "--no-install-recommends"),  # of wsl and apt
    *("--platform", "--python-platform", "--python-version"),  # of micromamba and uv
    *("--no-dev", "--no-root", "--no-update", "--only", "--package", "--prod"),  # of installers
    *("--exclude-queues", "--scheduler"),  # of celery worker
    "--now",  # of systemctl
    *("--home-dir", "--shell", "--system", "--user-group"),  # of useradd
    *("--askpass", "--cacertdir", "--cert", "--no-raw", "--tls", "--user"),  # of redis-cli
    "--strict",  # of kubernetes-validate
    "--beat", "--loader", "--max-tasks-per-child", "--time-limit", "--without-heartbeat",
    "--apply-to", "--autoscale", "--branches", "--cacert", "--concurrency", "--config",
    "--executable", "--faults", "--heartbeat-interval", "--help", "--hostname",
    "--if-empty", "--if-unused", "--include", "--json", "--keep", "--limit", "--no-deps", "--once",
    "--quick", "--quiet", "--randomly-seed", "--ready-fd", "--role", "--seed", "--shrink",
    "--statedb", "--trace", "--until", "--version", "--without-gossip", "--without-mingle",
}  # fmt: skip


def shown_in(text, name):
    """Return the exchanges between two marks."""
    return list(exchanges(text[text.index(f".. begin-{name}") : text.index(f".. end-{name}")]))


@pytest.fixture
def stage(tmp_path):
    stage = Stage(tmp_path)
    yield stage
    stage.close()


@pytest.mark.slow
@pytest.mark.timeout(240)
def test_the_first_transcript_runs_as_shown(stage):
    shown = shown_in(HTTP_API, "first-sight")
    assert sum(len(_lines(each)) for each in shown) <= 10
    for exchange in shown:
        stage.play(exchange)


@pytest.mark.long
@pytest.mark.slow
@pytest.mark.timeout(240)
def test_the_walk_through_runs_as_shown(stage):
    shown = shown_in(HTTP_API, "walk-through")
    assert len(shown) == 11
    for exchange in shown:
        stage.play(exchange)


@pytest.mark.parametrize(
    "name", ["README.rst", "CHANGES.rst", "benchmarks/README.rst", "benchmarks/METHODS.rst"]
)
def test_a_page_renders_where_only_docutils_is(name):
    docutils.core.publish_string(
        (ROOT / name).read_text(),
        writer="html5",
        settings_overrides={"report_level": 1, "halt_level": 2, "file_insertion_enabled": False},
    )


def test_nothing_names_a_flag_that_there_is_not():
    known = {row.flag for row in TABLE}
    for command in (root, init, leave, *ALONE.values()):
        known |= set(_options_of(command))
    unknown = {
        flag: path.name
        for path in (*PAGES, *MODULES)
        for flag in re.findall(r"(?<![\w-])--[a-z][a-z-]+", path.read_text())
        if flag not in known | FOREIGN_FLAGS
    }
    assert not unknown, str(unknown)


def _options_of(command):
    """Yield the options of a command and of all commands below it."""
    yield from (flag for param in command.params for flag in (*param.opts, *param.secondary_opts))
    if isinstance(command, click.Group):
        ctx = click.Context(command)
        for name in command.list_commands(ctx):
            inner = command.get_command(ctx, name)
            assert inner is not None
            yield from _options_of(inner)


def _lines(exchange):
    return [line for line in f"{exchange.command}\n{exchange.output}".split("\n") if line.strip()]
