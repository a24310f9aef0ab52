"""The commands that a watched worker may get."""

import pytest

from cyme.base.text.masking import masked_settings
from cyme.base.text.urls import MASK
from cyme.errors import InvalidRequest
from cyme.watching.watch.rules import arguments_of


def test_parameters_get_celerys_names_and_nulls_are_left_out():
    given = {"task": "pay", "hard": 9.0, "soft": None, "queue": None}
    assert arguments_of("time_limit", given) == {"task_name": "pay", "hard": 9.0}


@pytest.mark.parametrize(
    ("command", "given", "fault"),
    [
        ("objgraph", {}, "command"),
        ("pool_restart", {"modules": ["os"]}, "modules"),
        ("add_consumer", {}, "queue"),
        ("autoscale", {"min": 3, "max": 2}, "min"),
    ],
)
def test_other_commands_and_arguments_are_refused(command, given, fault):
    with pytest.raises(InvalidRequest) as refusal:
        arguments_of(command, given)
    assert [each.parameter for each in refusal.value.faults] == [fault]


def test_settings_lose_the_secrets_that_names_and_urls_reveal():
    conf = {"banks": [{"host": "bank", "pwd": ["x"], "key_bits": 8}], "hook": "https://a:b@c/"}
    shown = {"host": "bank", "pwd": MASK, "key_bits": 8}
    assert masked_settings(conf) == {"banks": [shown], "hook": f"https://a:{MASK}@c/"}
