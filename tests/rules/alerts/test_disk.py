"""Whether a disk is nearly full."""

import pytest

from cyme.watching.alerts.rules.disk import shortage

GB = 1024**3
ROOMY = {"free_bytes": 5 * GB, "all_bytes": 10 * GB, "free_files": 50_000, "all_files": 100_000}


@pytest.mark.parametrize(
    ("changes", "short"),
    [
        ({"free_bytes": GB // 4}, "has 256 MB of 10240 MB left"),
        ({"free_files": 7}, "has 7 of 100000 inodes left"),
        ({"all_bytes": 1000 * GB}, ""),
        ({"free_bytes": GB // 4, "all_bytes": GB // 2}, ""),
        ({"free_files": 0, "all_files": 0}, ""),
    ],
)
def test_a_disk_is_short_if_a_small_part_and_a_small_amount_are_left(changes, short):
    assert shortage(**ROOMY | changes) == short
