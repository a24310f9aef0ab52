import pytest

from cyme.client import (
    BadReply,
    Client,
    ClientError,
    Conflict,
    ConnectionFailed,
    Forbidden,
    InvalidRequest,
    NotFound,
    NotSupported,
    PreconditionFailed,
    ServerFailed,
    TaskPending,
    Timeout,
    TooLarge,
    Unavailable,
)
from tests.client.server import closes, problem, responds, sends, serving

BUSY = problem(503, Retry_After="0")


@pytest.mark.parametrize(
    ("answers", "do", "attempts"),
    [
        ([BUSY], Client.all, 3),
        ([problem(503, Retry_After="60")], Client.all, 1),  # which is beyond the deadline
        ([problem(503)], Client.all, 1),
        *(
            ([first, responds({})], lambda client: client.retry("u1"), 1)
            for first in (closes, BUSY)
        ),
        # It may have been done, and the second attempt would be told that there is one already.
        (
            [closes, responds({"name": "foo"})],
            lambda client: client.add("foo", must_be_new=True),
            1,
        ),
    ],
)
def test_tries_again_as_it_is_asked_to_and_never_what_has_an_effect_each_time(
    answers, do, attempts
):
    with serving(*answers) as server:
        with pytest.raises((ConnectionFailed, Unavailable)):
            do(Client(server.url, retries=2, timeout_s=5))
        assert len(server.asked) == attempts


def test_a_request_that_did_nothing_is_sent_again_whatever_it_is():
    remedy = {"action": "repeat", "text": "in any words"}
    loading = responds({"detail": "It loads.", "remedies": [remedy]}, 503, Retry_After="0")
    with serving(loading, responds({})) as server:
        Client(server.url, retries=2, timeout_s=5).retry("u1")
        assert len(server.asked) == 2


@pytest.mark.parametrize("status", [503, 504])
def test_a_call_outlasts_its_timeout_and_its_retries_while_the_application_loads(status):
    loading = responds({"detail": "It loads.", "remedies": [{"action": "await-load"}]}, status)
    with serving(*[loading] * 12, responds({})) as server:
        Client(server.url, retries=0, timeout_s=1).retry("u1")
        assert len(server.asked) == 13
    with serving(loading) as server, pytest.raises(ClientError, match="It loads"):
        Client(server.url, load_timeout_s=0.2).retry("u1")


def test_an_unnamed_instance_is_created_once_however_often_it_is_tried():
    made = responds({"name": "x", "app": "foo"}, 201)
    with serving(closes, made) as server:
        instances = Client(server.url).apps.of("foo").instances
        assert instances.add().name == "x"
        first, second = (each.headers["idempotency-key"] for each in server.asked)
        assert first == second
        instances.add()
        assert server.asked[2].headers["idempotency-key"] != first
        instances.add("named")
        assert "idempotency-key" not in server.asked[3].headers


def test_a_deletion_whose_answer_was_lost_has_succeeded():
    with serving(closes, problem(404)) as server:
        Client(server.url).delete("foo")
        assert server.targets() == ["DELETE /foo/"] * 2
    with serving(problem(404)) as server, pytest.raises(NotFound):
        Client(server.url).delete("foo")


@pytest.mark.parametrize(
    ("status", "kind"),
    [
        (400, InvalidRequest), (403, Forbidden), (404, NotFound), (405, NotSupported),
        (409, Conflict), (412, PreconditionFailed), (413, TooLarge), (418, ClientError),
        (431, TooLarge), (500, ServerFailed), (501, NotSupported), (504, Timeout),
        (507, Unavailable), (599, ServerFailed),
    ],
)  # fmt: skip
def test_a_refusal_is_an_error_of_its_own_kind(status, kind):
    with serving(problem(status, "Do this.")) as server:
        with pytest.raises(kind, match="Do this") as caught:
            Client(server.url, retries=0).get("foo")
        error = caught.value
        assert type(error) is kind
        assert (error.status, error.title, error.detail) == (status, "Problem", "Do this.")
        assert (error.request, error.url) == ("GET /foo/", server.url)


