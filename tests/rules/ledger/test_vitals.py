from cyme.models.figures.vitals import InstanceUsage, InstanceVitals, with_earlier_workers
from cyme.models.workers import EarlierWorker


def test_earlier_workers_count_towards_their_instance():
    instances = [
        InstanceVitals(name="w1", memory_bytes=10, proportional_bytes=4, processes=2),
        InstanceVitals(name="w2"),
    ]
    earlier = [
        EarlierWorker(
            instance=name, app="a", branch="b", pid=1, since=0, memory_bytes=5, processes=3
        )
        for name in ("w1", "w1", "w2", "deleted")
    ]
    assert with_earlier_workers(instances, earlier) == {
        "w1": InstanceUsage(
            name="w1",
            memory_bytes=20,
            processes=8,
            earlier_workers=2,
            proportional_bytes=4,
            used_bytes=14,
        ),
        "w2": InstanceUsage(
            name="w2", memory_bytes=5, processes=3, earlier_workers=1, used_bytes=5
        ),
    }
