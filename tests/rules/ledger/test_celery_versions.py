"""The warning about a Celery that is newer than any that Cyme was tested with."""

import pytest

from cyme.models.celery_versions import NEWEST_TESTED, untested

MAJOR, MINOR = NEWEST_TESTED


@pytest.mark.parametrize(
    ("version", "is_newer"),
    [
        (f"{MAJOR}.{MINOR}.99", False),
        (f"{MAJOR - 1}.99.0", False),
        (f"{MAJOR}.{MINOR + 1}.0rc1", True),
        (f"{MAJOR}.{MINOR + 10}.0", True),
        (f"{MAJOR + 1}.0.0", True),
        ("", False),
        ("99.0 \x1b[2J", False),
    ],
)
def test_only_a_later_minor_version_is_untested(version, is_newer):
    assert len(untested([("w1", version)])) == is_newer


def test_each_version_has_one_warning_that_names_its_workers():
    eight, nine = untested([("", "9.0.0"), ("w2", "8.0.0"), ("", "8.0.0"), ("w1", "8.0.0")])
    assert eight.startswith("w1 and w2 run with Celery 8.0.0, and Cyme was tested only up to")
    assert nine.startswith("The application runs with Celery 9.0.0")
