"""Which releases an app has, and what the journal says about them."""

import pytest

from cyme.models.records import ReleaseKind, ReleaseState, Revision
from cyme.models.releases import RolloutOptions
from cyme.values import replace
from cyme.watching.releases import writer as module
from cyme.watching.releases.listing import ReleaseLists
from cyme.watching.releases.writer import ReleaseWriter
from tests.watching.releases.test_group_steps import store


@pytest.fixture
def writer(shop):
    return ReleaseWriter(shop.context, shop.service.statuses)


def start(shop, writer, *, settings=None, **fields):
    app = shop.records.app("shop")
    revisions = Revision(spec=app.spec), Revision(spec=replace(app.spec, **settings or {}))
    new = writer.new(app, revisions, ReleaseKind.DEPLOY, "ann", RolloutOptions())
    return writer.start(app, replace(new, **fields), shop.context.deadlines.after(5.0))


def entries(shop, kind):
    return [each.reason for each in shop.journal.recent(99) if each.kind == kind]


def of_change(shop, writer, usual, **changes):
    app = shop.records.app("shop")
    before = replace(app, spec=replace(app.spec, **usual))
    return writer.of_change(before, replace(before, spec=replace(before.spec, **changes)), "ann")


def test_the_releases_of_a_deleted_namesake_are_not_the_apps(shop, writer):
    shop.release(1, app_created_at=1.0)
    own = shop.release(2)
    assert writer.all("shop") == [own]


def test_a_change_that_no_running_worker_gets_is_done_at_once(shop, writer):
    shop.admin.instances.delete("w1")
    shop.put("w2", pool="threads")
    shop.supervisor.runs("w2", 8)
    release = of_change(shop, writer, {}, pool="solo")
    assert release.state is ReleaseState.DONE
    assert release.reason == "no running worker had to restart"


def test_only_a_new_size_restarts_a_pool_of_threads(shop, writer):
    assert of_change(shop, writer, {"pool": "threads"}, stop_timeout=7.0) is None
    assert of_change(shop, writer, {"pool": "threads"}, max_concurrency=7) is not None


def test_a_new_size_does_not_restart_a_pool_that_has_its_own(shop, writer):
    shop.admin.instances.delete("w1")
    shop.put("w2", max_concurrency=3)
    assert of_change(shop, writer, {"pool": "threads"}, max_concurrency=7) is None


def test_an_old_release_stays_while_a_group_runs_it(shop, writer, monkeypatch):
    monkeypatch.setattr(module, "KEPT_MAX", 2)
    for number in (1, 2, 3):
        shop.release(number, label=f"v{number}")
    store(shop, label="v1")
    start(shop, writer, label="v4")
    assert [each.label for each in writer.all("shop")] == ["v4", "v3", "v1"]


def test_a_release_that_only_waits_announces_no_step(shop, writer):
    release = start(shop, writer, state=ReleaseState.FIRST)
    deadline = shop.context.deadlines.after(5.0)
    writer.take_step(
        shop.records.app("shop"), release, replace(release, waits_for="tasks"), deadline
    )
    assert entries(shop, "release.waiting") == ["release 1: tasks"]
    assert entries(shop, "release.first") == []


@pytest.mark.parametrize(
    ("fields", "purpose"),
    [
        ({}, "deploys new code"),
        ({"settings": {"pool": "solo"}}, "changes pool"),
        ({"undoes": 8, "restores": 7}, "returns to release 7"),
    ],
)
def test_the_journal_names_the_purpose_of_a_release(shop, writer, fields, purpose):
    start(shop, writer, **fields)
    assert entries(shop, "release.started") == [f"release 1 by ann {purpose}"]


@pytest.mark.parametrize(
    ("is_absent", "fields", "names"),
    [
        (False, {"state": ReleaseState.FIRST}, set()),
        (True, {"state": ReleaseState.FIRST}, {"w1"}),
        (True, {}, set()),
        (True, {"behind": ("w1",)}, {"w1"}),
    ],
)
def test_an_instance_is_out_of_reach_while_its_branch_is_away_and_lacks_the_release(
    shop, writer, monkeypatch, is_absent, fields, names
):
    monkeypatch.setattr(type(shop.context.peers), "is_absent", lambda *_: is_absent)
    assert ReleaseLists(shop.context, writer).out_of_reach(shop.release(**fields)) == names
