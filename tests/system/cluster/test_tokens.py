"""The tokens of a cluster of real branches, and the recipe for single sign-on in real nginx."""

import json
import os
import re
import shutil
import ssl
import subprocess
import sys
import textwrap
from contextlib import closing
from http.client import HTTPSConnection
from pathlib import Path

import pytest

from cyme import Client
from cyme.cluster.protocol.fence import STALL_S
from tests import servers
from tests.api import echo
from tests.house.checkout import ROOT
from tests.system.branches import free_port
from tests.system.clusters import know_each_other, launch_all
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(240)]

WAIT_S = 30


def status(branch, token):
    return branch.ask("GET", "/", headers={"Authorization": f"Bearer {token}"}).status


def admin(branch):
    return Client(branch.url, token=branch.admin_token)


@pytest.mark.long
def test_no_branch_that_was_away_accepts_a_revoked_token(start_branch):
    first, second = start_branch(), start_branch(name="branch2")
    know_each_other([first, second])
    with admin(first) as client:
        ann, bob = (client.cluster_tokens.add(name, "admin").token for name in ("ann", "bob"))
        third = start_branch(name="branch3")
        know_each_other([first, second, third])
        eventually(lambda: status(third, ann) == 200, WAIT_S)
        second.kill()
        third.kill()
        assert client.cluster_tokens.delete("ann") == ["branch2", "branch3"]
        assert [each.name for each in client.cluster_tokens.all()] == ["bob"]
    assert (status(first, ann), status(first, bob)) == (401, 200)

    first.kill()
    launch_all([second, third])
    know_each_other([second, third])
    assert {status(it, token) for it in (second, third) for token in (ann, bob)} == {503}
    assert status(second, second.admin_token) == 200
    first.start()
    for branch in (first, second, third):
        eventually(lambda it=branch: (status(it, ann), status(it, bob)) == (401, 200), WAIT_S)
    assert not any(ann in each.log.read_text() for each in (first, second, third))


@pytest.mark.rare
def test_a_paused_branch_catches_up_first_and_the_dead_can_be_deleted(start_branch):
    first, second = start_branch(), start_branch(name="branch2")
    know_each_other([first, second])
    with admin(first) as client:
        ann, bob = (client.cluster_tokens.add(name, expires_s=600).token for name in ("ann", "bob"))
        second.pause()
        eventually(lambda: first.states()["branch2"] == "failed", WAIT_S + STALL_S)
        client.cluster_tokens.delete("ann")
    second.wake()
    assert status(second, ann) in {401, 503}
    eventually(lambda: status(first, bob) == status(second, bob) == 200, WAIT_S)

    first.kill()
    second.kill()
    second.start()
    assert status(second, bob) == 503
    eventually(lambda: second.ask("DELETE", "/branches/branch1/").status == 202, WAIT_S)
    assert (status(second, ann), status(second, bob)) == (401, 200)
    second.stop()
    second.start()
    assert status(second, bob) == 200


@pytest.mark.rare
def test_a_ci_ships_and_inspects_its_app_and_sees_no_other(start_branch, room):
    branch, project = start_branch("--require-token"), room / "project"
    project.mkdir()
    with admin(branch) as client:
        client.add("payroll").queues.add("payroll")
        token = client.cluster_tokens.add("ci", "admin", app="shop").token
    env = {**os.environ, "HOME": str(room), "CYME_URL": branch.url, "CYME_TOKEN": token}

    def cyme(line):
        command = [Path(sys.executable).with_name("cyme"), *line.split()]
        done = subprocess.run(
            command, cwd=project, env=env, capture_output=True, text=True, timeout=120, check=False
        )
        printed = done.stdout + done.stderr
        assert (done.returncode, "payroll" in printed) == (0, False), printed
        return done.stdout

    for version in (1, 2):
        (project / "shop.py").write_text(f"import celery\napp = celery.Celery()\nV = {version}\n")
        cyme(f"deploy shop --from . celery_app=shop python={sys.executable} --watch 1")
    cyme("rollback shop")
    assert "V = 1" in cyme("exec shop -- cat shop.py")
    for line in ("logs -a shop", "get apps", "get queues"):
        assert "shop" in cyme(line)
    assert "1 running" in cyme("status")


