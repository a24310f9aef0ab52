"""Tasks are found by their arguments, and a retry or a cancel takes exactly those."""

import json

import pytest

from tests.system.marks import BROKERS, REDIS, only_on
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(240)]


@pytest.fixture(params=BROKERS)
def post(request, open_post):
    return open_post(request.param, show_arguments=True, masked_keys="iban")


def test_the_tasks_of_one_customer_are_read_retried_and_cancelled(post):
    def failed():
        return len(post.tasks("state=FAILURE"))

    label = {"customer": 42, "iban": "hush", "token": "hush", "text": "word " * 300 + "the end"}
    own = post.send("weigh", 42)
    other = post.send("weigh", 1042)
    long = post.send("mail", label, "surplus")
    hidden = post.send("mail", "hush", "surplus", argsrepr="(<card>,)")
    eventually(lambda: failed() == 4, 30)
    # A list finds any part of an exception, so also "fail on 1042". The retry below does not.
    assert {each["uuid"] for each in post.tasks("q=42")} == {own, long, other}
    assert "(1042,)" in post.cyme("get tasks -q 1042")

    path = f"/cluster/tasks/{hidden}/arguments/"
    eventually(lambda: post.branch.ask("GET", path).status == 200, 30)
    described = post.cyme(f"describe task {long}") + json.dumps(post.branch.get(path))
    assert "word the end" in described
    assert "(<card>,)" in described
    assert "hush" not in described
    assert post.branch.get("/cluster/tasks/retry/") == []

    post.branch.stop()  # only its kept message shows whose task this is
    files = b"".join(each.read_bytes() for each in post.branch.directory.glob("tasks.sqlite*"))
    assert (b"customer" in files, b"hush" in files) == (True, False)
    post.send("weigh", "for 42")
    post.send("stamp", "after")
    eventually(lambda: post.runs("stamp") == ["after"], 30)
    post.branch.start()
    (post.place / "mended").touch()
    assert "2 were sent again" in post.cyme("retry -q 42 --arguments --name post.weigh --yes")
    eventually(lambda: sorted(post.runs("weigh")) == ["42", "for 42"], 30)
    assert post.branch.member(f"/cluster/tasks/{other}/", "state") == "FAILURE"

    with post.stopped():
        for order in (4711, 47110, "A-4711"):
            post.send("mail", order)
        assert "0 tasks" in post.cyme("cancel -q 4711 --name post.mail --yes")
        assert "2 tasks are cancelled" in post.cyme("cancel -q 4711 --arguments --yes")
        post.send("mail", "last")
    eventually(lambda: post.runs("mail") == ["47110", "last"], 30)


@pytest.mark.soak
@pytest.mark.timeout(1800)
@only_on(REDIS, "post")
def test_a_retry_of_ten_thousand_matches_misses_none(post):
    for number in range(11_000):
        post.send("weigh", f"{'other' if number % 11 == 0 else 'acme'}-{number}")
    path = "/cluster/tasks/count/?state=FAILURE"
    eventually(lambda: post.branch.member(path, "count") == 11_000, 900)
    eventually(lambda: "11000 would be sent" in post.cyme("retry -a post --dry-run"), 120)
    (post.place / "mended").touch()
    assert "10000 were sent again" in post.cyme("retry -q acme --arguments --rate 5000 --yes")
    expected = sorted(f"acme-{number}" for number in range(11_000) if number % 11)
    eventually(lambda: len(post.runs("weigh")) >= len(expected), 600)
    assert sorted(post.runs("weigh")) == expected
