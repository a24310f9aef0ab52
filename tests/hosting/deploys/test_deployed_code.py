"""Deployed code on three branches, with real directories behind a link and fake workers."""

from pathlib import Path

import gevent
import pytest

from cyme.base.text.arguments import Unmasked
from cyme.controller.application.locations import targets_of
from cyme.controller.application.released import wanted_spec
from cyme.errors import WorkerStartFailed
from cyme.hosting.deploys import gate
from cyme.models.application import Application
from cyme.models.inspection import HeldTask, Holding, WorkerAnswer
from cyme.models.open_tasks import OpenTask
from cyme.models.records import BrokerOptions, ReleaseState
from cyme.models.releases import COMPARISON, OPEN, CodeLocation, RolloutOptions
from cyme.models.tasks import TaskOutcome, TaskState
from cyme.models.workers import FinishingTask, WorkerProgress
from cyme.values import replace
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.attempts.states import WhyUnknown
from cyme.watching.diagnosis.rules.findings import Diagnosis
from cyme.watching.history.missing_periods import Reason, Span
from tests.controller.house import BROKER
from tests.controller.town import Town
from tests.waiting import eventually


class Shop:
    """w1 on b1 and w2 on b2 run ``v1``. b3 has no instance."""

    def __init__(self, srv):
        self.srv, self.town, self.tasks = srv, Town(3), {}
        self.admin = self.town["b1"].admin
        self.link("v1")
        for house in self.town:
            house.machine.targets_of = targets_of
            house.machine.places[4711] = CodeLocation(workdir=str(srv / "v1"))
            house.code.check = self._read
            house.code.load = lambda source, code=house.code: code.loaded.setdefault(
                source, self._read(source)
            )
        self.admin.apps.put("shop", {"celery_app": "shop", "workdir": str(srv / "current")})
        for number in (1, 2):
            self.town.gossip()
            self.admin.instances.put("shop", f"w{number}", {}, branch=f"b{number}")
            self.town[f"b{number}"].supervisor.runs(f"w{number}")
        self.load()

    def _read(self, source):
        directory = Path(source.workdir).resolve()
        tasks = self.tasks.get(directory.name, {"mail": "user", "selftest": ""})
        return Application(
            timezone=directory.name,
            consumed=("mails",),
            tasks=tuple(tasks),
            arguments=tuple(tasks.items()),
            signatures=tuple(
                (task, " ".join(f"1{each}" for each in names.split()))
                for task, names in tasks.items()
            ),
            packages=(("shop", str(directory / "shop.py")),),
        )

    def link(self, version):
        (self.srv / version).mkdir(exist_ok=True)
        (self.srv / version / "shop.py").write_text(f"VERSION = {version!r}")
        (self.srv / "next").symlink_to(self.srv / version)
        (self.srv / "next").replace(self.srv / "current")

    def load(self):
        """Do as the supervisors and the periodic exchange of applications do."""
        self.town.gossip()
        for house in self.town:
            for each in house.records.instances_owned():
                house.known.load_for(wanted_spec(house.records, each, house.records.app("shop")))
        for house in self.town:
            house.service.applications.learn()

    @property
    def driver(self):
        return self.town[self.town["b1"].service.hosting.release_driver.loop.in_charge("shop")]

    def step(self):
        self.driver.service.hosting.release_driver.drive("shop")
        gevent.idle()
        self.town.gossip()
        return self.driver.records.release("shop")

    def until(self, *states):
        eventually(lambda: self.step().state in states, 10)
        return self.driver.records.release("shop")

    def deploy(self, version, **options):
        self.link(version)
        return self.admin.hosting.releases.deploy("shop", {}, RolloutOptions(**options))

    def end(self):
        release = self.until(*set(ReleaseState) - OPEN)
        self.load()
        return release

    def directory(self, instance=None, at="b1"):
        records = self.town[at].records
        record = instance and records.instance(instance)
        return Path(wanted_spec(records, record, records.app("shop")).workdir).name

    def versions(self):
        """Return whose settings each branch uses for the app."""
        return {
            each.find_application(None, each.records.app("shop")).timezone for each in self.town
        }


