"""Releases over HTTP; the tests take each step of the driver themselves."""

from itertools import count

import pytest

from cyme.base.text.urls import MASK
from cyme.models.access import Caller, Role
from cyme.models.task_events import TaskEvent, TaskEventKind
from cyme.values import replace
from cyme.watching.releases.writer import KEPT_MAX
from tests.api.branch import ADMIN, OPERATOR, VIEWER, client_of
from tests.api.routing import quick_app
from tests.rules.releases.test_attached import GOOD

SECRET = "correct-horse-battery"


class Shop:
    """An app in /srv/42 with two running workers."""

    def __init__(self, branch):
        self.branch = branch
        self.ask("PUT", "/shop/", workdir="/srv/42", env={"TOKEN": SECRET, "MODE": "a"})
        for name in ("w1", "w2"):
            self.ask("PUT", f"/shop/instances/{name}/")
            branch.supervisor.runs(name)

    def ask(self, verb, path, headers=ADMIN, **body):
        return self.branch.client.simulate_request(verb, path, headers=headers, json=body or None)

    def get(self, path, headers=ADMIN):
        return self.ask("GET", path, headers).json

    def steps(self, count=10):
        """Let the driver take steps, and return the states that the latest release went through."""
        states = []
        for _ in range(count):
            self.branch.service.hosting.release_driver.drive("shop")
            states.append(self.get("/shop/releases/")[0]["state"])
        return list(dict.fromkeys(states))


@pytest.fixture
def shop(branch, monkeypatch):
    # On a busy machine, the check and the diagnosis would otherwise need several steps.
    monkeypatch.setattr("cyme.hosting.deploys.checks.QUICK_CHECK_S", 5.0)
    monkeypatch.setattr("cyme.watching.releases.inquiries.QUICK_S", 5.0)
    return Shop(branch)


def test_a_deploy_changes_one_instance_first_and_the_app_last(shop):
    reply = shop.ask("POST", "/shop/releases/", workdir="/srv/43")
    assert (reply.status_code, reply.headers["location"]) == (202, "/shop/releases/1/")
    assert (reply.json["number"], reply.json["state"], reply.json["by"]) == (1, "checking", "anna")
    assert shop.steps(1) == ["first"]
    paths = ("/instances/w1/", "/instances/w2/", "/shop/")
    assert [shop.get(path)["workdir"] for path in paths] == ["/srv/43", "/srv/42", "/srv/42"]
    assert shop.steps() == ["running", "done"]
    assert {shop.get(path)["workdir"] for path in paths} == {"/srv/43"}
    assert [kind for kind in shop.branch.kinds() if kind.startswith("release.")] == [
        "release.started", "release.first", "release.running", "release.done",
    ]  # fmt: skip


def test_only_a_change_that_restarts_workers_is_a_release(shop):
    shop.ask("PUT", "/shop/", max_concurrency=4, stop_timeout=5)
    shop.ask("PUT", "/shop/instances/w1/", arguments="-E")
    assert shop.get("/shop/releases/") == []
    assert shop.ask("PUT", "/shop/", pool="threads").json["pool"] == "threads"
    shop.steps()
    shop.ask("PUT", "/shop/", max_concurrency=5)  # threads restart for that
    found = [(each["kind"], each["changes"]) for each in shop.get("/cluster/releases/?app=shop")]
    assert sorted(found, key=str) == [
        ("change", [{"parameter": "max_concurrency", "before": 4, "after": 5}]),
        ("change", [{"parameter": "pool", "before": None, "after": "threads"}]),
    ]


def test_a_change_that_restarts_no_running_worker_is_done_at_once(shop):
    del shop.branch.supervisor.statuses["w1"]
    shop.ask("PUT", "/shop/instances/w2/", workdir="/srv/43")
    shop.ask("PUT", "/shop/", workdir="/srv/43")
    assert shop.get("/shop/releases/1/")["state"] == "done"


@pytest.mark.parametrize(("headers", "sees"), [(ADMIN, True), (VIEWER, False), ({}, False)])
def test_secrets_are_masked_as_in_the_app_and_are_in_no_event(shop, headers, sees):
    env, broker = {"TOKEN": f"{SECRET}-2", "MODE": "a"}, f"redis://:{SECRET}@127.0.0.1:1/0"
    shop.ask("PUT", "/shop/", env=env, broker=broker)
    shop.steps()
    reply = shop.ask("GET", "/shop/releases/1/", headers)
    values = (SECRET, env["TOKEN"]) if sees else (MASK, MASK)
    assert reply.json["changes"][1] == {
        "parameter": "env.TOKEN",
        "before": values[0],
        "after": values[1],
    }
    assert (SECRET in reply.text) == sees
    assert SECRET not in repr(shop.branch.journal.recent(99))


