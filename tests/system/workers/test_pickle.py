"""Only an administrator names the broker of an application that accepts pickle."""

import json

import pytest

from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.redis, pytest.mark.timeout(300)]

WAIT_S = 60
APPLICATION = "from celery import Celery\napp = Celery()\napp.conf.update({settings!r})\n"
SETTINGS = {
    "plain": {},
    "tasks": {"accept_content": ["json", "application/x-python-serialize"]},
    "results": {"result_accept_content": ["pickle"]},
}
BY_SETTING = """accept_content='["json", "pickle"]'"""


@pytest.fixture
def branch(start_branch, redis_url, tmp_path):
    for name, settings in SETTINGS.items():
        (tmp_path / f"{name}.py").write_text(APPLICATION.format(settings=settings))
    return start_branch("--broker", redis_url)


@pytest.fixture
def other_url(redis_url):
    """Return another URL, which leads to the same server of the test."""
    return f"{redis_url}?heartbeat=9"


def as_operator(branch, method, path, **parameters):
    body, headers = json.dumps(parameters).encode(), {"Content-Type": "application/json"}
    return branch.ask(method, path, body=body, headers=headers)


@pytest.mark.soak
def test_an_operator_changes_no_url_of_such_an_application(branch, other_url, tmp_path):
    code = {"workdir": str(tmp_path), "is_enabled": False}
    for name in (*SETTINGS, "broken"):
        branch.put(f"/{name}/", celery_app=name, **code)
    branch.put("/setting/", extra_config=BY_SETTING, is_enabled=False)
    branch.put("/instance/instances/own/", celery_app="tasks", **code)

    for app in ("tasks", "results", "broken", "setting", "instance"):
        instance = "own" if app == "instance" else "new"
        for name in ("broker", "result_backend"):
            given = {name: other_url}
            tried = [{"kind": "app", "app": app, "name": app, "parameters": given}]
            (refused,) = as_operator(branch, "POST", "/cluster/trial/", changes=tried).json
            assert refused["forbidden"], refused
            for method, path in (
                ("PUT", ""),
                ("PUT", f"instances/{instance}/"),
                ("POST", "releases/"),
            ):
                reply = as_operator(branch, method, f"/{app}/{path}", **given)
                assert reply.status == 403, (app, path, reply.body)
                assert "pickle" in reply.member("detail")
    assert as_operator(branch, "PUT", "/plain/", broker=other_url).status == 200
    assert as_operator(branch, "PUT", "/tasks/", pool="solo").status == 200

    branch.put("/setting/", broker=other_url)
    assert as_operator(branch, "POST", "/setting/rollback/").status == 403


@pytest.mark.soak
def test_an_earlier_url_of_an_operator_needs_an_administrator(branch, other_url, tmp_path):
    assert as_operator(branch, "PUT", "/shop/", broker=other_url).status == 201
    with pytest.raises(AssertionError, match="must set broker again"):
        branch.put("/shop/", extra_config=BY_SETTING)

    branch.put("/shop/", celery_app="results", workdir=str(tmp_path))
    branch.put("/shop/instances/w1/")
    eventually(lambda: "must set broker again" in branch.instance("shop", "w1")["reason"], WAIT_S)
    assert as_operator(branch, "PUT", "/shop/", broker=other_url).status == 200
    assert "must set broker again" in branch.member("/shop/application/", "error")
    assert not branch.worker_processes("w1")

    branch.put("/shop/", broker=other_url)
    branch.running("shop", "w1")