@pytest.fixture
def shop(tmp_path):
    shop = Shop(tmp_path)
    yield shop
    shop.town.close()


def test_everything_goes_by_the_deployed_code_wherever_the_link_leads(shop):
    shop.deploy("v2")
    assert [(each.names, bool(each.digest)) for each in shop.end().after.deployed] == [
        (("b1", "b2"), True)
    ]
    shop.link("v3")
    shop.load()
    assert (shop.directory("w1"), shop.directory("w2", at="b3"), shop.versions()) == (
        "v2",
        "v2",
        {"v2"},
    )
    assert (
        Path(shop.admin.applications.sender_of(shop.town["b1"].records.app("shop")).workdir).name
        == "v2"
    )
    (doubt,) = shop.town["b3"].service.hosting.links.doubts("shop")
    assert doubt.startswith(f"On b1, b2, {shop.srv}/current leads to {shop.srv}/v3, which is not")

    shop.deploy("v4")
    shop.end()
    shop.admin.hosting.releases.roll_back("shop")
    assert (shop.end().state, shop.directory("w1"), shop.versions()) == ("done", "v2", {"v2"})


def test_another_app_behind_the_same_link_keeps_its_own_code(shop):
    shop.deploy("v2")
    shop.end()
    shop.link("v3")
    house = shop.town["b3"]
    other = house.admin.apps.put(
        "other", {"celery_app": "shop", "workdir": str(shop.srv / "current")}
    ).record
    house.admin.applications.insist_on(other)
    assert (house.find_application(None, other).timezone, shop.versions()) == ("v3", {"v2"})


def test_a_machine_without_the_deployed_directory_runs_only_the_same_code(shop):
    shop.deploy("v2")
    shop.end()
    (shop.srv / "v2").rename(shop.srv / "copy")
    shop.link("v3")
    house = shop.town["b3"]
    house.admin.instances.put("shop", "w3", {}, branch="b3")
    spec = wanted_spec(house.records, house.records.instance("w3"), house.records.app("shop"))
    with pytest.raises(WorkerStartFailed, match="lacks the deployed directory"):
        house.known.load_for(spec)
    (shop.srv / "v3/shop.py").write_bytes((shop.srv / "copy/shop.py").read_bytes())
    house.known.load_for(spec)


@pytest.mark.parametrize("has_instances", [True, False])
def test_a_machine_whose_link_has_not_moved_fails_the_deploy(shop, has_instances):
    shop.town["b2"].machine.targets_of = lambda spec, _=(): ((spec.workdir, str(shop.srv / "v1")),)
    for name in () if has_instances else ("w1", "w2"):
        shop.admin.instances.delete(name)
    shop.town.gossip()
    shop.deploy("v2")
    release = shop.end()
    assert (release.state, release.tried) == ("failed", ())
    assert f" on b2 ({shop.srv}/v1)" in release.reason


def test_a_rollback_to_a_deleted_directory_fails_before_any_restart(shop):
    shop.deploy("v2")
    shop.end()
    (shop.srv / "v1").rename(shop.srv / "gone")
    shop.admin.hosting.releases.roll_back("shop")
    release = shop.end()
    assert (release.state, release.tried) == ("failed", ())
    assert release.reason.endswith(f"its directory {shop.srv}/v1 is gone")


