"""The recipe for Django's login, with the real nginx and Django before a real branch."""

import os
import re
import shutil
import subprocess
import sys
import textwrap
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection
from http.cookies import SimpleCookie
from urllib.parse import urlencode

import pytest

from tests import servers
from tests.house.checkout import ROOT
from tests.house.tutorial import examples
from tests.system.branches import Reply, free_port
from tests.waiting import eventually

pytestmark = [pytest.mark.long, pytest.mark.slow]

GUIDE = (ROOT / "docs/howto/django-login.rst").read_text()
HOST = "shop.example.com:8443"
SESSION = "/cyme/admin/session/"
BROWSER = {"Accept": "text/html"}
FORM = {"Content-Type": "application/x-www-form-urlencoded"}
FORGED = {"X-Forwarded-Email": "root", "X-Forwarded-Groups": "operator", "Cyme-Role": "operator"}
OPERATOR = "zoë李"

#: It has the apps and the middleware of ``startproject``.
SITE = f"""
import sys
import django
from django.conf import settings
from django.core.management import call_command

CONTRIB = ["admin", "auth", "contenttypes", "sessions", "messages"]
settings.configure(
    SECRET_KEY="test",
    ALLOWED_HOSTS=["shop.example.com"],
    ROOT_URLCONF="urls",
    STATIC_URL="/static/",
    INSTALLED_APPS=["django.contrib." + each for each in CONTRIB],
    DATABASES={{"default": {{"ENGINE": "django.db.backends.sqlite3", "NAME": "site.db"}}}},
    PASSWORD_HASHERS=["django.contrib.auth.hashers.MD5PasswordHasher"],
    TEMPLATES=[{{"BACKEND": "django.template.backends.django.DjangoTemplates", "APP_DIRS": True}}],
    MIDDLEWARE=[
        "django.contrib.sessions.middleware.SessionMiddleware",
        "django.middleware.common.CommonMiddleware",
        "django.middleware.csrf.CsrfViewMiddleware",
        "django.contrib.auth.middleware.AuthenticationMiddleware",
        "django.contrib.messages.middleware.MessageMiddleware",
    ],
)
django.setup()
call_command("migrate", verbosity=0, skip_checks=True)

from django.contrib.auth.models import Group, User
from django.core.servers.basehttp import run
from django.core.wsgi import get_wsgi_application

operator = User.objects.create_user({OPERATOR!r}, password="secret", is_staff=True)
operator.groups.add(Group.objects.create(name="cyme-operators"))
User.objects.create_user("bob", password="secret", is_staff=True)
User.objects.create_user("customer", password="secret")
run("127.0.0.1", int(sys.argv[1]), get_wsgi_application(), threading=True)
"""

URLS = """
from django.contrib import admin
from django.contrib.auth.views import LoginView
from django.urls import path

urlpatterns = [
    path("admin/", admin.site.urls),
    path("accounts/login/", LoginView.as_view(template_name="admin/login.html")),
]
"""

NGINX = """
daemon off;
master_process off;
pid nginx.pid;
error_log stderr;
events {}
http {
    access_log off;
    client_body_temp_path body;
    proxy_temp_path proxy;
    fastcgi_temp_path fastcgi;
    uwsgi_temp_path uwsgi;
    scgi_temp_path scgi;
    server {
        listen 127.0.0.1:8443;
        location / {
            proxy_pass http://127.0.0.1:8001;
            proxy_set_header Host $http_host;
        }
        %s
    }
}
"""


def block(language):
    return textwrap.dedent(re.search(rf"code-block:: {language}\n((?:\n| {{7}}.*\n)+)", GUIDE)[1])


def ask(port, method, path, headers, body=None):
    with closing(HTTPConnection("127.0.0.1", port, 10)) as connection:
        connection.request(method, path, body, {"Host": HOST, **headers})
        reply = connection.getresponse()
        content = reply.readline() if path.endswith("/events/") else reply.read()
        fields = {name.lower(): "; ".join(reply.headers.get_all(name)) for name in reply.headers}
        return Reply(reply.status, fields, content)


