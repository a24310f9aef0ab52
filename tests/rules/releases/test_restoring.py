"""Which release a rollback undoes after repeated deploys, and which ones an app can return to."""

from itertools import pairwise

import pytest

from cyme.errors import Conflict
from cyme.models import releases
from cyme.models.records import (
    EPOCH_STAMP,
    App,
    Broker,
    DeployedCode,
    ReleaseState,
    Revision,
    WorkerSpec,
)
from cyme.values import replace
from cyme.watching.performance.worker_releases import withdrawn
from cyme.watching.releases.rules import keeping, retention
from tests.rules.test_shipping import release


def shipped(bundle, **settings):
    return Revision(spec=WorkerSpec(bundle=bundle, **settings))


def linked(target, digest, **settings):
    code = DeployedCode(("b1",), (("/current", target),), digest)
    return Revision(spec=WorkerSpec(workdir="/current", **settings), deployed=(code,))


def history_of(*revisions):
    """Return the history of an app that has deployed each revision, as releases 1, 2 and so on."""
    latest_first = [
        replace(release(number, state=ReleaseState.DONE), before=before, after=after)
        for number, (before, after) in enumerate(pairwise([shipped(None), *revisions]), 1)
    ][::-1]
    app = App(name="shop", spec=revisions[-1].spec, stamp=EPOCH_STAMP)
    return releases.History(latest_first, revisions[-1], keeping.kept(app, latest_first, []))


def states(history):
    return [history.code_state(each) for each in reversed(history.latest_first)]


def test_repeated_deploys_use_up_neither_the_rollback_nor_the_bundles():
    history = history_of(*map(shipped, "ab" + "c" * 9))
    assert releases.undoable(history.latest_first).number == 3
    assert history.kept == set("abc")
    assert {each.number for each in retention.lasting(history.latest_first)} == {1, 2, 3, 11}
    assert "skips this release" in releases.way_back(history.latest_first[0])


def test_a_repetition_in_place_is_skipped_only_if_the_rollback_leaves_its_directory():
    old, new, with_pool = linked("/1", "a"), linked("/2", "b"), linked("/2", "b", pool="solo")
    assert releases.undoable(history_of(old, new, new).latest_first).number == 2
    assert releases.undoable(history_of(old, new, linked("/2", "c")).latest_first).number == 3
    assert releases.undoable(history_of(new, with_pool, with_pool).latest_first).number == 3


def test_only_kept_code_can_be_restored():
    history = history_of(shipped(None), *map(shipped, "abcdeff"))
    assert states(history) == ["gone"] * 2 + ["kept"] * 4 + ["current"] * 2
    assert [it.number for it in history.latest_first if history.can_restore(it)] == [6, 5, 4, 3]
    with pytest.raises(Conflict, match="release 2 is gone"):
        history.check(history.latest_first[-2])
    history.check(history.latest_first[2])
    failed = release(9, state=ReleaseState.FAILED)
    assert history.code_state(failed) is None
    with pytest.raises(Conflict, match="never completed"):
        history.check(failed)
    with pytest.raises(Conflict, match="9 is under way"):
        replace(history, latest_first=[release(9)]).check(history.latest_first[2])


@pytest.mark.parametrize(
    ("name", "then", "now", "is_kept"),
    [
        ("SECRET_KEY", "leaked", "fresh", True),
        ("DATABASE_URL", "postgres://shop:leaked@db/shop", "postgres://shop:fresh@db/shop", True),
        ("DATABASE_URL", "postgres://ann:leaked@db/shop", "postgres://bob:fresh@db/other", True),
        ("SENTRY", "https://leaked@sentry/1", "https://fresh@sentry/1", True),
        ("DB", "host=db password=leaked", "host=db password=fresh", True),
        ("DATABASE_URL", "postgres://shop:one@old/shop", "postgres://shop:two@new/shop", False),
        ("CACHE_URL", "redis://:same@cache/1", "redis://:same@cache/2", False),
        ("MODE", "slow", "fast", False),
    ],
)
def test_a_return_keeps_a_variable_whose_secret_was_replaced(name, then, now, is_kept):
    history = history_of(shipped("a", env=((name, then),)), shipped("b", env=((name, now),)))
    target = history.latest_first[-1]
    restored = history.since(target).before.spec
    assert (restored.bundle, restored.env) == ("a", ((name, now if is_kept else then),))
    assert any(f"env.{name}" in each for each in history.kept_secrets(target)) == is_kept
    _, undone = releases.rolled_back(history.running, history.latest_first[0], 3)
    assert undone.spec.env == ((name, then),), "a plain rollback undoes a mistyped secret"


def test_a_return_keeps_the_password_of_the_broker_and_who_has_set_it():
    then, now = (Broker(f"amqp://shop:{each}@rabbit//") for each in ("leaked", "fresh"))
    history = history_of(
        shipped("a", broker=then), shipped("a", broker=now, operator_urls=(now.url,))
    )
    target = history.latest_first[-1]
    assert history.since(target).before.spec == history.running.spec
    assert history.code_state(target) == "current"
    assert history.kept_secrets(target)[0].startswith("The app keeps its present broker, because")


def test_code_in_place_stays_until_a_deploy_finds_it_overwritten():
    history = history_of(linked("/1", "a"), linked("/2", "b"), linked("/2", "c"), linked("/3", "d"))
    assert states(history) == ["in-place", "gone", "in-place", "current"]
    _, back = releases.rolled_back(history.running, history.since(history.latest_first[-1]), 5)
    assert (back.deployed, back.links) == (linked("/1", "a").deployed, (("/3", "/1"),))
    history = history_of(linked("/1", ""), linked("/1", "b"))
    assert states(history) == ["current", "current"]  # nothing shows that the files differ
    history.latest_first[0] = replace(history.latest_first[0], is_in_place=True)
    assert states(history) == ["gone", "current"]


def test_a_return_restores_what_releases_have_changed_and_nothing_else():
    history = history_of(shipped("a"), shipped("b", pool="threads"), shipped("c", pool="threads"))
    history = replace(history, running=shipped("c", pool="threads", max_memory=2**30))
    since = history.since(history.latest_first[-1])
    assert releases.rolled_back(history.running, since, 4)[1] == shipped("a", max_memory=2**30)
    rollback = release(4, undoes=since.number, restores=1, state=ReleaseState.DONE)
    assert withdrawn([rollback, *history.latest_first]) == {2, 3}
    assert releases.rollback_purpose(rollback) == "returns to release 1"
    forward = release(5, undoes=4, restores=3, state=ReleaseState.DONE)
    assert withdrawn([forward, rollback, *history.latest_first]) == {2, 4}


def test_an_app_without_a_bundle_needs_and_keeps_none():
    history = history_of(linked("/1", "a"), linked("/2", "b"))
    app = App(name="shop", spec=history.running.spec, stamp=EPOCH_STAMP)
    assert keeping.needed(app, history.latest_first, []) == []
    assert retention.lasting(history.latest_first) == []
    assert history.kept == set()


def test_an_earlier_bundle_of_the_same_user_is_built_only_with_todays_variables():
    today = (("INDEX_PASSWORD", "new"),)
    history = history_of(shipped("a", env=(("INDEX_PASSWORD", "old"),)), shipped("b", env=today))
    app = App(name="shop", spec=history.running.spec, stamp=EPOCH_STAMP)
    specs = keeping.needed(app, history.latest_first, [])
    assert {(each.bundle, each.env) for each in specs} == {("a", today), ("b", today)}