def sign_on(environ, start_response):
    """A sign-on service whose cookie is the list of the user's groups."""
    groups = environ.get("HTTP_COOKIE")
    if environ["PATH_INFO"] == "/oauth2/auth" and groups:
        start_response("202 Accepted", [("X-Auth-Request-Groups", groups), ("Content-Length", "0")])
    else:
        start_response("401 Unauthorized", [("Content-Length", "0")])
    return []


def recipe(**replacements):
    docs = (ROOT / "docs/howto/proxy.rst").read_text().partition("Add single sign-on")[2]
    text = textwrap.dedent(re.search(r"code-block:: nginx\n((?:\n|    .*\n)+)", docs)[1])
    for old, new in replacements.items():
        assert old in text
        text = text.replace(old, new)
    return text


@pytest.fixture
def start_nginx(room):
    program = shutil.which("nginx", path=f"{os.environ['PATH']}:/usr/sbin")
    if program is None:
        servers.unavailable("nginx", "nginx is not installed")
    started = []

    def start(http):
        kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
        paths = "".join(f"{each}_temp_path {room}/{each};" for each in kinds)
        (room / "nginx.conf").write_text(
            f"daemon off; master_process off; pid {room}/nginx.pid; events {{}}\n"
            f"http {{ access_log off; {paths}\n{http}}}"
        )
        started.append(subprocess.Popen([program, "-e", "stderr", "-c", room / "nginx.conf"]))
        eventually((room / "nginx.pid").exists)

    yield start
    for each in started:
        each.kill()
        each.wait(10)


@pytest.mark.long
def test_the_recipe_for_single_sign_on_gives_each_group_its_role(start_nginx, start_branch, room):
    branch, port = (
        start_branch("--require-token", "--allowed-host", "cyme.example.com"),
        free_port(),
    )
    with admin(branch) as client:
        tokens = {
            f"{role.upper()}_TOKEN": client.cluster_tokens.add(f"sso-{role}", role).token
            for role in ("viewer", "operator")
        }
    certify = "openssl req -x509 -nodes -newkey ed25519 -keyout cyme.key -out cyme.pem -subj /CN=a"
    subprocess.run(certify.split(), cwd=room, check=True, capture_output=True)
    tls = ssl.create_default_context(cafile=room / "cyme.pem")
    tls.check_hostname = False

    def ask(groups, method="GET", path="/admin/session/", **more):
        headers = {"Host": "cyme.example.com", **({"Cookie": groups} if groups else {}), **more}
        with closing(HTTPSConnection("127.0.0.1", port, timeout=10, context=tls)) as connection:
            connection.request(method, path, headers=headers)
            reply = connection.getresponse()
            body = reply.readline() if path == "/events/" else reply.read()
            return reply.status, body

    with echo.serving(sign_on) as service:
        places = {
            "listen 443": f"listen 127.0.0.1:{port}",
            ":4180": f":{service.address[1]}",
            ":8000": f":{branch.port}",
            "/etc/nginx": str(room),
        }
        start_nginx(recipe(**tokens, **places))
        assert json.loads(ask("staff,cyme-viewers")[1])["role"] == "viewer"
        assert json.loads(ask("cyme-viewers,cyme-operators")[1])["role"] == "operator"
        assert ask("")[0] == ask("", **{"X-Auth-Request-Groups": "cyme-operators"})[0] == 302
        assert ask("ex-cyme-operators")[0] == 401
        assert ask("cyme-viewers", "PUT", "/shop/")[0] == 403
        assert ask("cyme-operators", "PUT", "/shop/", Origin="https://other.example.com")[0] == 403
        assert ask("cyme-operators", "PUT", "/shop/", Origin="https://cyme.example.com")[0] == 201
        assert ask("cyme-viewers", path="/admin/")[0] == 200
        assert ask("cyme-viewers", path="/events/")[0] == 200, "the proxy does not hold it back"
