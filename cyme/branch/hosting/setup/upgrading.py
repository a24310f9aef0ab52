"""``cyme-branch upgrade``: restarts this machine's branch with the installed version.

The running branch may be of an earlier version, so the command asks it only what all versions
answer. Every refusal comes before the branch stops.
"""

from __future__ import annotations

import os
import signal
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any

import click
import psutil

from cyme.base.runtime.build import build_version
from cyme.base.text.words import listed
from cyme.branch.cluster_memory import ClusterMemory
from cyme.branch.hosting.setup.machine import Machine, wait_for
from cyme.branch.hosting.setup.process import DetachedProcess, running_branch, stop
from cyme.branch.options import options, split
from cyme.client.calls import Calls, object_of
from cyme.client.messages import Deadline, Request, path_of
from cyme.errors import CymeError, SettingsError, StartupError
from cyme.models.branches import ABSENT

#: The restarted branch has this many seconds to catch up, unless the user gives another time.
CATCH_UP_TIMEOUT_S = 120


@click.command(context_settings={"help_option_names": ["-h", "--help"]})
@click.option(
    "--timeout",
    type=click.IntRange(min=1),
    default=CATCH_UP_TIMEOUT_S,
    show_default=True,
    metavar="SECONDS",
    help="How long the restarted branch may take to catch up.",
)
@options(["instance-dir", "state-dir"])
def upgrade(timeout: int, **given: Any) -> None:
    """Restart this machine's branch with the version of Cyme that is installed now.

    Its workers keep running. The command ends when the branch has caught up with the cluster; then
    go on to the next machine. Running it again is safe.
    """
    machine = Machine.find(*split(given), may_install=True)
    if isinstance(machine.runner, DetachedProcess):
        machine.runner.await_branch(timeout)  # an interrupted upgrade may have left it starting
    _check(machine)
    others = _expected_branches(machine)
    click.echo(f"Restarting the branch with Cyme {build_version()}. Its workers keep running.")
    if isinstance(machine.runner, DetachedProcess):  # a service restarts in one step
        stop(machine.runner, signal.SIGTERM)
    machine.runner.start()
    with machine.own_api() as calls:
        wait_for(lambda: not _why_behind(calls, others), timeout)
        if why := _why_behind(calls, others):
            raise StartupError(
                f"The branch has not caught up after {timeout} s: {why}. Upgrade no other machine "
                "yet; 'cyme status' shows more."
            )
        _report_versions(calls)


def _check(machine: Machine) -> None:
    """Refuse a restart that would stop the workers, or change how the branch runs."""
    runner = machine.runner
    if not machine.is_set_up:
        raise SettingsError(
            f"Neither 'init' nor 'join' has set up a branch in {runner.directory}. Run the command "
            "as the same user, and with the same -D. Restart any other branch as you started it."
        )
    settings = machine.settings()
    branch = running_branch(runner)
    if branch is not None and (settings.drain or settings.stop_workers_at_exit):
        raise SettingsError(
            f"With {'drain' if settings.drain else 'stop-workers-at-exit'} in "
            f"{machine.settings_file}, the workers stop with the branch. If you accept that, stop "
            "the branch, and run this command again."
        )
    if not isinstance(runner, DetachedProcess):
        return
    if settings.uid is None and runner.directory.stat().st_uid != os.geteuid():
        raise SettingsError(f"Run the command as the user who owns {runner.directory}.")
    if branch is not None and _is_in_foreground(branch.pid):
        raise SettingsError(
            f"The branch (process {branch.pid}) runs in the foreground. Restart it as you started "
            "it, or replace its container."
        )


def _is_in_foreground(pid: int) -> bool:
    try:
        return "--ready-fd" not in " ".join(psutil.Process(pid).cmdline())
    except psutil.Error:
        return False


def _expected_branches(machine: Machine) -> list[str]:
    """Return the other branches that should answer after the restart."""
    saved = ClusterMemory(machine.runner.directory).read()
    expected = set(saved.branches.values()) - saved.gone - {""}
    with suppress(CymeError), machine.own_api() as calls:  # the branch may not run
        expected -= {each["id"] for each in _members(calls) if each["state"] in ABSENT}
    return sorted(expected)


def _members(calls: Calls) -> Sequence[Mapping[str, Any]]:
    return list(calls.value("GET", "/cluster/")["branches"])


def _why_behind(calls: Calls, others: Sequence[str]) -> str:
    """Return why the branch has not caught up; empty if it has."""
    try:
        cluster = calls.value("GET", "/cluster/")
        # The reasons come with the status 503, which a call would raise as an error.
        probe = calls.transport.send(Request("GET", "/readyz"), Deadline(calls.timeout_s))
        reasons = object_of(probe).get("reasons", ())
    except CymeError as exc:
        return exc.detail.rstrip(".")
    if others and not cluster.get("caught_up"):
        return f"it could not compare its records with {listed(others)}"
    return "it is still fenced" if cluster["fenced"] else "; ".join(reasons).rstrip(".")


def _report_versions(calls: Calls) -> None:
    here = calls.value("GET", "/cluster/")["branch"]
    present = [each["id"] for each in _members(calls) if each["state"] not in ABSENT]
    versions = {it: calls.value("GET", path_of("branches", it))["version"] for it in present}
    click.echo(f"The branch {here} runs Cyme {versions[here]}, and has caught up.")
    if rest := [f"{it} ({each})" for it, each in versions.items() if each != versions[here]]:
        click.echo(f"These branches run another version: {listed(rest)}.")
    else:
        click.echo("All running branches have this version.")
