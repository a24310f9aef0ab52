"""The findings that a branch makes from its own observations, without a diagnosis of a broker."""

from __future__ import annotations

from shlex import quote
from typing import Final, Literal

from msgspec import Struct

from cyme.base.text.retry_lines import retry_line
from cyme.models.records import Release
from cyme.models.releases import PLATFORM_ADVICE
from cyme.values import replace
from cyme.watching.diagnosis.rules.brokers import CUT_OFF_ADVICE
from cyme.watching.diagnosis.rules.findings import Cause, Finding
from cyme.watching.diagnosis.rules.memory import LEAK_ADVICE
from cyme.watching.diagnosis.rules.remedies import Remedy, RemedyAction

SILENT_BRANCH_ADVICE: Final = (
    "If it has ended, start it again on its machine. If it runs, check the network."
)


class _Words(Struct, frozen=True):
    """The type of a cause's subject, and its texts. They take the subject and the observation."""

    about: Literal["app", "branch", "broker", "instance", "queue", "schedule", "target"]
    reason: str
    advice: str = ""
    action: RemedyAction | None = None  # by default, the remedy describes the subject


WORDS: Final = {
    Cause.BROKER_AWAY: _Words(
        "broker", "The broker {} cannot be used: {}.",
        "Check that it runs, and its URL and password. Workers reconnect by themselves.",
    ),
    Cause.DATABASE_LOST: _Words(
        "branch", "The database of the branch {} cannot be written: {}.",
        "Check the database server, or free disk space.",
    ),
    Cause.BRANCH_CUT_OFF: _Words("branch", "The {1}.", CUT_OFF_ADVICE),
    Cause.PARTITION: _Words(
        "branch", "The network is partitioned: {1}.",
        "Both branches run. Check the network between their machines, and open both ports of the "
        "cluster in both directions.",
    ),
    Cause.BRANCH_FAILED: _Words(
        "branch", "The branch {} has failed.",
        f"{SILENT_BRANCH_ADVICE} If the machine is gone for good, 'cyme delete branch {{}}' "
        "removes it.",
    ),
    Cause.BRANCH_NOT_JOINED: _Words(
        "branch", "The branch {} has not joined its cluster: {}.",
        "Check that a branch runs there with the same --cluster and secret, that both have a "
        "--bind that the other reaches, and that their ports are open. The branch keeps trying.",
    ),
    Cause.DISK_NEARLY_FULL: _Words(
        "branch", "The branch {} is running out of disk: {}.",
        "Delete files on its machine. On a full disk, the branch stores no changes and no logs, "
        "and its workers cannot start.",
    ),
    Cause.APP_NOT_LOADING: _Words(
        "app", "App {}: {}.",
        "Correct the code, or roll back to the last release. Cyme reloads the code automatically.",
    ),
    Cause.RELEASE_FAILED: _Words(
        "app", "App {}: {}.", "Correct the code or the settings, and deploy again."
    ),
    Cause.INSTANCE_NOT_RUNNING: _Words("instance", "{} is not healthy: {}.", "", RemedyAction.LOGS),
    Cause.SCALING_LIMITED: _Words(
        "app", "The scaler cannot keep the waiting time of {}: {}.",
        "Remove the obstacle, or change the bounds; 'cyme help scale' shows how.",
    ),
    Cause.QUEUE_DEEP: _Words(
        "queue", "{} has a backlog: {}.",
        "Add workers, or raise --alert-queue-depth for this queue.",
    ),
    Cause.SCHEDULE_NOT_SENT: _Words(
        "schedule", "The scheduled runs of {} are not sent: {}.",
        "Correct the cause. If a run was refused, 'cyme run {} -a {app}' sends the task now and "
        "clears this finding.",
    ),
    Cause.SCHEDULE_LATE: _Words("schedule", "The schedule {} is late: {}."),
    Cause.SCHEDULE_FAILING: _Words("schedule", "The schedule {} fails: {}."),
    Cause.BEAT_DOUBLED: _Words(
        "instance", "{} may send periodic tasks twice: {}.",
        "Remove -B from its arguments, or delete the schedules.",
    ),
    Cause.MEMORY_GROWING: _Words(
        "instance", "{} may leak memory: {}.", LEAK_ADVICE, RemedyAction.RESTART
    ),
    Cause.CLOCK_DIFFERS: _Words(
        "branch", "Clocks differ: {1}.",
        "Synchronize the clock of its machine (chrony, systemd-timesyncd).",
    ),
    Cause.ALERT_UNDELIVERED: _Words(
        "target", "Alerts do not reach the target {}: {}.",
        "Correct the URL of the target. A test that succeeds resolves this alert.",
        RemedyAction.TEST_ALERTS,
    ),
}  # fmt: skip


def failed_release(release: Release) -> Finding:
    finding = observed(Cause.RELEASE_FAILED, release.app, release.reason, since=release.updated_at)
    advice = PLATFORM_ADVICE if release.label else finding.advice
    if release.label or release.first:  # a worker has run it
        line = retry_line(release.app, release.created_at)
        advice += f" After the rollback, '{line}' runs any failed tasks again."
    return replace(finding, advice=advice)


def observed(
    cause: Cause, subject: str, observation: str, app: str = "", since: float | None = None
) -> Finding:
    """Return a branch's own finding. ``observation`` is a clause, and never contains a secret."""
    words = WORDS[cause]
    if cause is Cause.SCHEDULE_NOT_SENT and subject == app:  # all its schedules
        words = _Words("app", words.reason)
    named = {words.about: subject}
    remedy = Remedy(
        words.action or f"describe-{words.about}",
        app=named.get("app", app),
        instances=(subject,) if "instance" in named else (),
        queue=named.get("queue", ""),
        branch=named.get("branch", ""),
        name=named.get("schedule", ""),
    )
    reason = words.reason.format(subject, observation.rstrip("."))
    return Finding(
        cause=cause,
        app=remedy.app,
        queue=remedy.queue,
        broker=named.get("broker", ""),
        name=named.get("target", remedy.name),
        instances=remedy.instances,
        reason=reason.removesuffix(".") if reason.endswith("?.") else reason,
        remedy=None if "broker" in named else remedy,
        advice=words.advice.format(quote(subject), app=app),
        since=since,
        observation=observation,
    )
