import pytest

from cyme.errors import Unavailable
from cyme.monitoring.unwatched import UNWATCHED
from tests.controller.house import BROKER


def test_nobody_watches_the_queues_of_a_branch_that_is_not_in_service():
    assert UNWATCHED.rows() == UNWATCHED.known() == ()
    with pytest.raises(Unavailable, match="Start the branch"):
        UNWATCHED.ask(BROKER, "shop", "mails", timeout_s=1.0)
    with pytest.raises(Unavailable, match="Start the branch"):
        UNWATCHED.purge(BROKER, "mails", count_max=1, timeout_s=1.0)