def cookies_in(reply):
    cookies = SimpleCookie(reply.headers["set-cookie"])
    return {"Cookie": "; ".join(f"{name}={each.value}" for name, each in cookies.items())}


def post_form(port, path, cookies, **fields):
    token = SimpleCookie(cookies["Cookie"])["csrftoken"].value
    return ask(
        port, "POST", path, cookies | FORM, urlencode(fields | {"csrfmiddlewaretoken": token})
    )


def log_in(port, name, path):
    """Fill in a login form; return the cookies of Django's session."""
    form = cookies_in(ask(port, "GET", path, BROWSER))
    done = post_form(port, path, form, username=name, password="secret")
    assert done.headers["location"] == "/cyme/"
    return cookies_in(done)


@pytest.fixture
def start_site(room):
    nginx = shutil.which("nginx", path=f"{os.environ['PATH']}:/usr/sbin")
    if nginx is None:
        servers.unavailable("nginx", "nginx is not installed")

    def run(*command):
        process = started.enter_context(subprocess.Popen(command, cwd=room))
        started.callback(process.kill)

    def start(branch_port):
        port, django_port = free_port(), free_port()
        ports = {"8443": port, "8001": django_port, "8000": branch_port}
        configuration = NGINX % block("nginx")
        configuration = re.sub(r"(?<=\.1:)\d+", lambda it: str(ports[it[0]]), configuration)
        (room / "nginx.conf").write_text(configuration)
        (room / "urls.py").write_text(URLS + block("python"))
        (room / "shop.py").write_text(SITE)
        run(sys.executable, "shop.py", str(django_port))
        run(nginx, "-p", room, "-c", "nginx.conf")

        def answers():
            with suppress(OSError):
                return ask(port, "GET", "/admin/login/", {}).status == 200
            return False

        eventually(answers, 60)
        return port

    with ExitStack() as started:
        yield start


def test_django_names_the_user_and_the_role_until_the_logout(start_site, start_branch):
    first_line = examples("django-login")[0][0].line.replace("\\\n", "")
    branch = start_branch(*first_line.split()[1:])
    admin = {"Authorization": f"Bearer {branch.admin_token}"}
    port = start_site(branch.port)

    login = ask(port, "GET", "/cyme/", BROWSER | FORGED).headers["location"]
    operator, viewer = (log_in(port, name, login) for name in (OPERATOR, "bob"))
    customer = log_in(port, "customer", "/accounts/login/?next=/cyme/")
    session = ask(port, "GET", SESSION, viewer | FORGED).json
    assert (session["name"], session["role"]) == ("bob", "viewer")
    assert ask(port, "GET", "/cyme/events/", viewer).status == 200, "nginx does not hold it back"
    assert ask(port, "GET", "/cyme-user/", operator).status == 404

    token_login = ask(port, "POST", SESSION, viewer | FORM, f"token={branch.admin_token}")
    of_token = {
        "Cookie": f"{viewer['Cookie']}; {cookies_in(token_login)['Cookie']}",
        "X-CSRF-Token": token_login.json["csrf"],
    }
    for headers, status in (
        (FORGED, 401),
        (customer | FORGED, 403),
        (viewer | FORGED, 403),
        (viewer | {"X_Forwarded_Groups": "operator"}, 403),
        (viewer | admin, 403),
        (of_token, 401),
        (operator | {"Origin": "https://other.example.com"}, 403),
        (operator | {"Sec-Fetch-Site": "same-site"}, 403),
        (operator | {"Origin": f"https://{HOST}"}, 201),
    ):
        reply = ask(port, "POST", "/cyme/shop/", headers | FORM, "pool=threads")
        assert reply.status == status, headers
    changes = ask(branch.port, "GET", "/cyme/cluster/audit/?kind=change", admin).json["entries"]
    assert (OPERATOR, "operator") in [(each["by"], each["role"]) for each in changes]
    assert ask(branch.port, "GET", "/cyme/", {}).status == 401

    post_form(port, "/admin/logout/", operator)
    for path in (SESSION, "/cyme/events/"):
        assert ask(port, "GET", path, operator).status == 401
    assert ask(port, "GET", "/cyme/", operator | BROWSER).headers["location"] == login
