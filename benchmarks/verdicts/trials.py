"""Plays one seed in virtual time, and sets each verdict beside the truth."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

import gevent

from benchmarks.verdicts import edits, plans
from benchmarks.verdicts.edits import Harm, Loss, Version
from benchmarks.verdicts.plans import Change, Size, Turn
from benchmarks.verdicts.results import (
    ARRIVAL_S,
    LOSS_S,
    Deploy,
    Edited,
    Harmful,
    Health,
    Incident,
    Naming,
    is_finding_due,
    names,
)
from cyme.models.records import ReleaseState
from cyme.models.releases import COMPARISON, OPEN
from cyme.store.journal.event import Event
from cyme.values import replace
from cyme.watching.diagnosis.rules.findings import Cause, Finding
from tests.support.clock import WALL_S
from tests.support.days import Burst, Day, Span
from tests.support.days.chance import stream
from tests.support.playing.branch import RELEASE_S_MAX, Branch, running
from tests.support.playing.code import Code
from tests.support.playing.defects import Defect, Planted
from tests.support.playing.player import Player
from tests.support.playing.scene import APP, workdir_of
from tests.support.playing.virtual_time import virtual_time

#: A day has so many seconds for each release. A release that would not fit is left out.
ROOM_S = 600.0
#: The longest wait for a finding about a defect, in seconds.
FOLLOW_S = 1800.0
#: Seconds between two looks for a finding about lost work.
LOOK_S = 10.0

_REFUSALS = "release.reverting", "release.failed"


@dataclass(frozen=True, slots=True)
class Trial:
    seed: int
    size: Size
    tell: Callable[[str], object] | None = None  # receives the story

    def releases(self, change: Change, count: int) -> Iterator[Deploy]:
        chance = stream(self.seed, "moments")
        is_good = change is Change.NONE
        history_s = self.size.history_s(chance)
        room_s = ROOM_S if is_good else ROOM_S + FOLLOW_S
        day = self.size.day(self.seed, history_s + count * room_s + RELEASE_S_MAX)
        day = day if is_good else plans.with_targets(day)
        with self._playing(day) as (player, branch):
            for number in range(1, count + 1):
                gevent.sleep(history_s if number == 1 else self.size.gap_s(chance))
                if player.clock.now_s + room_s > day.traffic.length_s:
                    return
                defect = plans.defect_of(change, day, number)
                workdir = workdir_of(number)
                planted = player.plant(workdir, defect) if defect else None
                self._note(player.clock.now_s, f"TRUTH {workdir}: {defect or change}")
                verdict = self._verdict(branch, workdir, planted)
                deploy = Deploy(change=change, defect=defect, **verdict)
                if planted and deploy.state == ReleaseState.DONE:
                    deploy = replace(deploy, is_named_later=_await_name(player, branch, planted))
                yield deploy
                if deploy.state in OPEN:
                    return
                if planted and deploy.state == ReleaseState.DONE and number < count:
                    repair = branch.deploy(f"{workdir}-fixed", COMPARISON)
                    if repair.state != ReleaseState.DONE:
                        return

    def edits(self, count: int) -> Iterator[Edited]:
        """Play good releases. Each changes the code of the last one that was kept."""
        chance = stream(self.seed, "moments")
        history_s = self.size.history_s(chance)
        day = self.size.day(self.seed, history_s + count * ROOM_S + RELEASE_S_MAX)
        day, code = edits.with_shop(day)
        with self._playing(day, code) as (player, branch):
            for number, edit in enumerate(edits.edits_of(self.seed)[:count], 1):
                gevent.sleep(history_s if number == 1 else self.size.gap_s(chance))
                if player.clock.now_s + ROOM_S > day.traffic.length_s:
                    return
                version = edits.edited(edit, day, code)
                self._note(player.clock.now_s, f"TRUTH {edit} in {version.task}")
                verdict = self._verdict_on(version, player, branch, workdir_of(number))
                result = Edited(edit=edit, task=version.task, **verdict)
                yield result
                if result.state in OPEN:
                    return
                if not result.is_back:
                    code = version.code

    def harmful(self, harm: Harm) -> Harmful:
        history_s = self.size.history_s(stream(self.seed, "moments"))
        day, code = edits.with_shop(self.size.day(self.seed, history_s + RELEASE_S_MAX))
        version = edits.harmed(harm, day, code)
        with self._playing(day, code) as (player, branch):
            gevent.sleep(history_s)
            self._note(player.clock.now_s, f"TRUTH {harm}")
            verdict = self._verdict_on(version, player, branch, workdir_of(1))
        return Harmful(harm=harm, signs=version.signs, **verdict)

    def losing(self, loss: Loss) -> Incident:
        history_s = self.size.history_s(stream(self.seed, "moments"))
        day = plans.healthy(self.size.day(self.seed, history_s + 2 * LOSS_S))
        steady = replace(day, traffic=replace(day.traffic, idle_spells=()))
        day, code = edits.with_shop(steady)
        task = edits.RECEIPT
        if loss is Loss.NO_ORDERS:
            task = edits.ORDER
            day = plans.until(day, task, history_s)
        with self._playing(day, code) as (player, branch):
            gevent.sleep(history_s)
            self._note(player.clock.now_s, f"TRUTH {loss}")
            player.install(workdir_of(0), edits.losing(loss, code))
            is_named = _await_loss(player, branch, task)
            return Incident(self._label, loss, is_named, player.clock.now_s - history_s)

    def _verdict_on(
        self, version: Version, player: Player, branch: Branch, workdir: str
    ) -> dict[str, Any]:
        player.install(workdir, version.code)
        counter = player.plant(workdir, Defect(task=version.task, error=None, share=0.0))
        return self._verdict(branch, workdir, counter)

    def _verdict(self, branch: Branch, workdir: str, planted: Planted | None) -> dict[str, Any]:
        """Release some code, and return the fields of a ``Judged``."""
        seen = len(branch.events)
        release = branch.deploy(workdir)
        turns = (each.at for each in branch.events[seen:] if each.kind in _REFUSALS)
        until_s = next(turns, release.updated_at - ARRIVAL_S) - WALL_S
        runs = [each for each in planted.runs if each.at_s <= until_s] if planted else []
        return {
            "label": f"{self._label} release {release.number}",
            "state": release.state,
            "reason": release.reason,
            "doubts": tuple(release.doubts or ()),
            "took_s": release.updated_at - release.created_at,
            "runs": len(runs),
            "struck": sum(each.is_struck for each in runs),
        }

    def healthy(self, length_s: float) -> Health:
        day, code = edits.with_shop(plans.healthy(self.size.day(self.seed, length_s)))
        with self._playing(plans.with_evening(day), code) as (_, branch):
            gevent.sleep(length_s)
        alerts = (
            f"{it.at - WALL_S:.0f} s {it.data['alert']}: {it.reason}" for it in branch.alerts()
        )
        return Health(self._label, length_s, tuple(alerts))

    def failing(self, turn: Turn) -> Naming:
        chance = stream(self.seed, "moments")
        history_s = self.size.history_s(chance)
        day = plans.with_targets(plans.healthy(self.size.day(self.seed, history_s + 2 * FOLLOW_S)))
        if turn is Turn.YOUNG:  # It has succeeded two to ten times, within the last minute.
            span = Span(history_s - 50, history_s + FOLLOW_S)
            jobs = round(FOLLOW_S / chance.uniform(5, 25))
            bursts = (*day.traffic.bursts, Burst(plans.like_usual(day, plans.YOUNG), jobs, span))
            day = replace(day, traffic=replace(day.traffic, bursts=bursts))
        defect = plans.defect_after(turn, day)
        with self._playing(day) as (player, branch):
            before = player.plant(workdir_of(0), replace(defect, share=0.0))
            gevent.sleep(history_s)
            while not before.runs and player.clock.now_s < history_s + FOLLOW_S:
                gevent.sleep(1)
            self._note(player.clock.now_s, f"TRUTH {defect}, after {len(before.runs)} runs")
            planted = player.plant(workdir_of(0), defect)
            is_named = _await_name(player, branch, planted)
            took_s = player.clock.now_s - planted.runs[0].at_s if planted.runs else 0.0
            return Naming(self._label, turn, defect, is_named, len(planted.runs), took_s)

    @property
    def _label(self) -> str:
        return f"seed {self.seed} ({self.size})"

    def _note(self, at_s: float, text: object) -> None:
        if self.tell:
            self.tell(f"{at_s:8.1f} {text}")

    @contextmanager
    def _playing(self, day: Day, code: Code | None = None) -> Iterator[tuple[Player, Branch]]:
        def note_event(event: Event) -> None:
            self._note(event.at - WALL_S, f"{event.kind}: {event.reason}")

        self._note(0, day.setup)
        for flow in day.traffic.flows:
            kind = flow.kind
            self._note(
                0, f"{kind.name} {flow.rate_per_s:.3g}/s {kind.median_s:.2g} s {kind.errors}"
            )
        happenings = [
            *((each.at_s, each) for each in day.faults),
            *((each.span.start_s, each) for each in day.traffic.outages),
            *((each.start_s, f"idle until {each.end_s:.0f}") for each in day.traffic.idle_spells),
            *((it.span.start_s, f"{it.jobs} of {it.kind.name}") for it in day.traffic.bursts),
        ]
        names = edits.FOLLOW_UPS if code else ()
        with virtual_time() as clock, running(player := Player(day, clock, names)) as branch:
            player.install(workdir_of(0), code or Code())
            branch.service.parts.journal.subscribe(note_event)
            for at_s, what in happenings:
                clock.after(at_s, self._note, at_s, f"TRUTH {what}")
            yield player, branch


def _texts(findings: Iterable[Finding]) -> list[str]:
    about_tasks = (each for each in findings if each.cause is not Cause.RELEASE_FAILED)
    return [f"{each.name} {each.reason} {each.evidence}" for each in about_tasks]


def _await_loss(player: Player, branch: Branch, task: str) -> bool:
    """Return whether a finding names a task in time."""
    diagnoses = branch.service.diagnoses
    deadline_s = player.clock.now_s + LOSS_S
    while player.clock.now_s < deadline_s:
        if any(task in text for text in _texts(branch.service.led_brokers.open_findings())):
            return True
        gevent.sleep(LOOK_S)
    return any(task in text for text in _texts(diagnoses.why(APP).findings))


def _await_name(player: Player, branch: Branch, planted: Planted) -> bool | None:
    """Return whether a finding names a defect in time; None if its task ran too seldom.

    The branch diagnoses at its own pace. Only when the time is up does somebody ask ``cyme why``.
    """
    clock = player.clock
    runs = planted.runs
    led_brokers = branch.service.led_brokers
    diagnoses = branch.service.diagnoses
    deadline_s = clock.now_s + FOLLOW_S
    while clock.now_s < deadline_s:
        is_due = is_finding_due(planted, clock.now_s) and player.broker.up
        gevent.sleep(ARRIVAL_S)
        findings = diagnoses.why(APP).findings if is_due else led_brokers.open_findings()
        texts = _texts(findings)
        if any(names(text, planted.defect) for text in texts) and any(it.is_struck for it in runs):
            return True
        if is_due:
            return False
    return None
