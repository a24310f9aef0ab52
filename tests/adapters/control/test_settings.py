"""What the review reads from a worker's replies, and from its control group."""

from cyme.brokers.control.settings import settings_of
from cyme.models.inspection import Container, TaskOptions, WorkerSettings
from cyme.worker_protocol.containers import limits_in


def test_the_options_of_tasks_and_of_the_pool():
    registered = [
        "shop.mail [acks_late=False retry_backoff=0]",
        "shop.export [acks_late=True soft_time_limit=60 retry_backoff=True]",
        "shop.pay [max_retries=0 autoretry_for=[<class 'OSError'>, <class 'a.B'>]]",
        "shop.poll [autoretry_for=()]",
        "odd [name]",
    ]
    stats = {
        "pool": {"timeouts": [0, 90]},
        "total": {"shop.mail": 3},
        "rusage": {"maxrss": 2},
        "cyme_container": {"processors": 2, "of_a_later_release": 1},
    }
    settings = settings_of({"registered": registered, "stats": stats})
    assert settings.tasks == {
        "shop.mail": TaskOptions(),
        "shop.export": TaskOptions(acks_late=True, has_time_limit=True, has_backoff=True),
        "shop.pay": TaskOptions(has_autoretry=True, max_retries=0),
        "shop.poll": TaskOptions(),
        "odd [name]": TaskOptions(),
    }
    assert (settings.has_time_limit, settings.main_bytes) == (True, 2048)
    assert (settings.begun, settings.container) == ({"shop.mail"}, Container(processors=2))


def test_errors_in_place_of_replies_report_nothing():
    refusal = {"error": "no"}
    assert settings_of({"registered": refusal, "stats": refusal}) == WorkerSettings()


def group(folder, **files):
    for name, text in files.items():
        (folder / name.replace("_", ".", 1)).write_text(f"{text}\n")
    return limits_in(folder, folder)


def test_both_versions_of_control_groups(tmp_path_factory):
    counts = "nr_periods 9\nnr_throttled 4"
    expected = {"memory_bytes": 512, "processors": 1.5, "periods": 9, "throttled": 4}
    second = {"memory_max": 512, "cpu_max": "150000 100000"}
    first = {"memory_limit_in_bytes": 512, "cpu_cfs_quota_us": 150000, "cpu_cfs_period_us": 100000}
    for files in (first, second):
        assert group(tmp_path_factory.mktemp("group"), cpu_stat=counts, **files) == expected


def test_a_group_without_limits(tmp_path_factory):
    second = {"memory_max": "max", "cpu_max": "max 100000"}
    first = {"memory_limit_in_bytes": 2**63 - 4096, "cpu_cfs_quota_us": -1, "cpu_cfs_period_us": 9}
    for files in (first, second, {}):
        assert group(tmp_path_factory.mktemp("group"), **files) == {}