def test_a_restart_follows_the_link_and_the_last_one_deploys_it(shop):
    shop.deploy("v2")
    shop.end()
    shop.link("v3")
    links, w1 = shop.town["b3"].service.hosting.links, shop.town["b3"].records.instance("w1")
    assert (
        shop.town["b3"]
        .service.hosting.restarts.note_of_restart(w1)
        .startswith(f"It takes the code in {shop.srv}/v3")
    )
    shop.admin.instances.restart("w1")
    shop.load()
    assert [shop.directory(each) for each in ("w1", "w2", None)] == ["v3", "v2", "v2"]
    assert links.doubts("shop")[-1].startswith(f"After a restart, w1 took {shop.srv}/v3")

    shop.admin.instances.restart("w2")
    shop.load()
    assert (shop.directory(), shop.versions(), links.doubts("shop")) == ("v3", {"v3"}, [])
    shop.admin.hosting.releases.roll_back("shop")
    shop.end()
    assert [shop.directory(each) for each in ("w1", "w2", None)] == ["v2"] * 3


def test_a_restart_does_not_take_rejected_code(shop):
    shop.deploy("v2", gate="none")
    assert shop.end().state == "failed"
    note = shop.town["b1"].service.hosting.restarts.note_of_restart(
        shop.town["b1"].records.instance("w1")
    )
    shop.admin.instances.restart("w1")
    assert shop.directory("w1") == "v1"
    assert (
        note
        == f"It keeps the code in {shop.srv}/v1, because no release has accepted {shop.srv}/v2."
    )


def test_files_that_change_in_the_deployed_directory_are_reported(shop):
    shop.deploy("v2")
    shop.end()
    (shop.srv / "v2/shop.py").write_text("HOTFIX = True")
    assert (
        "files differ from the deployed ones"
        in shop.town["b1"].service.hosting.links.doubts("shop")[0]
    )


def test_a_deploy_and_its_dry_run_name_what_still_refers_to_lost_tasks(shop):
    shop.tasks = {
        "v1": {"mail": "user", "bill": "", "unused": "", "sync": "tenant"},
        "v2": {"sync": "id"},
    }
    for house in shop.town:
        house.code.loaded.clear()
        house.browser.tasks = [OpenTask(f"id{n}", "bill", "mails") for n in range(2)]
    shop.load()
    shop.admin.limits.put("shop", "mail", {"at_once": 1})
    shop.admin.limits.put("shop", "sync", {"at_once": 1, "per": "tenant"})
    shop.town.gossip()
    shop.link("v2")
    for house in shop.town:  # as after "cyme describe app"
        house.code.loaded.clear()
    shop.load()
    expected = (
        "The new code has no task bill, which is still named by 2 waiting messages.",
        "The new code has no task mail, which is still named by a limit.",
        "In the new code, sync has no argument tenant, so all its tasks share one limit.",
    )
    assert (
        shop.admin.hosting.releases.deploy("shop", {}, RolloutOptions(), dry_run=True).warnings
        == expected
    )
    shop.deploy("v2")
    assert shop.until(ReleaseState.FIRST).warnings == expected


@pytest.mark.parametrize(
    ("place", "options", "state", "words"),
    [
        ("worker", {}, "failed", "mail would refuse the arguments of 1 message with a countdown"),
        ("queue", {}, "first", "the new mail refuses the arguments of 1 waiting message"),
        ("queue", {"is_strict": True}, "failed", "That is a doubt"),
        ("worker", {"waived": (COMPARISON,)}, "first", ""),
        ("nowhere", {}, "first", ""),
    ],
)
def test_a_deploy_checks_new_parameters_against_the_waiting_messages(
    shop, place, options, state, words
):
    shop.tasks = {"v2": {"mail": "user language"}}
    for house in shop.town:
        eta = house.clock.wall() + 900
        held = HeldTask(uuid="id1", name="mail", holding=Holding.SCHEDULED, eta=eta)
        if place == "worker":
            house.inspections.answers["w2@b2"] = WorkerAnswer(tasks=(held,), scheduled=1)
        if place == "queue":
            house.browser.tasks = [
                OpenTask("id1", "mail", "mails", unmasked=Unmasked("(7,)", "{}"))
            ]
    shop.deploy("v2", **options)
    release = shop.until(ReleaseState.FIRST, ReleaseState.FAILED)
    said = release.reason if state == "failed" else "".join(release.doubts or ())
    assert (release.state, bool(said)) == (state, bool(words))
    assert words in said


