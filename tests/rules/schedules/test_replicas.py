"""The checkpoints by which unrelated clusters send an equal schedule as one."""

import pytest

from cyme.models.moments import CHECKPOINTS_MAX, Checkpoint, Moments, moments_of
from cyme.models.records import Schedule, Stamp
from cyme.values import replace
from cyme.watching.schedules.rules.replicas import continued, fingerprint

OURS = Schedule(app="shop", name="s", task="t", every_s=5.0, since=90.0, stamp=Stamp(1, 0, "b"))
THEIRS = Checkpoint(until=70.0, sender="shop@1", created_at=1.0, since=2.0)


def test_only_the_checkpoint_of_another_cluster_sets_the_rhythm():
    aligned, until = continued(OURS, "shop@90", 90.0, THEIRS)
    assert (aligned.created_at, aligned.since, until) == (1.0, 2.0, 70.0)
    assert fingerprint(aligned) == fingerprint(OURS) != fingerprint(replace(OURS, every_s=6.0))
    assert continued(OURS, "shop@1", 90.0, THEIRS) == (OURS, 90.0)


def test_a_resumed_schedule_skips_the_runs_since_another_clusters_checkpoint():
    resumed = replace(OURS, version=3)
    assert continued(resumed, "shop@90", 80.0, THEIRS) == (resumed, 80.0)
    assert continued(resumed, "shop@90", 80.0, THEIRS._replace(until=95.0))[1] == 95.0


def test_a_checkpoint_never_moves_back_and_expires():
    moments = Moments(checkpoints={"s": THEIRS}).with_checkpoints({"s": THEIRS._replace(until=9)})
    read = Moments().merged(moments_of(moments.as_text()))
    assert [read.checkpoint("s", now) for now in (80.0, 4000.0)] == [THEIRS, None]
    assert [*read.with_checkpoints({"t": THEIRS._replace(until=4000.0)}).checkpoints] == ["t"]
    many = dict.fromkeys(map(str, range(CHECKPOINTS_MAX)), THEIRS)
    assert len(read.with_checkpoints(many).checkpoints) == CHECKPOINTS_MAX


@pytest.mark.parametrize("since", [float("nan"), 1e300, -1.0, "soon"])
def test_a_checkpoint_without_a_date_is_ignored(since):
    text = Moments(checkpoints={"s": THEIRS._replace(since=since)}).as_text()
    assert moments_of(text).checkpoints == {}