def test_choosing_code_takes_an_admin_in_both_directions(shop):
    assert shop.ask("POST", "/shop/releases/", VIEWER).status_code == 403
    assert shop.ask("POST", "/shop/releases/", OPERATOR, workdir="/srv/43").status_code == 403
    shop.ask("POST", "/shop/releases/", workdir="/srv/43")
    assert shop.ask("POST", "/shop/rollback/", OPERATOR).status_code == 403
    shop.steps()
    assert shop.ask("POST", "/shop/rollback/", OPERATOR).status_code == 403
    assert shop.ask("POST", "/shop/releases/", OPERATOR, pool="threads").status_code == 202
    assert shop.ask("POST", "/shop/rollback/", OPERATOR).json["state"] == "reverting"


def test_a_rollback_undoes_the_last_release_that_is_done(shop):
    assert shop.ask("POST", "/shop/rollback/").status_code == 409
    shop.ask("POST", "/shop/releases/", workdir="/srv/43")
    shop.steps()
    shop.ask("POST", "/shop/releases/", workdir="/srv/44")
    shop.ask("POST", "/shop/rollback/")
    assert shop.steps() == ["reverted"]
    assert [each["can_go_back"] for each in shop.get("/shop/releases/")] == [False, True]
    assert shop.ask("POST", "/shop/rollback/").json["undoes"] == 1
    shop.steps()
    assert shop.get("/shop/")["workdir"] == "/srv/42"


@pytest.fixture
def fail(shop):
    """Return a function that fails a task every ten seconds on a new worker of an instance."""
    clock, supervisor, ids = shop.branch.clock, shop.branch.supervisor, count()
    progress = supervisor.progress
    shop.started_at = clock.wall()
    supervisor.progress = lambda name: replace(progress(name), started_at=shop.started_at, up_s=5.0)
    shop.branch.service.telemetry.collecting.judge()

    def fail(instance, exception="KeyError()", times=9):
        about = {"name": "pay", "exception": exception, "pid": next(ids)}
        for _ in range(times):
            clock.advance(10.0)
            uuid, node = f"t{next(ids)}", f"{instance}@b1"
            for sink in shop.branch.listeners.listening.values():
                sink.take([TaskEvent(TaskEventKind.FAILED, uuid, node, clock.wall(), **about)])

    return fail


def begin(shop, **body):
    shop.branch.clock.advance(2.0)
    shop.started_at = shop.branch.clock.wall()
    shop.ask("POST", "/shop/releases/", workdir="/srv/43", **body)
    assert shop.steps() == ["first"]


def test_failures_of_a_rejected_release_do_not_excuse_the_next(shop, fail):
    """The messages were refused, so the tasks have no start."""
    for number in (1, 2):
        begin(shop)
        fail("w1")
        assert shop.steps() == ["reverting", "reverted"]
        assert shop.get(f"/shop/releases/{number}/")["reason"].startswith(
            f"pay raised KeyError() in 9 of 9 runs of release {number}"
        )


@pytest.mark.parametrize(("strict", "state"), [(False, "done"), (True, "reverted")])
def test_one_bad_input_is_a_doubt_without_a_secret(shop, fail, strict, state):
    begin(shop, strict=strict, env={"API_TOKEN": "hush-hush-hush"})
    fail("w1", "KeyError('hush-hush-hush')", times=1)
    shop.branch.clock.advance(120.0)
    assert shop.steps()[-1] == state
    assert shop.get("/shop/releases/1/")["doubts"] == [
        "pay raised KeyError('********') in 1 of 1 run of release 1 (before: none ran)"
    ]


def test_an_outage_just_before_is_not_blamed_on_the_release(shop, fail):
    fail("w1", "OperationalError('no database')")
    begin(shop, watch=60)
    fail("w1", "OperationalError('still none')")
    assert shop.steps() == ["running", "done"]
    assert "raised OperationalError at the same time" in shop.get("/shop/releases/1/")["reason"]


def test_failures_while_the_broker_was_down_do_not_count(shop, fail):
    begin(shop)
    fail("w1")
    shop.branch.controls.revived_s, shop.branch.controls.outage_s = 1.0, 90.0
    assert shop.steps() == ["first"]


def test_a_restart_of_the_broker_after_the_trial_hides_no_error(shop, fail):
    begin(shop, watch=60)
    shop.branch.clock.advance(60.0)
    assert shop.steps(1) == ["running"]
    fail("w1")
    shop.branch.controls.revived_s = 1.0
    assert shop.steps() == ["reverting", "reverted"]