def stop_all(shop):
    for name in ("w1", "w2"):
        shop.admin.instances.put("shop", name, {"is_enabled": False})
    shop.town.gossip()


def test_a_stopped_app_loads_its_code_and_starts_no_worker(shop):
    stop_all(shop)
    assert shop.deploy("v2").trial is None
    assert shop.end().reason == "the code loads, but no worker was running to try it on"


@pytest.mark.parametrize("has_instances", [True, False])
def test_an_app_at_zero_gets_a_stand_in_for_the_trial(shop, has_instances):
    stop_all(shop)
    for name in () if has_instances else ("w1", "w2"):
        shop.admin.instances.delete(name)
    shop.town.gossip()
    (name,) = shop.deploy("v2", gate="selftest" if has_instances else None).trial
    assert (
        shop.until(ReleaseState.FIRST).first
        == name
        == ("w2-trial" if has_instances else "shop-trial")
    )
    stand_in = shop.driver.records.instance(name)
    assert (stand_in.queues, shop.directory(name, at=stand_in.owner)) == ((f"dq.{name}",), "v2")
    shop.admin.hosting.releases.roll_back("shop")
    shop.end()
    assert shop.driver.records.instance(name) is None


def test_each_scaled_group_without_a_worker_gets_a_stand_in_unless_the_scaling_is_paused(shop):
    def trial():
        shop.town.gossip()
        return shop.admin.hosting.releases.deploy("shop", {}, RolloutOptions(), dry_run=True).trial

    for queue in ("reports", "hooks"):
        shop.admin.queues.put("shop", queue)
    shop.admin.instances.put("shop", "r1", {"queues": ["reports"], "is_enabled": False})
    assert trial() is None
    shop.admin.scaling.put_group("shop", ("hooks",), {"min": 0, "max": 2}, until=None)
    assert trial() == ("r1-trial", "shop-trial")
    shop.admin.scaling.pause("shop", until=None)
    assert trial() is None


def test_a_gate_is_repeated_if_its_broker_was_down(shop, monkeypatch):
    monkeypatch.setattr(gate, "GATE_POLL_S", 0.001)
    shop.deploy("v2", gate="selftest")
    house = shop.town[f"b{shop.until(ReleaseState.FIRST).first[1]}"]
    sent = []

    def send(_source, request, **_):
        sent.append(request.id)
        if len(sent) == 1:
            house.controls.changed_at = house.clock.monotonic()

    def find(uuid):
        return TaskSnapshot(uuid=uuid, state="FAILURE" if uuid == sent[0] else "SUCCESS")

    monkeypatch.setattr(house.tasks, "send_by_application", send)
    monkeypatch.setattr(house.service.task_reports, "find", find)
    assert (shop.end().state, len(sent)) == ("done", 2)


def test_a_gate_whose_end_was_missed_is_judged_by_its_result(shop, monkeypatch):
    monkeypatch.setattr(gate, "GATE_POLL_S", 0.001)
    shop.deploy("v2", gate="selftest")
    house = shop.town[f"b{shop.until(ReleaseState.FIRST).first[1]}"]
    missed = TaskSnapshot(uuid="gate", state="UNKNOWN", exception=WhyUnknown.UNHEARD)
    stored = TaskOutcome(state=TaskState.SUCCESS)
    monkeypatch.setattr(house.tasks, "send_by_application", lambda *_, **__: None)
    monkeypatch.setattr(house.service.task_reports, "find", lambda _: missed)
    monkeypatch.setattr(house.service.tasks, "outcome", lambda *_, **__: stored)
    assert shop.end().state == "done"


