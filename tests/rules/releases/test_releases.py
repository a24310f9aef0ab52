"""What the record of a release means for workers, and what it writes into its app."""

from itertools import permutations

import pytest

from cyme.errors import Conflict, InvalidRequest
from cyme.models import releases
from cyme.models.records import ReleaseKind, ReleaseState, Stamp, WorkerSpec
from cyme.models.records.merging import merged
from cyme.models.releases import EVERYONE, CodeLocations, released
from cyme.values import replace
from tests.rules.releases.samples import APP, NEW, OLD, WRITER, change, deploy, started

CHECKING, FIRST, RUNNING, REVERTING, REVERTED, FAILED, DONE = ReleaseState
MOVED = CodeLocations(links=(("/srv/43", "/srv/42"),))


def with_new(app, release):
    return [name for name in ("w1", "w2", "w3") if released(app, release, name).spec == NEW]


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({"state": CHECKING}, []),
        ({"state": FIRST, "first": "w3"}, ["w3"]),
        ({"state": RUNNING, "first": "w3", "reached": "w1"}, ["w1", "w3"]),
        ({"state": RUNNING, "first": "w3", "reached": EVERYONE}, ["w1", "w2", "w3"]),
        ({"state": REVERTING, "reached": "w1"}, ["w1"]),
        ({"state": REVERTED, "first": "w3"}, []),
        ({"state": FAILED, "first": "w3", "reached": "w2"}, []),
        ({"state": DONE}, ["w1", "w2", "w3"]),
    ],
)
def test_a_worker_has_one_whole_revision_whatever_the_app_sets(fields, expected):
    for app, release in ((APP, deploy(**fields)), change(**fields)):
        assert with_new(app, release) == expected
        assert all(released(app, release, name).spec in (OLD, NEW) for name in ("w1", "w2", "w3"))


def test_an_app_without_releases_decides_by_itself():
    assert released(APP, None, "w1") is APP


def test_limits_change_with_the_pool_that_they_were_chosen_for():
    app, release = change(replace(OLD, pool="threads", max_concurrency=200, stop_timeout=5.0))
    assert released(app, release, "w1").spec == replace(OLD, stop_timeout=5.0)
    resized = replace(app, spec=replace(app.spec, max_concurrency=3))
    assert released(resized, release, "w1").spec.max_concurrency == 3


def test_a_deploy_that_is_done_applies_before_the_record_of_its_app_arrives():
    release = deploy(replace(NEW, max_concurrency=8), state=RUNNING)
    app, done = releases.stepping(
        APP, release, replace(release, state=DONE, is_declared=True), WRITER
    )
    assert released(APP, done, "w1").spec == app.spec == release.after.spec
    assert not releases.is_overtaken(APP, done)
    reset = replace(app, spec=NEW, stamp=Stamp(200, 0, "b1"))
    assert released(reset, done, "w1").spec == NEW


def test_a_release_does_not_overwrite_what_a_caller_wrote():
    release = deploy(state=RUNNING)
    by_release, done = releases.stepping(
        APP, release, replace(release, state=DONE, is_declared=True), WRITER
    )
    by_caller = replace(APP, paused_queues=("mail",), stamp=Stamp(11, 0, "a"))
    assert merged(by_release, by_caller) is by_caller
    assert releases.is_overtaken(by_caller, done)
    assert not releases.is_overtaken(by_release, done)


def test_going_back_sets_the_app_back_except_for_later_changes():
    app, release = change(replace(NEW, max_concurrency=8), state=FIRST, first="w1")
    app = replace(app, spec=replace(app.spec, max_concurrency=2))
    set_back, step = releases.stepping(app, release, releases.going_back(release, "why"), WRITER)
    assert set_back.spec == replace(OLD, max_concurrency=2)
    assert (step.state, step.app_stamp, step.version) == (REVERTING, set_back.stamp, 2)


def test_a_step_writes_the_app_only_if_its_settings_change():
    release = deploy(OLD)
    for step in (replace(release, state=FIRST), replace(release, state=DONE, is_declared=True)):
        assert [each.state for each in releases.stepping(APP, release, step, WRITER)] == [
            step.state
        ]


