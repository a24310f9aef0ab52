"""Writes the releases of attached workers, and the steps of the trials of their groups.

The event leader of the watched broker does this, because only it knows the workers. After a restart
it continues a trial from the records, the task history and the accounts.
"""

from __future__ import annotations

import logging
from collections.abc import Collection, Mapping, Sequence
from functools import partial
from math import inf
from typing import Final

from cyme.base.greenlets.rate_limited_log import RateLimitedLog
from cyme.base.runtime.timers import timer_s
from cyme.brokers.keys import broker_key
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import CymeError
from cyme.models import releases
from cyme.models.groups import GROUPS_MAX
from cyme.models.records import App, Release, ReleaseKind
from cyme.models.releases import OPEN, PLATFORM, RolloutOptions, Verdict, labelled
from cyme.models.releases.groups import GroupRelease, on_trial_in
from cyme.models.running_workers import RunningWorker
from cyme.store.group_releases import stored_histories
from cyme.store.groups import stored_groups
from cyme.values import replace
from cyme.watching.accounts.record import Account
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.collecting.monitor import TaskMonitor
from cyme.watching.performance.attached_runs import Announced
from cyme.watching.queues.monitor import QueueMonitor
from cyme.watching.releases.attached.facts import FIRST_ANSWER_S, AttachedFacts
from cyme.watching.releases.attached.outlines import Outlines
from cyme.watching.releases.attached.writer import GroupReleaseWriter
from cyme.watching.releases.inquiries import Inquiries
from cyme.watching.releases.rules.attached_trial import as_release, next_step, reopened, workers_of
from cyme.watching.releases.rules.group_queues import QueueUse
from cyme.watching.releases.rules.noticing import REPLACED_S, Change, Observation
from cyme.watching.releases.rules.outlines import refused
from cyme.watching.releases.rules.rollout import DOUBTS_MAX
from cyme.watching.releases.rules.verdicts import AppVerdicts
from cyme.watching.releases.trial_lengths import TrialLengths
from cyme.watching.releases.writer import ReleaseWriter
from cyme.watching.workers.use_cases import Workers

logger = logging.getLogger(__name__)

#: Seconds between two steps. A step reads each worker that runs or has just left, so each of them
#: adds to the pause. The longest pause is well below ``UNNUMBERED_S``.
NOTICE_PERIOD_S: Final = 1.0
NOTICE_PERIOD_S_EACH: Final = 0.01
NOTICE_PERIOD_S_MAX: Final = 10.0
#: A step of a trial searches the recent tasks. Each worker adds this to the pause between two.
JUDGE_PERIOD_S_EACH: Final = 0.02
JUDGE_PERIOD_S_MAX: Final = 20.0
#: Workers are back this many seconds after an outage. Celery pauses for up to 32 between attempts.
WORKERS_RECONNECT_S: Final = 40.0
#: A release answers for the queues that it leaves this many seconds. Old workers may stop late.
ANSWERS_FOR_QUEUES_S: Final = 3600.0


