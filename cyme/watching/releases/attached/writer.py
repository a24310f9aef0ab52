"""Writes the releases of groups, and the records that stand for them in their app."""

from __future__ import annotations

from functools import partial
from typing import Final

from cyme.controller.use_cases import Context, UseCases
from cyme.errors import Conflict
from cyme.models.policies import content_of
from cyme.models.records import App, Policy, Release
from cyme.models.releases.groups import GroupRelease, group_title, surplus
from cyme.store.group_releases import group_release_name, stored_histories
from cyme.values import replace
from cyme.watching.releases.rules.noticing import Change
from cyme.watching.releases.writer import WRITE_TIMEOUT_S, ReleaseWriter, without_secrets

#: The content of a policy must fit into one field of a message.
CONTENT_CHARS_MAX: Final = 60_000


class GroupReleaseWriter(UseCases):
    def __init__(self, context: Context, release_writer: ReleaseWriter) -> None:
        super().__init__(context)
        self._release_writer = release_writer

    def note(self, app: App, change: Change) -> None:
        """Write that a release has reached a group."""
        deadline = self._deadlines.after(WRITE_TIMEOUT_S)
        with self._writes.holding_app(app.name, deadline, alone=True):
            is_next = change.record is None or (
                change.record.number == self._release_writer.next_number(app)
            )
            if self._records.app(app.name) != app or not is_next:
                raise Conflict(f"The app {app.name!r} has changed meanwhile.")
            written = [change.reached, *filter(None, [change.left])]
            policies = [self._policy(app, each) for each in written]
            for each in surplus(stored_histories(self._records, app.name), written):
                policies += self._tombstones(app, each)
            if change.record is not None:
                self._release_writer.start(app, change.record, deadline, *policies)
                return
            self._writes.commit(policies, deadline)
        if change.reached.is_on_trial:
            self._record(app, change.reached, "it is on trial")
        elif change.left is not None:
            self._record(app, change.reached, f"the workers of {change.left.label} are gone")

    def take_step(self, app: App, record: Release, trial: GroupRelease, step: GroupRelease) -> None:
        """Write the next step of a trial, unless another writer has changed the trial."""
        masked = partial(without_secrets, release=record)
        step = replace(step, reason=masked(step.reason), doubts=tuple(map(masked, step.doubts)))
        if step == trial:
            return
        deadline = self._deadlines.after(WRITE_TIMEOUT_S)
        with self._writes.holding_app(app.name, deadline, alone=True):
            if trial not in stored_histories(self._records, app.name).get(trial.group, ()):
                return
            self._writes.commit([self._policy(app, step)], deadline)
        if not step.is_on_trial:
            self._record(app, step, f"the verdict is {step.verdict}: {step.reason}")

    def set_outline(self, app: App, release: GroupRelease, outline: str) -> None:
        """Write the outline of a release, unless another writer has changed the release."""
        deadline = self._deadlines.after(WRITE_TIMEOUT_S)
        with self._writes.holding_app(app.name, deadline, alone=True):
            if release in stored_histories(self._records, app.name).get(release.group, ()):
                outlined = replace(release, outline=outline)
                self._writes.commit([self._policy(app, outlined)], deadline)

    def sum_up(self, app: App, record: Release, step: Release) -> None:
        step = replace(step, reason=without_secrets(step.reason, record))
        if step == record:
            return
        deadline = self._deadlines.after(WRITE_TIMEOUT_S)
        with self._writes.holding_app(app.name, deadline, alone=True):
            if record in self._release_writer.all(app.name):
                self._release_writer.take_step(app, record, step, deadline)

    def delete(self, app: App, release: GroupRelease) -> None:
        deadline = self._deadlines.after(WRITE_TIMEOUT_S)
        with self._writes.holding_app(app.name, deadline, alone=True):
            self._writes.commit(self._tombstones(app, release), deadline)

    def _policy(self, app: App, release: GroupRelease) -> Policy:
        while len(content_of(release)) > CONTENT_CHARS_MAX and release != _halved(release):
            release = _halved(release)
        return self._writes.policy_with(app, group_release_name(release), release)

    def _tombstones(self, app: App, release: GroupRelease) -> list[Policy]:
        policy = self._records.policy(app.name, group_release_name(release))
        return [] if policy is None else [self._writes.tombstone(policy)]

    def _record(self, app: App, release: GroupRelease, news: str) -> None:
        where = group_title(release.group)
        reason = f"release {release.number} ({release.label}) in {where}: {news}"
        self._journal.record(
            "release.group", reason, app=app.name, release=release.number, group=release.group
        )


def _halved(release: GroupRelease) -> GroupRelease:
    """Return a release with shorter texts. It keeps a doubt, which a strict verdict needs."""
    return replace(
        release,
        reason=release.reason[: len(release.reason) // 2],
        doubts=tuple(each[: 1 + len(each) // 2] for each in release.doubts),
        unseen=release.unseen[: len(release.unseen) // 2],
    )