def test_two_drivers_agree_on_the_step_that_is_furthest():
    steps = [
        deploy(state=state, stamp=Stamp(9 - at, 0, "b")) for at, state in enumerate(ReleaseState)
    ]
    for one, other in permutations(steps, 2):
        assert merged(one, other) is merged(other, one) is max(one, other, key=steps.index)
    rival = deploy(created_at=100.0)
    assert merged(steps[-1], rival) is rival


@pytest.mark.parametrize(
    ("fields", "ends", "starts_from"),
    [
        ({"state": FIRST, "first": "w1"}, FAILED, OLD),
        ({"state": RUNNING, "reached": "w2"}, FAILED, OLD),
        ({"state": RUNNING, "reached": EVERYONE}, DONE, NEW),
        ({"state": REVERTING, "reached": "w2"}, REVERTED, OLD),
    ],
)
def test_a_release_ends_the_one_before_and_starts_from_what_all_ran(fields, ends, starts_from):
    app, latest = change(**fields)
    release = deploy(replace(NEW, pool="solo"), app=app, latest=latest, number=44)
    ended, *written, new = releases.starting(app, latest, release, WRITER)
    assert (ended.number, ended.state, new.before.spec) == (43, ends, starts_from)
    [app] = written or [app]
    assert (app.spec, app.stamp) == (starts_from, new.app_stamp)
    assert releases.superseded(ended) is ended
    assert releases.is_cut_short(latest, ReleaseKind.DEPLOY) == (ends is FAILED)
    assert not releases.is_cut_short(latest, ReleaseKind.CHANGE)
    assert not releases.is_cut_short(ended, ReleaseKind.DEPLOY)


def test_a_change_whose_code_does_not_load_stays_in_the_app_until_it_is_taken_back():
    app, release = change(state=FAILED, reason="it does not load")
    assert releases.is_blocked(release)
    assert releases.is_pending(release, "w1")
    assert not releases.is_overtaken(app, release)
    app, step = releases.stepping(app, release, releases.taken_back(release, "bob", "1"), WRITER)
    assert (app.spec, step.state, releases.is_blocked(step)) == (OLD, FAILED, False)
    assert step.reason == "it does not load; bob rolled the app back"


def test_a_caller_takes_back_an_open_release():
    release = deploy(state=RUNNING, first="w1", reached="w2")
    step = releases.taken_back(release, "bob", "50%")
    assert (step.state, step.at_a_time) == (REVERTING, "50%")
    assert step.reason == "release 43 was rolled back by bob"
    assert [releases.can_go_back(each) for each in (release, step)] == [True, False]


def test_only_the_instances_that_the_release_moves_need_no_turn():
    def paced(**fields):
        return [name for name in ("w1", "w2") if releases.is_paced(deploy(**fields), name)]

    assert paced(state=FIRST, first="w2") == ["w2"]
    assert paced(state=REVERTING, reached="w1") == ["w2"]
    assert paced(state=CHECKING) == paced(state=DONE) == []


def test_an_instance_with_its_own_settings_restarts_only_for_new_code():
    assert releases.affects(deploy(), WorkerSpec(workdir="/own"))
    assert not releases.affects(deploy(), replace(OLD, workdir="/own"))
    assert releases.affects(deploy(OLD), replace(OLD, workdir="/own"))


def test_a_moved_link_keeps_waiting_workers_in_the_old_directory():
    release = deploy(OLD, MOVED)
    assert (release.before.links, release.after.links, release.after.code) == (MOVED.links, (), 43)
    assert releases.moved_links(release) == [("/srv/42", "/srv/43")]
    assert (
        releases.way_back(release)
        == "A rollback runs the code in /srv/42 again; keep that directory."
    )