class AttachedReleases(UseCases):
    def __init__(
        self,
        context: Context,
        attached_facts: AttachedFacts,
        release_writer: ReleaseWriter,
        group_writer: GroupReleaseWriter,
        trial_lengths: TrialLengths,
        inquiries: Inquiries,
        workers: Workers,
        telemetry: TaskMonitor,
        queue_monitor: QueueMonitor,
        outlines: Outlines,
    ) -> None:
        super().__init__(context)
        self._attached_facts = attached_facts
        self._release_writer = release_writer
        self._group_writer = group_writer
        self._trial_lengths = trial_lengths
        self._inquiries = inquiries
        self._workers = workers
        self._telemetry = telemetry
        self._queue_monitor = queue_monitor
        self._outlines = outlines
        self._blind_at = self._clock.monotonic()  # when this branch last did not see the workers
        self._pause_s = NOTICE_PERIOD_S
        self._judge_pause_s = 0.0
        self._judged_at = self._stepped_at = -inf
        self._surveys = 0  # at the last step
        self._occupied_at: dict[str, dict[str, float]] = {}  # by app and group
        self._log = RateLimitedLog(logger, self._clock)

    def pause_s(self) -> float:
        return self._pause_s

    def occupied_at(self, app: str) -> Mapping[str, float]:
        """Return when each group of an app last had a worker, if this branch has seen one."""
        return self._occupied_at.get(app, {})

    def step(self) -> None:
        apps = self._workers.watched_apps()
        if not apps or self._can_skip(apps):
            return
        self._stepped_at = self._clock.monotonic()
        self._surveys = self._workers.coverage.surveys
        by_app = dict(self._attached_facts.workers(apps))
        count = sum(map(len, by_app.values()))
        pause_s = NOTICE_PERIOD_S_EACH * count
        self._pause_s = min(max(NOTICE_PERIOD_S, pause_s), NOTICE_PERIOD_S_MAX)
        for name, workers in by_app.items():
            if self._records.instances_of(name):  # the releases of such an app are Cyme's own
                by_app[name] = [replace(each, release="") for each in workers]
        broker = self._workers.watched_broker
        is_able = self._leaders.is_here(broker) and self._can_write()
        self._number_runs(by_app)
        self._note_occupied(by_app)
        if not (is_able and self._attached_facts.broker_back_s()):
            self._blind_at = self._clock.monotonic()
            return
        now = self._clock.monotonic()
        self._judge_pause_s = min(JUDGE_PERIOD_S_EACH * count, JUDGE_PERIOD_S_MAX)
        judges = now - self._judged_at >= self._judge_pause_s
        if judges:
            self._judged_at = now
        for name, workers in by_app.items():
            try:
                self._follow(self._find.app(name), workers, judges=judges)
            except CymeError as exc:  # the other apps go on
                self._log.warn(f"cannot judge the releases of {name}", exc.detail)
        self._number_runs(by_app)

    def _can_skip(self, apps: Collection[str]) -> bool:
        """Return whether no worker has ever named a release, and the last step is still true."""
        is_old = self._clock.monotonic() - self._stepped_at + self._pause_s > NOTICE_PERIOD_S_MAX
        if is_old or self._surveys != self._workers.coverage.surveys:
            return False
        if any(each.label for app in apps for each in self._records.releases_of(app)):
            return False
        now = self._clock.wall()
        ledgers = self._telemetry.collecting.ledgers().values()
        return not any(each.release for ledger in ledgers for each in ledger.present_workers(now))

    @property
    def _seen_s(self) -> float:
        return self._clock.monotonic() - self._blind_at

    def _number_runs(self, by_app: Mapping[str, Sequence[RunningWorker]]) -> None:
        announced: dict[str, Announced] = {}
        numbers = {}
        for app, workers in by_app.items():
            announced |= {it.id: Announced(app, it.release, it.group) for it in workers}
            oldest_first = reversed(self._records.releases_of(app))
            numbers[app] = {each.label: each.number for each in oldest_first if each.label}
        self._telemetry.attached_runs.learn(announced, numbers, self._clock.wall())

    def _note_occupied(self, by_app: Mapping[str, Sequence[RunningWorker]]) -> None:
        now = self._clock.wall()
        earlier = self._occupied_at
        self._occupied_at = {}
        for app, workers in by_app.items():
            stored = stored_groups(self._records, app)
            kept = {name: at for name, at in earlier.get(app, {}).items() if name in stored}
            self._occupied_at[app] = kept | {each.group: now for each in workers if each.runs}

    def _labelled(self, app: App) -> list[Release]:
        return [each for each in self._release_writer.all(app.name) if each.label]

    def _follow(self, app: App, workers: Sequence[RunningWorker], *, judges: bool) -> None:
        if judges:
            self._reopen(app, workers)
        trials = on_trial_in(stored_histories(self._records, app.name))
        if judges and trials:
            accounts = self._attached_facts.accounts(app.name, trials)
            running = self._attached_facts.all_running(app.name, trials)
            for trial in trials:
                self._judge(app, trial, workers, accounts, running)
        for _ in range(GROUPS_MAX):
            if (change := self._next_change(app, workers)) is None:
                break
            self._group_writer.note(app, change)
        self._outlines.follow(app, workers)
        self._sum_up(app, {each.label for each in trials} | self._drop_joined(app, workers))
        if on_trial_in(stored_histories(self._records, app.name)):
            self._inquiries.follow_groups(app.name, workers=len(workers))
        else:
            self._inquiries.forget_groups(app.name)

    def _reopen(self, app: App, workers: Sequence[RunningWorker]) -> None:
        """Put each release on trial again that has since left a queue in which tasks wait."""
        now = self._clock.wall()
        latest = (history[0] for history in stored_histories(self._records, app.name).values())
        tried = (each for each in latest if each.is_kept and each.watch_s)
        recent = [each for each in tried if now - each.reached_at < ANSWERS_FOR_QUEUES_S]
        if not recent or not (filled := self._filled_and_unread(app, workers)):
            return
        use = self._queue_use(app, workers)
        for release in recent:
            record = labelled(self._labelled(app), release.label)
            runs = any(each.runs for each in workers_of(release, workers))
            if record and runs and filled & use.scope_of(release, now).left:
                self._group_writer.take_step(app, record, release, reopened(release))

    def _filled_and_unread(self, app: App, workers: Sequence[RunningWorker]) -> set[str]:
        broker = self._workers.watched_broker
        read = {queue for each in workers if each.runs for queue in each.lasting_queues}
        unread = {each.name for each in self._records.queues_of(app.name)} - read
        polls = {name: self._queue_monitor.polled(broker, name)[-1:] for name in unread}
        return {name for name, last in polls.items() if any(depth for _, depth in last)}

    def _drop_joined(self, app: App, workers: Sequence[RunningWorker]) -> set[str]:
        """Delete the good verdicts on workers that have answered since, and return their labels."""
        without_group = stored_histories(self._records, app.name).get("", ())
        good = [each for each in without_group if each.verdict is Verdict.GOOD]
        grouped = {each.release for each in workers if each.group}
        joined = [it for it in good if it.label in grouped and not workers_of(it, workers)]
        for each in joined:
            self._group_writer.delete(app, each)
        return {each.label for each in joined}

    def _next_change(self, app: App, workers: Sequence[RunningWorker]) -> Change | None:
        if not any(each.release for each in workers):
            return None
        labelled_releases = self._labelled(app)
        if not labelled_releases and not self._knows_ages(workers):
            return None  # The oldest worker has the first release, which gets no trial.
        running = releases.current(app, self._records.release(app.name))
        blank = self._release_writer.new(
            app, (running, running), ReleaseKind.DEPLOY, PLATFORM, RolloutOptions()
        )
        histories = stored_histories(self._records, app.name)
        observation = Observation(blank, labelled_releases, histories, workers, self._clock.wall())
        if change := observation.arrival():
            return change.watched_for(timer_s(self._trial_lengths.default_watch_s(app.name)))
        # Workers that this branch has not found yet would seem to be gone.
        may_reconnect = self._attached_facts.broker_back_s() < WORKERS_RECONNECT_S
        return None if may_reconnect or self._seen_s < REPLACED_S else observation.rollback()

    def _knows_ages(self, workers: Sequence[RunningWorker]) -> bool:
        """Return whether the workers have told their uptimes, or have had the time for it."""
        have_answered = all(each.has_answered for each in workers if each.runs)
        return have_answered or self._seen_s > FIRST_ANSWER_S

    def _judge(
        self,
        app: App,
        trial: GroupRelease,
        workers: Sequence[RunningWorker],
        accounts: Sequence[Account] | None,
        running: Sequence[TaskSnapshot] | None,
    ) -> None:
        record = labelled(self._labelled(app), trial.label)
        have_joined_groups = not trial.group and not workers_of(trial, workers)
        if record is None or have_joined_groups:
            self._group_writer.delete(app, trial)
            return
        tasks = self._attached_facts.compared(trial, record, workers, accounts, running)
        now = self._clock.wall()
        back_s = self._attached_facts.broker_back_s()
        watched_s = min(self._seen_s, back_s, now - trial.began_at)
        scope = self._queue_use(app, workers).scope_of(trial, now)
        health = self._inquiries.health_of_group(as_release(trial, record), tasks, scope)
        step_with = partial(
            next_step,
            trial,
            record,
            workers,
            tasks,
            watched_s=watched_s,
            now=now,
            back_at=now - back_s,
        )
        step = step_with(health)
        step_s = self._judge_pause_s + self._pause_s
        if step.is_kept and not self._inquiries.take_last_look(app.name, step_s=step_s):
            return
        review = self._outlines.review(app, trial, workers, is_last=step.is_kept)
        if review and review.objection:
            step = refused(trial, review.objection, now)
        elif step.is_kept:
            if review is None or (review.is_open and watched_s < trial.watch_s):
                return
            step = step_with(replace(health, doubts=(*health.doubts, *review.doubts)))
        if step.verdict.is_final and record.state in OPEN:
            self._review_passed(app, record, workers)
        self._group_writer.take_step(app, record, trial, replace(step, replaces=scope.replaces))

    def _review_passed(self, app: App, record: Release, workers: Sequence[RunningWorker]) -> None:
        """Look again at the groups that have passed, before the last trial of a release ends."""
        histories = stored_histories(self._records, app.name).values()
        reached = [latest for latest, *_ in histories if latest.label == record.label]
        if sum(each.is_on_trial for each in reached) > 1:
            return
        for passed in (it for it in reached if it.verdict is Verdict.GOOD and not it.doubts):
            accounts = self._attached_facts.accounts(app.name, [passed])
            tasks = self._attached_facts.compared(passed, record, workers, accounts)
            scope = self._queue_use(app, workers).scope_of(passed, self._clock.wall())
            health = self._inquiries.health_of_group(as_release(passed, record), tasks, scope)
            doubts = tuple(tasks.errors.work.doubts(has_backlog=health.has_backlog))
            step = replace(passed, doubts=doubts[:DOUBTS_MAX])
            self._group_writer.take_step(app, record, passed, step)

    def _queue_use(self, app: App, workers: Sequence[RunningWorker]) -> QueueUse:
        key = broker_key(self._workers.watched_broker)
        ledger = self._telemetry.collecting.ledgers().get(key)
        histories = stored_histories(self._records, app.name)
        releases_so_far = (each for history in histories.values() for each in history)
        others = set(self._workers.watched_apps()) - {app.name}
        return QueueUse(
            workers=workers,
            groups={name: it.queues for name, it in stored_groups(self._records, app.name).items()},
            foreign={queue.name for each in others for queue in self._records.queues_of(each)},
            sends={} if ledger is None else ledger.sends,
            failed={each.label for each in releases_so_far if each.verdict is Verdict.FAILED},
            watched_since=self._clock.wall() - self._seen_s,
            histories=histories,
            occupied_at=self.occupied_at(app.name),
        )

    def _sum_up(self, app: App, tried: Collection[str]) -> None:
        """Write the verdicts of groups into the records that are open, or were on trial."""
        latest_first = self._labelled(app)
        due = [each for each in latest_first if each.state in OPEN or each.label in tried]
        if not due:
            return
        histories = stored_histories(self._records, app.name)
        groups = self._attached_facts.groups(app.name)
        verdicts = AppVerdicts(latest_first, histories, groups, self._clock.wall())
        for record in due:
            if record is labelled(latest_first, record.label or ""):
                self._group_writer.sum_up(app, record, verdicts.summed_up(record))
