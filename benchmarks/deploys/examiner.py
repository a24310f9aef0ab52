"""Makes the deploys of a real day, and sets each verdict and each alert beside the truth."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from itertools import count, cycle, islice
from pathlib import Path
from typing import NamedTuple

from benchmarks.deploys.site import Site
from benchmarks.run import BenchmarkFailed
from benchmarks.verdicts.plans import Change, defect_of, is_harmless
from benchmarks.verdicts.results import ARRIVAL_S, Deploy, is_finding_due, names
from cyme.client.events import Event
from cyme.models.catalogue import NamedAlert
from cyme.models.records import ReleaseState
from cyme.models.releases import COMPARISON
from cyme.values import replace
from cyme.watching.diagnosis.rules.findings import Cause
from tests.support.days.chance import stream
from tests.support.playing.defects import Defect, Planted, Run
from tests.support.playing.replay import Deployed
from tests.support.playing.scene import APP, workdir_of

#: The longest wait for a finding about a broken release that was kept, in seconds.
FOLLOW_S = 150.0
#: A fault or a defect explains the alerts of so many seconds after its end.
AFTERMATH_S = 300.0
LAST_LINES = 4


class _Broken(NamedTuple):
    defect: Defect
    began_at: float
    ended_at: float


def timetable(seed: int, length_s: float, good: int, broken: int) -> Iterator[tuple[float, Change]]:
    """Yield the earliest time of each deploy. The kinds of defects take turns."""
    chance = stream(seed, "deploys")
    defects = cycle(each for each in Change if each is not Change.NONE)
    changes = [*[Change.NONE] * good, *islice(defects, broken)]
    chance.shuffle(changes)
    for number, change in enumerate(changes, 1):
        yield length_s * (number + chance.uniform(-0.3, 0.3)) / (len(changes) + 1), change


class Examiner:
    def __init__(self, site: Site, tell: Callable[[str], object]) -> None:
        self._site = site
        self._tell = tell
        self._numbers = count(1)
        self._broken: list[_Broken] = []
        self._seen_alerts: set[str] = set()
        self.deploys: list[Deploy] = []
        self.false_alarms = 0

    def deploy(self, change: Change) -> None:
        began_at = time.time()
        defect = defect_of(change, self._site.day, len(self.deploys) + 1)
        code, deploy = self._release(change, defect)
        if defect and not deploy.is_back:
            deploy = replace(deploy, is_named_later=self._follow(code, defect))
            self._release(Change.NONE, None, COMPARISON)
        if defect:
            self._broken.append(_Broken(defect, began_at, time.time()))
        self.deploys.append(deploy)
        self._tell(f"{deploy.wrong or 'right'}: {deploy}")

    def _release(self, change: Change, defect: Defect | None, *waived: str) -> tuple[Path, Deploy]:
        site = self._site
        number = next(self._numbers)
        code = site.write_code(number, defect)
        status, lines = site.deploy(code, *(["--skip-comparison"] if waived else []))
        self._tell("\n    | ".join([f"  cyme deploy exits with {status}", *lines[-LAST_LINES:]]))
        release = next(iter(site.app.releases), None)
        if release is None or release.number != number or release.created_at is None:
            raise BenchmarkFailed("The command has started no release.")
        began_at = release.created_at.timestamp()
        ended_at = release.ended_at.timestamp() if release.ended_at else time.time()
        turns = site.client.events(since=release.created_at, kind="release.reverting")
        runs = _runs(code, turns[0].at.timestamp() if turns else ended_at - ARRIVAL_S)
        verdict = release.state, release.reason, ended_at - began_at
        site.recorder.write(Deployed(began_at, workdir_of(number), defect, waived, *verdict))
        for each in site.incidents:
            if each.ended_at > began_at:
                self._tell(f"  at {each.fault.at_s:.0f} s: {each.fault.kind}")
        return code, Deploy(
            label=f"at {began_at - site.began_at:.0f} s release {number}",
            change=change,
            defect=defect,
            state=ReleaseState(release.state),
            reason=release.reason,
            doubts=tuple(release.info.get("doubts") or ()),
            took_s=ended_at - began_at,
            runs=len(runs),
            struck=sum(each.is_struck for each in runs),
        )

    def _follow(self, code: Path, defect: Defect) -> bool | None:
        """Return whether a finding names a defect when it is due; None if that takes too long."""
        deadline = time.time() + FOLLOW_S
        while (now := time.time()) < deadline:
            time.sleep(ARRIVAL_S)
            if is_finding_due(Planted(defect, _runs(code, now)), now):
                findings = self._site.client.why(APP)["findings"]
                about_tasks = (each for each in findings if each["cause"] != Cause.RELEASE_FAILED)
                return any(names(str(each), defect) for each in about_tasks)
        return None

    def check_alerts(self) -> None:
        for alert in self._site.client.events(kind="alert.firing"):
            if alert.id not in self._seen_alerts:
                self._seen_alerts.add(alert.id)
                cause = next(self._causes_of(alert), "")
                self.false_alarms += not cause
                label = f"alert after '{cause}'" if cause else "FALSE ALARM"
                at_s = alert.at.timestamp() - self._site.began_at
                self._tell(f"{label}: at {at_s:.0f} s {alert.data['alert']}: {alert.reason}")

    def _causes_of(self, alert: Event) -> Iterator[str]:
        at = alert.at.timestamp()
        is_of_release = alert.data["alert"] == Cause.RELEASE_FAILED
        for defect, began_at, ended_at in reversed(self._broken):
            # Tasks that hang also block their queues.
            is_about_it = is_of_release or defect.task in alert.reason or defect.error is None
            if is_about_it and began_at <= at <= ended_at + AFTERMATH_S:
                yield str(defect)
        if alert.data["alert"] in {NamedAlert.BROKER_LOST, NamedAlert.TASKS_NOT_RUN}:
            for fault, began_at, ended_at in reversed(self._site.incidents):
                if not is_harmless(fault) and began_at <= at <= ended_at + AFTERMATH_S:
                    yield fault.kind


def _runs(code: Path, until: float) -> list[Run]:
    """Read the ledger that the broken task of a release writes."""
    rows = map(str.split, code.with_suffix(".runs").read_text().splitlines())
    return [Run(float(at), struck == "1") for at, struck in rows if float(at) <= until]