def test_a_deploy_can_skip_the_comparison(shop, fail):
    begin(shop, skip_comparison=True)
    fail("w1")
    assert shop.steps() == ["running", "done"]


def test_a_bare_rollback_after_a_failed_release_undoes_nothing(shop, fail):
    shop.ask("POST", "/shop/releases/", pool="threads", watch=0)
    shop.steps()
    begin(shop)
    fail("w1")
    shop.steps()
    (finding, *_) = shop.get("/cluster/why/")["findings"]
    assert finding["reason"].startswith("App shop: pay raised KeyError() in 9 of 9 runs")
    reply = shop.ask("POST", "/shop/rollback/")
    assert (reply.status_code, reply.json["number"], reply.json["state"]) == (200, 2, "reverted")
    assert shop.get("/shop/")["pool"] == "threads"
    assert shop.ask("POST", "/shop/rollback/", release=1).json["undoes"] == 1


def test_a_new_release_ends_the_open_one(shop):
    for workdir in ("/srv/43", "/srv/44"):
        shop.ask("POST", "/shop/releases/", workdir=workdir)
        shop.steps(1)
    latest, replaced = shop.get("/shop/releases/")
    assert (latest["state"], latest["changes"][0]["before"]) == ("first", "/srv/42")
    assert (replaced["state"], bool(replaced["ended_at"])) == ("failed", True)


def test_a_release_of_another_user_ends_only_by_its_number(shop):
    shop.ask("POST", "/shop/releases/", workdir="/srv/43")
    shop.steps(1)
    for verb, path, body in (
        ("POST", "/shop/releases/", {}),
        ("POST", "/shop/releases/", {"replace": 7}),
        ("POST", "/shop/releases/", {"dry_run": True}),
        ("PUT", "/shop/", {"pool": "threads"}),
    ):
        reply = shop.ask(verb, path, OPERATOR, **body)
        assert reply.status_code == 409
        assert reply.json["detail"].startswith("Release 1 by anna is under way")
    assert [each["state"] for each in shop.get("/shop/releases/")] == ["first"]
    assert shop.ask("PUT", "/shop/", OPERATOR, stop_timeout=5).status_code == 200

    started = shop.ask("POST", "/shop/releases/", OPERATOR, replace=1).json
    assert started["warnings"] == ["It ends release 1 by anna, which has not finished."]
    ending = f"release 1 was replaced by release 2 of {started['by']}"
    assert shop.get("/shop/releases/1/")["reason"] == ending
    assert shop.get("/shop/releases/2/")["warnings"] == []


def test_a_change_carries_on_that_of_another_user(shop):
    shop.ask("PUT", "/shop/", OPERATOR, pool="threads")
    assert shop.ask("POST", "/shop/releases/").status_code == 409
    assert shop.ask("PUT", "/shop/", workdir="/srv/43").status_code == 200
    shop.steps()
    instance = shop.get("/instances/w2/")
    assert (instance["workdir"], instance["pool"]) == ("/srv/43", "threads")


def test_a_release_that_goes_back_holds_up_nobody(shop):
    shop.ask("POST", "/shop/releases/", workdir="/srv/43")
    shop.steps(1)
    assert shop.ask("POST", "/shop/rollback/").json["state"] == "reverting"
    reply = shop.ask("POST", "/shop/releases/", OPERATOR)
    assert (reply.status_code, reply.json["warnings"]) == (202, [])


def test_a_change_by_an_earlier_cyme_becomes_a_release(shop):
    shop.ask("POST", "/shop/releases/", workdir="/srv/43")
    shop.steps()
    service = shop.branch.service
    app = service.find.app("shop")
    spec = service.areas.controller.judge.app_spec(app.spec, {"workdir": "/srv/44"})
    shop.branch.records.apply([service.context.writes.next_version(app, spec=spec)])
    shop.steps()
    latest = shop.get("/shop/releases/2/")
    assert latest["state"] == "done"
    assert (latest["by"], latest["changes"][0]["after"]) == ("another branch", "/srv/44")


@pytest.mark.parametrize(
    "body",
    [{"at_a_time": "0%"}, {"at_a_time": 0}, {"workdir": "here"}, {"wrkdir": "/x"}, {"watch": -1},
     {"min_concurrency": 5, "max_concurrency": 2}],
)  # fmt: skip
def test_bad_input_starts_nothing(shop, body):
    assert shop.ask("POST", "/shop/releases/", **body).status_code == 400
    assert shop.ask("POST", "/shop/releases/", dry_run=True, pool="threads").status_code == 200
    assert shop.get("/shop/releases/") == []


