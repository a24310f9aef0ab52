"""Releases alone, without the cluster's protocol, so that a seed takes about a millisecond.

Two or three branches keep their records in a ``RecordIndex`` and join them with ``merged``. Callers
deploy, change the app and roll back, on any branch. The driver's steps come from the real rules.
Each record travels alone, and may be lost, delayed, duplicated or reordered. Branches are cut off,
are killed between the reports and the write of a step, and lose their instances to other branches.

The whole simulator (``run``) also has what this one only assumes: gossip and sync, failure
detection, fences, takeovers by the real protocol, and full disks. Here a branch learns of an absent
one at a random moment, and all records arrive once the faults have ended.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import cache
from random import Random

from cyme.models import releases
from cyme.models.records import (
    App,
    AppName,
    BranchId,
    Instance,
    InstanceName,
    Record,
    Release,
    ReleaseKind,
    ReleaseState,
    Stamp,
    WorkerSpec,
)
from cyme.models.records.merging import merged
from cyme.models.releases import OPEN, Writer
from cyme.store.index import RecordIndex
from cyme.values import replace
from cyme.watching.releases.rules import rollout
from cyme.watching.releases.rules.fleet import AppInstances, BranchReport
from tests.support.simulation.release_requests import (
    CODE,
    REQUESTS,
    behaviour_of,
    check_step,
    comparison_of,
    groups_of,
    progress_of,
    report_of,
    requested,
    spec_of,
    started_again,
    tag_of,
)
from tests.support.simulation.watch import Violation

APP = AppName("shop")

#: A run has this many steps with faults, and at most this many requests.
_STEPS = (8, 24)
_REQUESTS_MAX = 3

#: After the faults, a release must end within this many rounds of its driver.
_LOOKS_MAX = 40

#: The probabilities that a record is lost or duplicated, that a branch reconciles new records at
#: once, and that clocks are skewed.
_LOST = 0.2
_DOUBLED = 0.2
_PROMPT = 0.8
_SKEWED = 0.3

_STATES = tuple(ReleaseState)
_STEP_S = 5.0
_SKEW_S = 60.0
_FIRST_STAMP = Stamp(1, 0, "b1")
_FIRST_APP = App(name=APP, spec=spec_of("good", 0), stamp=_FIRST_STAMP)

Write = Callable[[str], None]


class _Branch(RecordIndex):
    """The records and the workers of a branch. Both outlive its process."""

    def __init__(self, name: str, skew_s: float, instances: Iterable[Instance]) -> None:
        super().__init__(name)
        self.skew_s = skew_s
        self.stamp = _FIRST_STAMP
        self.is_up = True
        self.is_cut_off = False
        self.is_reconciled = False
        self.was_overtaken = False
        #: The records that it has asked for reports on, and those reports.
        self.asked: tuple[App, Release, AppInstances] | None = None
        self.known_app = _FIRST_APP
        self.latest: Release | None = None
        self.known_instances = list(instances)
        #: The settings and the start of each worker, by its instance.
        self.workers: dict[str, tuple[WorkerSpec, float]] = {
            each.name: (_FIRST_APP.spec, 0.0) for each in instances if each.owner == name
        }
        self._put(_FIRST_APP)

    def merge(self, record: Record) -> None:
        if record is self.latest or record is self.known_app:
            return
        if isinstance(record, Instance):
            instances = self.known_instances
            self.known_instances = [_joined(each, record) for each in instances]
        else:
            mine = self.same(record)
            if mine is record or (after := merged(mine, record)) is mine:
                return
            self._put(after)
            self.stamp = max(self.stamp, after.stamp)
            if isinstance(after, App):
                self.known_app = after
            else:
                before = self.latest
                self.latest = self.release(APP)
                if before and self.latest and _order(self.latest) < _order(before):
                    what = f"{self.branch_id} went from {before} to {self.latest}"
                    raise Violation("a release only moves forward", what)
        self.is_reconciled = False


class ReleaseScenario:
    """One seed. ``run`` raises ``Violation`` if a law of releases is broken."""

    def __init__(self, seed: int, write: Write | None = None) -> None:
        self._random = random = Random(seed)
        self._write_line = write
        self._now = 100.0
        names = ("b1", "b2", "b3")[: random.choice((2, 3, 3))]
        owners = random.choices(names, k=random.choice((1, 2, 3, 3)))
        self._instances = [_instance(number, owner) for number, owner in enumerate(owners)]
        self._is_skewed = random.random() < _SKEWED
        skew_s_max = _SKEW_S if self._is_skewed else 0.0
        self._branches = {
            name: _Branch(name, random.uniform(0, skew_s_max), self._instances) for name in names
        }
        self._ranked = list(self._branches.values())
        self._under_way: list[tuple[_Branch, _Branch, Record]] = []
        self._written: list[Record] = []
        self._requests = 0
        self._deployed: set[str] = set()  # the tags that came by a deploy
        self._wanted: WorkerSpec | None = None  # the last request's, if nothing competes with it
        self._wanted_deploy = 0  # its number, if that request is a deploy
        self._is_calm = False

    def run(self) -> None:
        random = self._random
        branches = self._ranked
        self._request(random.choice(branches))
        for action in random.choices(self._ACTIONS, k=random.randint(*_STEPS)):
            self._now += _STEP_S * random.random()
            branch = branches[int(random.random() * len(branches))]
            if branch.is_up:
                action(self, branch)
            else:
                self._log(branch, "starts again")
                branch.is_up = True
        self._settle()

    def _log(self, branch: _Branch, what: str) -> None:
        if self._write_line is not None:
            self._write_line(f"{self._now:9.3f}  {branch.branch_id:<6} {what}")

    # --- faults -----------------------------------------------------------------------------------

    def _kill(self, branch: _Branch) -> None:
        self._log(branch, "is killed")
        branch.is_up = False
        branch.asked = None
        branch.was_overtaken = False

    def _cut_off(self, branch: _Branch) -> None:
        branch.is_cut_off = not branch.is_cut_off
        self._log(branch, "is cut off" if branch.is_cut_off else "is connected again")

    def _take_over(self, branch: _Branch) -> None:
        for each in branch.known_instances:
            if not _reaches(branch, self._branches[each.owner]):
                self._write(branch, [replace(each, owner=branch.branch_id, epoch=each.epoch + 1)])
                return

    def _deliver(self, _branch: _Branch) -> None:
        """Deliver some records that are under way, in any order."""
        chance = self._random.random
        under_way = self._under_way
        for _ in range(min(3, len(under_way))):
            index = int(chance() * len(under_way))
            sender, receiver, record = under_way[index]
            if chance() >= _DOUBLED:
                del under_way[index]
            if chance() >= _LOST and _reaches(sender, receiver):
                self._receive(receiver, record)

    # --- records ----------------------------------------------------------------------------------

    def _writer(self, branch: _Branch) -> Writer:
        now = self._now + branch.skew_s
        branch.stamp = branch.stamp.next(int(now * 1000), branch.branch_id)
        return Writer(stamp=branch.stamp, now=now)

    def _write(self, branch: _Branch, records: Iterable[Record]) -> None:
        if self._wanted_deploy and branch.latest and branch.latest.number < self._wanted_deploy:
            self._wanted = None  # an earlier release continues there, and may write the app
        for record in records:
            if self._write_line is not None:
                self._log(branch, f"writes {_described(record)}")
            branch.merge(record)
            self._written.append(record)
            for other in self._ranked:
                if other is not branch:
                    self._under_way.append((branch, other, record))
        self._receive(branch)

    def _receive(self, branch: _Branch, *records: Record) -> None:
        for record in records:
            if self._write_line is not None and branch.same(record) != record:
                self._log(branch, f"receives {_described(record)}")
            branch.merge(record)
        if not branch.is_reconciled and (self._is_calm or self._random.random() < _PROMPT):
            self._reconcile(branch)

    # --- callers ----------------------------------------------------------------------------------

    def _request(self, branch: _Branch) -> None:
        if self._requests == _REQUESTS_MAX:
            return
        self._requests += 1
        kind = self._random.choice(REQUESTS if branch.latest else ("deploy", "set"))
        spec = spec_of(self._random.choice(CODE), self._requests)
        if kind in ("deploy", "rollback"):
            # As ``Releases._at_driver``: the driver gets the caller's app, and writes.
            asked = branch
            branch = self._driver_for(branch)
            self._receive(branch, asked.known_app)
        # With skewed clocks the last writer need not be the last caller.
        self._wanted = spec if kind.startswith("set") and not self._is_skewed else None
        self._wanted_deploy = 0
        knows_all = kind == "deploy" and all(
            each.latest is branch.latest and each.known_app is branch.known_app
            for each in self._ranked
        )
        self._log(branch, f"is asked: {kind} {'' if kind == 'rollback' else tag_of(spec)}")
        if kind == "deploy":
            self._deployed.add(tag_of(spec))
        history = branch.releases_of(APP)
        self._write(branch, requested(kind, spec, branch.known_app, history, self._writer(branch)))
        if knows_all and branch.latest is not None:
            self._wanted = spec
            self._wanted_deploy = branch.latest.number

    # --- workers ----------------------------------------------------------------------------------

    def _reconcile(self, branch: _Branch) -> None:
        if branch.is_reconciled:
            return
        branch.is_reconciled = True
        app = branch.known_app
        release = branch.latest
        workers = branch.workers
        for instance in branch.known_instances:
            name = instance.name
            if instance.owner != branch.branch_id:
                workers.pop(name, None)
                continue
            spec = releases.released(app, release, name).spec
            running, started_at = workers.get(name, (None, 0.0))
            if running is None or (running.workdir, running.env) != (spec.workdir, spec.env):
                started_at = self._now
                self._log(branch, f"starts {name} with {tag_of(spec)}")
            workers[name] = spec, started_at
            self._check_worker(branch, name, spec)

    def _check_worker(self, branch: _Branch, name: str, spec: WorkerSpec) -> None:
        release = branch.latest
        tag = tag_of(spec)
        if spec.env != (("MARK", tag),):
            raise Violation("no worker has half a release", f"{name} runs with {spec}")
        if release is None:
            return
        if tag not in (tag_of(release.before.spec), tag_of(release.after.spec)):
            raise Violation("one release runs at a time", f"{name} runs {tag} under {release}")
        # Other broken code may pass while the branch that would show its fault is away.
        if tag in self._deployed and behaviour_of(spec) not in ("good", "partial", "uneven"):
            is_on_trial = release.kind is ReleaseKind.DEPLOY and release.after.spec.workdir == tag
            if not (is_on_trial and name in releases.on_trial(release) and release.state in OPEN):
                what = f"{name} runs {tag} under {release}"
                raise Violation("broken code stays with the trial", what)

    def _report(self, branch: _Branch, release: Release) -> BranchReport:
        workers = tuple(
            progress_of(release, name, spec, self._now - started_at)
            for name, (spec, started_at) in branch.workers.items()
        )
        return report_of(release, branch.branch_id, workers)

    # --- driving, as ``cyme.hosting.deploys.loop`` does --------------------------------------

    def _driver_for(self, branch: _Branch) -> _Branch:
        driver = next(each for each in self._ranked if _reaches(branch, each))
        if driver is not branch and driver.latest is not None:
            self._receive(branch, driver.latest)
        return driver

    def _drive(self, branch: _Branch) -> None:
        self._ask(branch)
        self._step(self._driver_for(branch))

    def _ask(self, branch: _Branch) -> None:
        """Have the driver gather its reports. Anything may happen before it writes the step."""
        branch = self._driver_for(branch)
        app = branch.known_app
        release = branch.latest
        if branch.asked or release is None or not releases.needs_driver(app, release):
            return
        was_overtaken = branch.was_overtaken
        branch.was_overtaken = releases.is_overtaken(app, release)
        if not branch.was_overtaken:
            branch.asked = app, release, self._fleet(branch, app, release)
            return
        self._catch_up(branch)
        if was_overtaken and branch.latest is release:
            self._write(branch, started_again(app, release, self._writer(branch)))

    def _step(self, branch: _Branch) -> None:
        if branch.asked is None:
            return
        (app, release, fleet) = branch.asked
        branch.asked = None
        if branch.known_app is not app or branch.latest is not release:
            return
        if releases.is_blocked(release):
            if rollout.is_loaded(fleet):
                self._write(branch, started_again(app, release, self._writer(branch)))
        elif (step := rollout.next_step(release, fleet)) is not release and step != release:
            check_step(release, fleet, step)
            self._write(branch, releases.stepping(app, release, step, self._writer(branch)))

    def _catch_up(self, branch: _Branch) -> None:
        for other in self._ranked:
            if other.latest is not None and _reaches(branch, other):
                self._receive(branch, other.latest)

    def _fleet(self, branch: _Branch, app: App, release: Release) -> AppInstances:
        reports: dict[BranchId, BranchReport] = {}
        silent: set[BranchId] = set()
        for owner in dict.fromkeys([each.owner for each in branch.known_instances]):
            other = self._branches[owner]
            if not _reaches(branch, other):
                if self._random.getrandbits(1):  # it does not count as failed yet
                    silent.add(owner)
                continue
            self._receive(other, app, release)
            if other.latest is release:
                reports[owner] = self._report(other, release)
            else:
                silent.add(owner)
                self._catch_up(branch)
        return AppInstances(
            driver=branch.branch_id,
            instances=branch.known_instances,
            reports=reports,
            silent=frozenset(silent),
            tasks=comparison_of(release, reports.values()),
            groups=groups_of(branch.known_instances),
        )

    # --- the end ----------------------------------------------------------------------------------

    def _settle(self) -> None:
        driver = self._ranked[0]
        self._log(driver, "all faults end")
        self._is_calm = True
        for branch in self._ranked:
            branch.is_up = True
            branch.is_cut_off = False
            branch.asked = None
            self._receive(branch, *reversed(self._written))
        self._written.clear()
        for _ in range(_LOOKS_MAX):
            app = driver.known_app
            release = driver.latest
            assert release is not None
            if release.state not in OPEN and not releases.is_overtaken(app, release):
                for branch in self._ranked[1:]:
                    self._receive(branch, *self._written)
                self._check_end(app, release)
                return
            self._now += _STEP_S
            self._drive(driver)
        raise Violation("everything settles", f"{driver.latest}")

    def _check_end(self, app: App, release: Release) -> None:
        expected = release.before.spec if releases.is_blocked(release) else app.spec
        request_number = int(tag_of(expected).partition("-")[2])
        if expected != spec_of(behaviour_of(expected), request_number):
            raise Violation("no worker keeps half a release", f"the app has {expected}")
        for branch in self._ranked:
            if (branch.known_app, branch.latest) != (app, release):
                raise Violation("all branches agree", f"{branch.branch_id} has {branch.latest}")
            for name, (spec, _) in branch.workers.items():
                if spec != expected:
                    raise Violation("no worker keeps half a release", f"{name} keeps {spec}")
        last_requested = self._wanted
        if (
            last_requested is not None
            and behaviour_of(last_requested) == "good"
            and expected != last_requested
        ):
            what = (
                f"{tag_of(last_requested)} was asked for last, and the app has {tag_of(expected)}"
            )
            raise Violation("the last request wins", what)

    #: What may happen in a step; the more often an action is listed, the likelier it is.
    _ACTIONS = (
        *[_drive] * 6,
        *[_deliver] * 4,
        *[_request] * 3,
        *[_cut_off] * 2,
        _ask,
        _kill,
        _take_over,
        _reconcile,
    )


def violation_of(seed: int, write: Write | None = None) -> Violation | None:
    """Run one seed, and return the law that it broke."""
    try:
        ReleaseScenario(seed, write).run()
    except Violation as broken:
        return broken
    return None


def _order(release: Release) -> tuple[int, float, int]:
    return release.number, release.created_at, _STATES.index(release.state)


def _reaches(one: _Branch, other: _Branch) -> bool:
    return one is other or (other.is_up and not (one.is_cut_off or other.is_cut_off))


@cache
def _instance(number: int, owner: str) -> Instance:
    branch = BranchId(owner)
    name = InstanceName(f"w{number + 1}")
    return Instance(name=name, app=APP, home=branch, owner=branch, spec=WorkerSpec())


def _joined(mine: Instance, theirs: Instance) -> Instance:
    both = merged(mine, theirs) if mine.name == theirs.name else mine
    assert isinstance(both, Instance)
    return both


def _described(record: Record) -> str:
    match record:
        case Release(before=before, after=after):
            tags = f"{tag_of(before.spec)} to {tag_of(after.spec)}"
            where = f"first {record.first!r}, reached {record.reached!r}"
            return f"{record.kind} {record.number} ({tags}): {record.state}, {where}"
        case App(spec=spec):
            return f"the app: {tag_of(spec)}, max_concurrency {spec.max_concurrency}"
    assert isinstance(record, Instance)
    return f"{record.name} on {record.owner}"
