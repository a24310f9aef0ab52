"""The replies about tasks follow from the declarations of their fields."""

from datetime import datetime

from cyme.api.history.task_fields import Shown, with_fields


def test_a_reply_has_only_the_fields_of_its_place():
    assert "uuid" in with_fields(Shown.IN_LISTS).__struct_fields__
    assert "traceback" not in with_fields(Shown.IN_LISTS).__struct_fields__
    assert "traceback" in with_fields(Shown.ALONE).__struct_fields__


def test_only_moments_are_shown_as_times():
    types = with_fields(Shown.IN_LISTS).__annotations__
    assert (types["uuid"], types["at"], types["sent_at"]) == (str, datetime, datetime | None)