@pytest.mark.parametrize(("accepted", "state"), [("own_json", "first"), ("pickle", "failed")])
def test_a_new_broker_is_not_asked_in_a_serializer_of_the_new_code(shop, accepted, state):
    options = BrokerOptions(accepts=(accepted,))
    for house in shop.town:
        house.code.check = lambda source: replace(shop._read(source), broker_options=options)
        house.controls.down.add(BROKER.url)
    shop.deploy("v2")
    assert shop.until(ReleaseState.FIRST, ReleaseState.FAILED).state == state


def drop_events(shop, for_s=1.0):
    """Let the event leader drop events from now on, and let that time pass."""
    for house in shop.town:
        now, telemetry = house.clock.wall(), house.service.telemetry
        if house.records.branch_id in telemetry.collecting.choice.leaders():
            telemetry.history.note_loss(Span(now, now + for_s, Reason.EVENTS_DROPPED.value))
        house.clock.advance(for_s)


@pytest.mark.parametrize(("is_strict", "state"), [(False, "done"), (True, "reverted")])
def test_dropped_events_are_a_doubt_of_a_deploy(shop, is_strict, state):
    shop.deploy("v2", is_strict=is_strict)
    drop_events(shop)
    for house in shop.town:
        house.service.diagnoses.of_app = lambda _: Diagnosis()
    release = shop.end()
    assert (release.state, "could not compare all tasks" in release.doubts[0]) == (state, True)


@pytest.mark.parametrize(
    ("for_s", "words"), [(60.0, "passed the gate"), (400.0, "cannot tell how it ended")]
)
def test_a_gate_is_repeated_when_events_are_no_longer_dropped(shop, monkeypatch, for_s, words):
    monkeypatch.setattr(gate, "GATE_POLL_S", 0.001)
    shop.deploy("v2", gate="selftest")
    house = shop.town[f"b{shop.until(ReleaseState.FIRST).first[1]}"]
    sent = []

    def find(uuid):
        return TaskSnapshot(uuid=uuid, state="STARTED" if uuid == sent[0] else "SUCCESS")

    monkeypatch.setattr(house.tasks, "send_by_application", lambda _, it, **__: sent.append(it.id))
    monkeypatch.setattr(house.service.task_reports, "find", find)
    for each in shop.town:
        each.service.diagnoses.of_app = lambda _: Diagnosis()
    eventually(lambda: shop.step() and sent, 10)
    drop_events(shop, for_s)
    gevent.sleep(0.05)
    assert len(sent) == 1
    house.clock.advance(gate.RESEND_S)
    assert words in shop.end().reason


def test_a_release_names_the_task_that_keeps_a_worker_from_restarting(shop):
    shop.deploy("v2")
    name = shop.until(ReleaseState.FIRST).first
    progress = WorkerProgress(
        instance=name, stopping_s=60.0, stopping_for=FinishingTask("7f", "pdf")
    )
    shop.town[f"b{name[1]}"].supervisor.progress = lambda _: progress
    expected = (
        f"{name} waits for the task pdf (7f); 'cyme restart {name} --stop-timeout 0' ends that"
    )
    assert shop.step().waits_for == expected
    progress = replace(progress, stopping_s=0.0)
    assert shop.step().waits_for is None


@pytest.mark.parametrize(("is_restarted", "restored"), [(False, "v1"), (True, "v2")])
def test_the_first_rollback_skips_code_that_nobody_has_chosen(shop, is_restarted, restored):
    shop.link("v2")
    for house in shop.town:  # as after a crash of each worker
        house.machine.places[4711] = CodeLocation(workdir=str(shop.srv / "v2"))
    for name in ("w1", "w2") if is_restarted else ():
        shop.admin.instances.restart(name)
    shop.deploy("v3")
    shop.end()
    shop.admin.hosting.releases.roll_back("shop")
    shop.end()
    assert [shop.directory("w1"), shop.directory("w2", at="b2")] == [restored] * 2
