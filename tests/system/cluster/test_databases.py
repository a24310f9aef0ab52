"""A branch that keeps its records on a database server."""

import sys

import pytest

pytestmark = [pytest.mark.soak, pytest.mark.slow, pytest.mark.timeout(240)]


@pytest.fixture(params=["postgres", "mysql"])
def database_url(request):
    return str(request.getfixturevalue(f"{request.param}_url"))


def test_records_on_a_server_survive_the_death_of_the_branch(start_branch, database_url):
    branch = start_branch("--db", database_url, python=sys.executable)
    branch.put("/foo/")
    branch.put("/foo/queues/tasks/", routing_key="t")
    branch.put("/foo/instances/w1/", queues=["tasks"], max_concurrency=3, is_enabled=False)
    branch.kill()
    branch.start()
    after = branch.instance("foo", "w1")
    assert after["max_concurrency"] == 3
    assert after["queues"] == ["tasks"]
    assert branch.member("/foo/queues/tasks/", "routing_key") == "t"
    assert not (branch.directory / "cyme.sqlite").exists()
