"""The command that a finding advises ends that finding."""

import pytest

from tests.system.incidents import INCIDENTS, incident_of

pytestmark = [pytest.mark.soak, pytest.mark.slow, pytest.mark.timeout(500)]

#: ``tests/browser/test_remedies.py`` ends these findings, with their buttons.
ON_THE_PAGE = {"add-consumer", "continue", "retry", "rollback", "scale-max", "take-over"}


@pytest.mark.parametrize("action", [each for each in INCIDENTS if each not in ON_THE_PAGE])
def test_the_advised_command_ends_the_finding(action, start_branch, redis_url, room):
    with incident_of(action, start_branch, redis_url, room) as shop:
        shop.run(shop.first_finding(action)["command"])
        shop.wait_until_well()
