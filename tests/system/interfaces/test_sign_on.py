"""The recipe for single sign-on, with the real oauth2-proxy before a real branch."""

import base64
import json
import os
import re
import shutil
import subprocess
import textwrap
import time
from contextlib import closing
from http.client import HTTPConnection
from urllib.parse import parse_qsl, urlencode, urlsplit

import pytest
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import padding, rsa

from tests import servers
from tests.api import echo
from tests.house.checkout import ROOT
from tests.system.branches import Reply, free_port
from tests.waiting import eventually

pytestmark = [pytest.mark.long, pytest.mark.slow]

GUIDE = (ROOT / "docs/howto/proxy.rst").read_text()
HOST = "ops.example.com"
GROUPS = {"ann": ["staff", "ops"], "bob": ["staff"], "eve": ["ex-ops"]}


def encoded(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


class Provider:
    """An identity provider for which the code of a login is the person's name."""

    def __init__(self):
        self._key = rsa.generate_private_key(65537, 2048)

    def __call__(self, environ, start_response):
        issuer = f"http://{environ['HTTP_HOST']}"
        if environ["PATH_INFO"] == "/keys":
            modulus = self._key.public_key().public_numbers().n.to_bytes(256)
            answer = {"keys": [{"kty": "RSA", "alg": "RS256", "e": "AQAB", "n": encoded(modulus)}]}
        elif environ["PATH_INFO"] == "/token":
            form = environ["wsgi.input"].read(int(environ["CONTENT_LENGTH"]))
            token = self._id_token(issuer, dict(parse_qsl(form.decode()))["code"])
            answer = {"access_token": "unused", "token_type": "Bearer", "id_token": token}
        else:
            answer = {
                "issuer": issuer,
                "authorization_endpoint": f"{issuer}/authorize",
                "token_endpoint": f"{issuer}/token",
                "jwks_uri": f"{issuer}/keys",
            }
        start_response("200 OK", [("Content-Type", "application/json")])
        return [json.dumps(answer).encode()]

    def _id_token(self, issuer, name):
        claims = {"iss": issuer, "aud": "cyme", "exp": int(time.time()) + 600, "sub": "4711"}
        claims |= {"email": f"{name}@example.com", "groups": GROUPS[name]}
        signed = ".".join(encoded(json.dumps(each).encode()) for each in ({"alg": "RS256"}, claims))
        signature = self._key.sign(signed.encode(), padding.PKCS1v15(), hashes.SHA256())
        return f"{signed}.{encoded(signature)}"


def block(language):
    return textwrap.dedent(re.search(rf"code-block:: {language}\n((?:\n| {{7}}.*\n)+)", GUIDE)[1])


def ask(port, method, path, headers, source="127.0.0.1"):
    with closing(HTTPConnection("127.0.0.1", port, 10, (source, 0))) as connection:
        connection.request(method, path, headers={"Host": HOST, **headers})
        reply = connection.getresponse()
        body = reply.readline() if path.endswith("/events/") else reply.read()
        return Reply(reply.status, {name.lower(): it for name, it in reply.getheaders()}, body)


def log_in(port, name):
    """Take a browser's way to the provider and back; return the cookie of the proxy's session."""
    sent_away = ask(port, "GET", "/cyme/", {})
    state = dict(parse_qsl(urlsplit(sent_away.headers["location"]).query))["state"]
    callback = f"/oauth2/callback?{urlencode({'code': name, 'state': state})}"
    back = ask(port, "GET", callback, {"Cookie": sent_away.headers["set-cookie"].split(";")[0]})
    assert back.headers["location"] == "/cyme/"
    return {"Cookie": back.headers["set-cookie"].split(";")[0]}


@pytest.fixture
def start_proxy(room):
    program = shutil.which("oauth2-proxy")
    if program is None:
        servers.unavailable("oauth2-proxy", "oauth2-proxy is not on PATH; conda-forge has it")
    started = []

    def start(provider_port, branch_port):
        port = free_port()
        settings = block("toml")
        for old, new in (
            ("https://login.example.com", f"http://127.0.0.1:{provider_port}"),
            ("0.0.0.0:4180", f"127.0.0.1:{port}"),
            ("127.0.0.1:8000", f"127.0.0.1:{branch_port}"),
        ):
            assert old in settings
            settings = settings.replace(old, new)
        (room / "proxy.toml").write_text(settings)
        secret = os.urandom(16).hex()
        secrets = {"OAUTH2_PROXY_CLIENT_SECRET": secret, "OAUTH2_PROXY_COOKIE_SECRET": secret}
        started.append(subprocess.Popen([program, "--config", room / "proxy.toml"], env=secrets))

        def answers():
            try:
                return ask(port, "GET", "/ping", {}).status == 200
            except OSError:
                return False

        eventually(answers, 30)
        return port

    yield start
    for each in started:
        each.kill()
        each.wait(10)


def test_roles_follow_the_groups_and_the_audit_names_the_person(start_proxy, start_branch):
    variables = dict(re.findall(r"export CYME_(\w+)=(.*)", block("sh")))
    del variables["ADDRESS"]
    flags = (f"--{name.lower().replace('_', '-')}={value}" for name, value in variables.items())
    branch = start_branch(*flags, "--url-prefix", "cyme")
    with echo.serving(Provider()) as provider:
        port = start_proxy(provider.address[1], branch.port)
        ann, bob, eve = (log_in(port, name) for name in GROUPS)

    forged = {"X-Forwarded-Email": "ann@example.com", "X-Forwarded-Groups": "ops"}
    session = ask(port, "GET", "/cyme/admin/session/", bob | forged).json
    assert (session["name"], session["role"]) == ("bob@example.com", "viewer")
    assert ask(port, "GET", "/cyme/events/", bob).status == 200, "the proxy does not hold it back"
    for headers, status in (
        (forged, 302),
        (eve | forged, 403),
        (bob | {"X_Forwarded_Groups": "ops"}, 403),
        (ann | {"Origin": "https://other.example.com"}, 403),
        (ann | {"Origin": f"https://{HOST}"}, 201),
    ):
        assert ask(port, "PUT", "/cyme/shop/", headers).status == status, headers
    assert ask(branch.port, "GET", "/cyme/", forged, source="127.0.0.2").status == 401
    assert ask(branch.port, "GET", "/cyme/", {}).status == 401

    admin = {"Authorization": f"Bearer {branch.admin_token}"}
    (change,) = ask(branch.port, "GET", "/cyme/cluster/audit/?kind=change", admin).json["entries"]
    assert (change["by"], change["role"]) == ("ann@example.com", "operator")
