"""A read returns what belongs to the present app, and skips content that it cannot understand."""

import pytest

from cyme.models.groups import GROUP
from cyme.models.policies import content_of
from cyme.models.records import ReleaseState
from cyme.models.releases import Verdict
from cyme.models.releases.groups import GroupRelease
from cyme.models.scaling import GROUP_SCALING
from cyme.store.group_releases import foremost_release, foremost_releases, group_release_name
from cyme.store.groups import stored_groups
from cyme.store.pauses import QUEUE_PAUSE, stored_pauses
from cyme.store.scaling import group_scalings_of
from cyme.values import replace
from tests.rules import records
from tests.rules.cluster import known
from tests.store.records.known import APP


def test_the_deleted_instances_of_an_app_are_its_own_since_its_creation(record_store):
    own, foreign, earlier = (
        replace(records.instance(name, app), deleted=True, created_at=created_at)
        for name, app, created_at in (("a", "shop", 50.0), ("b", "blog", 50.0), ("c", "shop", 9.0))
    )
    record_store.apply([own, foreign, earlier])
    assert record_store.deleted_instances_of(replace(APP, created_at=50.0)) == [own]


def test_an_app_has_no_release_of_a_deleted_app_of_its_name(record_store):
    record_store.apply([replace(known.release(), app_created_at=APP.created_at - 60)])
    assert (record_store.release("shop"), record_store.latest_releases()) == (None, [])


def test_the_policies_of_one_kind_can_be_listed(record_store):
    record_store.apply([known.policy("scaling"), known.policy("limit.1")])
    assert record_store.policies_of("shop", "limit") == [known.policy("limit.1")]


@pytest.mark.parametrize(
    ("kind", "read"),
    [(GROUP, stored_groups), (QUEUE_PAUSE, stored_pauses), (GROUP_SCALING, group_scalings_of)],
)
def test_a_policy_whose_content_does_not_fit_is_skipped(record_store, kind, read):
    record_store.apply([known.policy(f"{kind}.1", content='{"later": 1}')])
    assert len(read(record_store, "shop")) == 0


def test_without_labels_the_latest_release_is_the_foremost(record_store):
    assert foremost_release(record_store, "shop") is None
    record_store.apply([known.release()])
    assert foremost_release(record_store, "shop") == known.release()


@pytest.mark.parametrize(
    ("latest_first", "labels"),
    [
        ([{"label": "v1", "verdict": Verdict.FAILED}], ["v1"]),
        ([{"label": "v1"}], ["v2"]),
        ([{"label": "v1"}, {"label": "v2", "verdict": Verdict.FAILED}], []),
        ([{"label": "v2", "verdict": Verdict.FAILED, "is_taken_back": True}], []),
    ],
)
def test_a_failed_release_is_foremost_only_while_a_group_runs_it_and_failed_with_it(
    record_store, latest_first, labels
):
    for number in (1, 2):
        failed = known.release(number, state=ReleaseState.FAILED)
        record_store.apply([replace(failed, label=f"v{number}")])
    for age, fields in enumerate(latest_first):
        release = GroupRelease(group="mail", reached_at=100.0 - age, **fields)
        record_store.apply([known.policy(group_release_name(release), content=content_of(release))])
    assert [each.label for each in foremost_releases(record_store)] == labels


def test_a_later_release_without_a_label_comes_before_the_failure_of_a_group(record_store):
    failed = GroupRelease(group="mail", label="v1", verdict=Verdict.FAILED)
    record_store.apply(
        [
            known.policy(group_release_name(failed), content=content_of(failed)),
            replace(known.release(1, state=ReleaseState.FAILED), label="v1"),
            known.release(2),
        ]
    )
    assert foremost_release(record_store, "shop") == known.release(2)
