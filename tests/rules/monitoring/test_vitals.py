from cyme.models.workers import EarlierWorker
from cyme.monitoring.vitals import InstanceVitals, with_earlier_workers


def test_earlier_workers_count_towards_their_instance():
    instances = [InstanceVitals(name="w1", memory_bytes=10, processes=2), InstanceVitals(name="w2")]
    earlier = [
        EarlierWorker(
            instance=name, app="a", branch="b", pid=1, since=0, memory_bytes=5, processes=3
        )
        for name in ("w1", "w1", "w2", "deleted")
    ]
    assert with_earlier_workers(instances, earlier) == {
        "w1": InstanceVitals(
            name="w1", memory_bytes=20, processes=8, earlier_workers=2, earlier_bytes=10
        ),
        "w2": InstanceVitals(
            name="w2", memory_bytes=5, processes=3, earlier_workers=1, earlier_bytes=5
        ),
    }


def test_used_memory_counts_shared_pages_once_and_is_unknown_until_measured():
    assert InstanceVitals(name="w1", memory_bytes=90).used_bytes is None
    assert (
        InstanceVitals(
            name="w1", memory_bytes=90, proportional_bytes=40, earlier_bytes=5
        ).used_bytes
        == 45
    )