@pytest.mark.parametrize("path", ["/shop/releases/9/", "/shop/releases/x/", "/none/releases/"])
def test_an_unknown_release_is_not_found(shop, path):
    assert shop.ask("GET", path).status_code == 404


def test_old_releases_and_those_of_a_deleted_app_leave_no_secret(shop):
    for number in range(KEPT_MAX + 2):
        shop.ask("POST", "/shop/releases/", workdir=f"/srv/{number}")
    assert len(shop.get("/shop/releases/")) == KEPT_MAX
    shop.ask("DELETE", "/shop/?force=true")
    kept = [each for each in shop.branch.store.load() if hasattr(each, "after")]
    assert {each.after.spec.env for each in kept} == {None}
    shop.ask("PUT", "/shop/")
    assert shop.get("/shop/releases/") == []


def test_an_app_that_gets_its_application_lists_no_change_of_the_default_broker(branch):
    ask = branch.client.simulate_request
    for app, broker, expected in (
        ("plain", {}, ["celery_app"]),
        ("named", {"broker": "redis://127.0.0.1:1/0"}, ["broker", "celery_app"]),
    ):
        ask("PUT", f"/{app}/", headers=ADMIN, json=broker)
        given = {"celery_app": "shop", **dict.fromkeys(broker, "")}
        release = ask("POST", f"/{app}/releases/", headers=ADMIN, json=given).json
        assert [each["parameter"] for each in release["changes"]] == expected


def test_a_rollback_returns_to_the_release_that_it_names(shop):
    for name in ("w1", "w2"):
        shop.ask("PUT", f"/shop/instances/{name}/", is_enabled=False)
    first, _, _ = (shop.ask("POST", "/shop/releases/", workdir=f"/srv/{n}").json for n in "abc")
    to = first["number"]
    shown = shop.get(f"/shop/releases/{to}")
    assert (shown["code_state"], shown["restore_role"]) == ("in-place", "admin")
    assert shop.ask("POST", "/shop/rollback", OPERATOR, to=to).status_code == 403
    assert shop.ask("POST", "/shop/rollback", to=to, release=to).status_code == 400
    assert shop.ask("POST", "/shop/rollback", to=99).status_code == 404
    assert shop.ask("POST", "/shop/rollback", to=to).json["restores"] == to
    assert shop.get("/shop/")["workdir"] == "/srv/a"
    again = shop.ask("POST", "/shop/rollback", to=to)
    assert (again.status_code, again.json["code_state"]) == (200, "current")


@pytest.fixture
def attached(branch):
    """An app whose platform has rolled out v2, which has passed with a doubt."""
    branch.client.put("/shop/", headers=ADMIN)
    app = branch.records.app("shop")
    branch.service.context.owners.merge(
        [replace(GOOD, app_created_at=app.created_at, doubts=("pay raised",))]
    )
    return branch


def test_a_viewer_of_the_app_reads_each_verdict_with_200(attached):
    callers = {"cyme_v_argo": Caller(Role.VIEWER, "argo", app="shop")}
    client = client_of(quick_app(attached.service, authenticate=callers.get, open_access=False))
    for query, expected in {
        "release=v2&timeout=600": (200, "good"),
        "release=v2&strict=true": (200, "failed"),
        "release=v3": (200, "absent"),
        "release=v3&group=mail": (200, "absent"),
        "release=v2&timeout=601": (400, None),
        "release=" + "v" * 201: (400, None),
        "": (400, None),
    }.items():
        reply = client.get(
            f"/shop/verdict/?{query}", headers={"Authorization": "Bearer cyme_v_argo"}
        )
        assert (reply.status_code, reply.json.get("verdict")) == expected


def test_the_verdict_names_an_earlier_branch_that_has_ended_the_trial(attached):
    kept = attached.records.release("shop")
    ended = replace(kept, name="3", label="v3", has_passed=False, is_declared=True)
    attached.service.context.owners.merge([ended])
    reply = attached.client.get("/shop/verdict/?release=v3", headers=ADMIN).json
    assert (reply["verdict"], "runs Cyme 0.4" in reply["reason"]) == ("unknown", True)


def test_the_releases_of_all_apps_are_listed_since_a_moment(shop):
    shop.ask("PUT", "/shop/", pool="threads")
    shop.branch.clock.advance(100.0)
    assert shop.get("/cluster/releases/?since=200")
    assert shop.get("/cluster/releases/?since=50") == []