def test_a_rejected_directory_is_avoided_until_the_next_deploy():
    rejected = deploy(OLD, MOVED, state=REVERTED)
    running = releases.current(APP, rejected)
    assert [side.links for side in releases.changed(running, replace(APP, spec=NEW))] == [
        MOVED.links
    ] * 2
    elsewhere = deploy(latest=rejected, number=44)
    assert (elsewhere.before.links, elsewhere.after.links) == (MOVED.links, ())
    assert (
        deploy(OLD, CodeLocations(has_unmoved=True), latest=rejected, number=44).before.links == ()
    )


def rollback(undone, latest, app=APP):
    revisions = releases.rolled_back(releases.current(app, latest), undone, latest.number + 1)
    return started(app, revisions, ReleaseKind.ROLLBACK, latest.number + 1, state=DONE)


def test_a_rollback_restores_settings_and_leaves_the_others():
    done, app = deploy(state=DONE), replace(APP, spec=replace(NEW, stop_timeout=9.0))
    assert rollback(done, done, app).after.spec == replace(OLD, stop_timeout=9.0)
    assert releases.way_back(done) == "A rollback restores env, workdir."


def test_a_rollback_undoes_a_moved_link_and_the_next_one_undoes_that():
    done = deploy(OLD, MOVED, state=DONE)
    back = rollback(done, done)
    assert (back.after.links, back.after.code) == (MOVED.links, 44)
    assert releases.moved_links(rollback(back, back)) == [("/srv/42", "/srv/43")]


def test_a_rollback_finds_the_old_directory_after_the_link_moved_to_rejected_code():
    done = deploy(OLD, MOVED, state=DONE)
    moved_on = CodeLocations(links=(("/srv/44", "/srv/43"),))
    rejected = deploy(OLD, moved_on, latest=done, number=44, state=REVERTED)
    assert dict(rollback(done, rejected).after.links)["/srv/44"] == "/srv/42"


def test_code_that_was_replaced_in_place_cannot_be_restored():
    done = deploy(OLD, state=DONE, is_in_place=True)
    assert "cannot restore" in releases.way_back(done)
    with pytest.raises(Conflict, match="no copy of the earlier code"):
        rollback(done, done)


@pytest.mark.parametrize(
    ("given", "size"), [(2, 2), ("3", 3), ("25%", 2), ("25 %", 2), ("1%", 1), ("ALL", 10)]
)
def test_a_part_is_a_number_or_a_share_of_the_instances(given, size):
    assert releases.part_size(deploy(at_a_time=releases.read_part(given)), 10) == size


@pytest.mark.parametrize("given", [0, -1, "0%", "101%", "2.5", "some", "", "1\n", "9" * 30])
def test_other_parts_are_refused(given):
    with pytest.raises(InvalidRequest, match="a percentage such as 25%"):
        releases.read_part(given)


def test_the_first_release_of_an_app_is_one_record():
    assert releases.starting(APP, None, deploy(), WRITER) == [deploy()]


def test_a_change_without_a_release_is_still_noticed_after_the_release_was_taken_back():
    app, release = change(state=FIRST)
    app = replace(app, spec=WorkerSpec(workdir="/srv/44"), stamp=Stamp(30, 0, "older"))
    [step] = releases.stepping(app, release, releases.taken_back(release, "bob", "1"), WRITER)
    assert releases.is_overtaken(app, step)


def test_a_step_outlasts_the_record_of_the_app_that_is_still_on_its_way():
    late, release = change()
    written, step = releases.stepping(APP, release, releases.going_back(release, "bad"), WRITER)
    assert (written.spec, step.app_stamp) == (OLD, written.stamp)
    assert written.stamp > late.stamp


def test_the_last_step_writes_the_settings_whose_record_is_missing():
    missing, release = change(state=RUNNING)
    written, _ = releases.stepping(APP, release, replace(release, state=DONE), WRITER)
    assert written.spec == NEW
    assert merged(APP, written) is written
    assert merged(written, missing) is missing


def test_the_last_step_leaves_a_later_change_of_the_app():
    app, release = change(state=RUNNING)
    later = replace(app, spec=OLD, stamp=Stamp(30, 0, "older"))
    [done] = releases.stepping(later, release, replace(release, state=DONE), WRITER)
    assert releases.is_overtaken(later, done)