def test_what_is_not_there_is_a_key_error_with_words():
    with serving(problem(404, "There is no app named 'foo'.")) as server:
        client = Client(server.url)
        with pytest.raises(KeyError) as caught:
            client["b ?é"]
        assert str(caught.value) == "There is no app named 'foo'."
        assert server.targets() == ["GET /b%20%3F%C3%A9/"]


def test_a_path_that_the_branch_lacks_points_to_its_version():
    answer = problem(404, "There is nothing at '/cluster/performance/'.")
    with serving(answer) as server, pytest.raises(NotFound, match="an earlier version of Cyme"):
        Client(server.url).performance.regressions()


def test_an_error_without_a_problem_document_reports_what_is_known():
    page = b"HTTP/1.1 502 Bad\r\nContent-Type: text/html\r\nContent-Length: 6\r\n\r\n<html>"
    with serving(sends(page)) as server, pytest.raises(ClientError, match="GET / with 502"):
        Client(server.url).all()


@pytest.mark.parametrize("body", [b"<html>", b"", b'{"a"', b'{"a": 1}', b'"text"', b"[" * 100_000])
def test_an_answer_that_is_none_is_reported_as_that(body):
    sent = f"HTTP/1.1 200 OK\r\nContent-Length: {len(body)}\r\n\r\n".encode() + body
    with serving(sends(sent)) as server, pytest.raises(BadReply, match="Is it the URL of Cyme"):
        Client(server.url).all()


def test_waits_for_a_task_in_several_requests():
    pending = responds({"detail": "x", "uuid": "u1", "state": "STARTED"}, 504)
    done = responds({"uuid": "u1", "state": "SUCCESS", "result": {"content": "hi"}})
    with serving(pending, done) as server:
        result = Client(server.url).apps.of("foo").task("u1").wait(None)
        assert (result.state, result.content) == ("SUCCESS", b"hi")
        assert server.targets() == ["GET /foo/query/u1/wait/?timeout=60"] * 2
    with serving(pending) as server:
        with pytest.raises(TaskPending) as caught:
            Client(server.url).apps.of("foo").task("u1").wait(0.25)
        assert (caught.value.state, len(server.asked)) == ("STARTED", 1)
        assert server.targets() == ["GET /foo/query/u1/wait/?timeout=0.25"]


def test_a_wait_that_ends_names_its_whole_time_and_its_own_argument():
    detail = "The task is STARTED after 0.1 s. Repeat the request, or add ?timeout= to wait longer."
    pending = responds({"detail": detail, "uuid": "u1", "state": "STARTED"}, 504)
    with serving(pending) as server, pytest.raises(TaskPending) as caught:
        Client(server.url).apps.of("foo").task("u1").wait(0.25)
    assert str(caught.value) == (
        "The task is STARTED after 0.25 s. Call wait() again, or give it a longer timeout_s."
    )
    assert (caught.value.uuid, caught.value.status) == ("u1", 504)


def test_queues_a_url_byte_for_byte_with_options_in_headers():
    queued = responds(
        {"uuid": "u1", "url": "x", "queue": "q", "method": "POST"}, 202, X_Cyme_Task="u1"
    )
    with serving(queued) as server:
        app = Client(server.url).apps.of("foo")
        url = "http://host/a%2Fb?c=d&e=%20f;g#fragment"
        task = app.queue_url("q", url, method="POST", body="x", priority=3, countdown_s=1.5)
        assert task.uuid == "u1"
        asked = server.asked[0]
        assert asked.target == "/foo/queue/q/http://host/a%2Fb?c=d&e=%20f;g"
        assert (asked.method, asked.body) == ("POST", b"x")
        assert asked.headers["x-cyme-priority"] == "3"
        assert asked.headers["x-cyme-countdown"] == "1.5"
        assert "x-cyme-eta" not in asked.headers
        head = app.queue_url("q", "http://host/é", method="HEAD")
        assert (head.uuid, server.asked[1].target) == ("u1", "/foo/queue/q/http://host/%C3%A9")
