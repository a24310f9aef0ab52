"""The printed line runs the failed tasks again: those of its incident, and each of them once."""

import re

import pytest

from tests.system.command import Cyme
from tests.system.incidents import incident_of
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]


def retry_line_in(text):
    return re.search(r"'(cyme retry [^']*)'", text)[1]


def failed(branch):
    return branch.get("/cluster/tasks/?state=FAILURE&limit=500")


@pytest.mark.parametrize(
    "printed_by",
    [
        pytest.param("note", marks=pytest.mark.long),
        pytest.param("finding", marks=pytest.mark.soak),
        pytest.param("rollback", marks=pytest.mark.soak),
    ],
)
def test_after_a_rollback(printed_by, start_branch, redis_url, room):
    with incident_of("rollback", start_branch, redis_url, room) as shop:
        finding = shop.first_finding("rollback")
        shop.traffic = lambda: None
        printed = {"finding": finding["advice"]}
        printed["rollback"] = Cyme()(*finding["command"].split()[1:]).err
        printed["note"] = shop.diagnosis_with(lambda it: "rollback" in it["verdict"])["verdict"]
        assert failed(shop.branch)
        shop.run(retry_line_in(printed[printed_by]))
        eventually(lambda: not failed(shop.branch))
        shop.diagnosis_with(lambda it: it["verdict"].startswith("All is well"))