def test_the_limits_of_another_pool_wait_for_its_release():
    app, done = change(replace(NEW, max_concurrency=4), state=ReleaseState.DONE)
    overtaken = replace(app, spec=replace(NEW, pool="gevent", max_concurrency=1000))
    assert releases.released(overtaken, done, "w1").spec == app.spec
    assert releases.current(overtaken, done).spec == app.spec


def test_a_release_has_gone_wrong_unless_a_caller_took_it_back_or_it_is_tried_again():
    assert releases.has_gone_wrong(releases.going_back(deploy(), "it crashes"))
    assert not releases.has_gone_wrong(releases.taken_back(deploy(), "ann", "1"))
    assert not releases.has_gone_wrong(change(state=ReleaseState.FAILED)[1])
    assert not releases.has_gone_wrong(deploy(state=ReleaseState.DONE))


def test_a_driver_is_needed_while_a_release_is_open_blocked_or_overtaken():
    app, done = change(state=ReleaseState.DONE)
    assert releases.needs_driver(APP, deploy())
    assert releases.needs_driver(*change(state=ReleaseState.FAILED))
    assert releases.needs_driver(replace(app, spec=OLD), done)
    assert not releases.needs_driver(app, done)


def test_a_rollback_undoes_the_open_release_or_else_the_last_one_that_is_done():
    done, reverted = deploy(state=ReleaseState.DONE), deploy(number=44, state=ReleaseState.REVERTED)
    assert releases.undoable([deploy(number=45), reverted, done]).number == 45
    assert releases.undoable([reverted, done]) is done
    assert releases.undoable([reverted]) is None


def test_a_release_of_a_later_version_declares_and_undoes_only_its_own_unknown_parameters():
    old = replace(OLD, unknown=((30, b"a"), (31, b"x")))
    new = replace(OLD, unknown=((30, b"b"), (31, b"x"), (32, b"n")))
    release = deploy(new, app=replace(APP, spec=old))
    changed_since = replace(APP, spec=replace(OLD, unknown=((30, b"a"), (31, b"y"))))
    step = replace(release, is_declared=True, state=ReleaseState.DONE)
    app, done = releases.stepping(changed_since, release, step, WRITER)
    assert app.spec.unknown == ((30, b"b"), (31, b"y"), (32, b"n"))
    _, back = releases.rolled_back(releases.current(app, done), done, 44)
    assert back.spec == changed_since.spec


def test_a_new_variable_of_an_app_affects_the_instances_that_get_it():
    release = deploy(replace(OLD, env=NEW.env))
    own = WorkerSpec(env=(("GPU", "1"),), unset_env=())
    assert releases.affects(release, own)
    assert not releases.affects(release, replace(own, unset_env=("MODE",)))
    assert not releases.affects(release, replace(own, unset_env=None))


def test_a_failed_release_needs_attention_for_a_while_or_until_its_workers_are_back():
    late = WRITER.now + releases.FAILURE_SHOWN_S
    assert releases.needs_attention(deploy(state=REVERTED), late - 1)
    assert not releases.needs_attention(deploy(state=REVERTED), late)
    assert releases.needs_attention(deploy(state=REVERTING), late)


@pytest.mark.parametrize(
    ("fields", "why"),
    [
        ({}, "release 43 is deployed"),
        ({"kind": ReleaseKind.CHANGE}, "its settings changed in release 43"),
        ({"kind": ReleaseKind.ROLLBACK, "undoes": 42}, "release 43 undoes release 42"),
        ({"state": REVERTING, "first": ""}, "release 43 is taken back"),
        ({"first": "w2"}, "its settings changed"),
        ({"state": DONE}, "its settings changed"),
    ],
)
def test_a_restart_names_the_release_that_causes_it(fields, why):
    release = replace(deploy(state=FIRST, first="w1"), **fields)
    assert releases.why_changed(release, "w1") == why
