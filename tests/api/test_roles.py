"""Who may do what: every verb of every path that is served, tried by every kind of caller."""

import re

import falcon.inspect
import pytest

from cyme.api.access.policy import AccessPolicy, TrustedProxy
from cyme.api.app import create_app
from cyme.api.flower.site import FlowerSite
from cyme.models.access import Role
from cyme.values import replace
from tests.api.branch import ADMIN, OPERATOR, SUPPORT, VIEWER, client_of
from tests.api.branch import TOKENS as CALLERS_BY_TOKEN
from tests.controller.house import service_of

#: The roles, the least trusted first. A scraper may be any user of the machine.
ROLES = ("anybody", "scraper", "viewer", "support", "operator", "admin")

#: Each kind of caller: whether the branch's user has connected, the headers, and the role.
CALLERS = {
    "the owner": (True, {}, "operator"),
    "another local user": (False, {}, "scraper"),
    "a proxy's visitor": (True, {"X-Forwarded-For": "192.0.2.7"}, "anybody"),
    "a viewer's token": (True, VIEWER, "viewer"),
    "a token for support": (True, SUPPORT, "support"),
    "an operator's token": (False, OPERATOR, "operator"),
    "an admin's token": (False, ADMIN, "admin"),
    "a proxy's group for support": (
        False,
        {"X-Forwarded-Email": "sue", "X-Forwarded-Groups": "desk"},
        "support",
    ),
}

SIGN_ON = TrustedProxy(
    networks=("127.0.0.1/32",),
    roles=(("desk", Role.SUPPORT),),
    user_header="X-Forwarded-Email",
    groups_header="X-Forwarded-Groups",
)

#: The routes of Flower that need no login, and those that show a token the values of tasks.
FLOWER_PUBLIC = frozenset({"/healthcheck", "/metrics"})
FLOWER_VALUES = {
    "/api/tasks": "support",
    "/api/task/info/{task}": "support",
    "/api/task/result/{task}": "operator",
    "/api/workers": "support",
}

READS = frozenset({"GET", "HEAD"})

#: What asks for no token. The page's files hold no secret; a login brings its token along, and who
#: logs out shows the cookie that ends.
PUBLIC = frozenset(
    {
        *(f"{verb} /ping" for verb in ("GET", "HEAD", "POST", "PUT")),
        *(
            f"{verb} /{path}"
            for verb in READS
            for path in (
                *("healthz", "readyz", "admin", "cluster/authority"),
                *("admin/{screen:path}", "admin/static/{path:path}"),
            )
        ),
        *(f"POST /cluster/{path}" for path in ("login", "join", "join/check")),
        "POST /admin/session",
        "DELETE /admin/session",
    }
)

#: Below this any verb queues a URL, and below those everything is about tokens.
QUEUES_URLS, TOKENS = (
    "/{app}/queue/",
    ("/branches/{branch}/tokens", "/cluster/tokens", "/cluster/access"),
)

#: What goes on and on, or waits, unless it is told not to.
WAITING = frozenset({"/events", "/{app}/query/{task}/wait", "/{app}/query/{task}/masked"})

NAMES = {
    "app": "foo",
    "digest": "0123456789abcdef",
    "name": "i1",
    "node": "celery@host",
    "number": "1",
    "queue": "q",
    "queues": "q",
    "branch": "branch1",
    "task": "0199c5a5-6b52-8d4e-9a62-3f7b0c61d2aa",
    "url:path": "http://host/",
    "path:path": "js/main.js",
    "screen:path": "instances",
}


def role_meant(verb, template):
    """Return who may do it at the least."""
    if f"{verb} {template}" in PUBLIC:
        return "anybody"
    is_alert_target = template == "/cluster/alert-targets/{name}"
    if template.startswith(TOKENS) or is_alert_target or template == "/cluster/invitations":
        return "admin"
    has_secrets = template in {"/cluster/rotation", "/cluster/audit", "/cluster/backup"}
    if has_secrets or (template == "/cluster/address" and verb not in READS):
        return "admin"
    adopts = "/adoptions" in template and (verb == "POST" or "candidates" in template)
    runs_commands = template.startswith(("/{app}/commands", "/{app}/invocations"))
    if (
        adopts
        or runs_commands
        or template in {"/cluster/archives/{digest}", "/{app}/bundles", "/{app}/plan"}
    ):
        return "admin"  # which chooses code, or reads the processes of the machine
    return role_below_admin(verb, template)


def role_below_admin(verb, template):
    if template == "/cluster/trial":  # which writes nothing
        return "viewer"
    is_intrusive = template.endswith(("/stack", "/copies"))
    if template.startswith(QUEUES_URLS) or is_intrusive or verb not in READS:
        return "operator"
    shows_values = ("{task}/arguments", "{task}/result", "{task}/wait", "{task}/masked")
    if template.endswith(shows_values) or template == "/cluster/tasks/waiting":
        return "support"
    return "scraper" if template == "/metrics" else "viewer"


def status_meant(role, least):
    """Return the status with which a role is refused; None if it is admitted."""
    if ROLES.index(role) >= ROLES.index(least):
        return None
    return 401 if role in {"anybody", "scraper"} else 403


def flower_status_meant(role, headers, verb, template):
    """The same under ``cyme flower``, where everybody is a viewer and ``/api/`` needs a login."""
    has_token = "Authorization" in headers
    is_anonymous = not has_token and "X-Forwarded-Email" not in headers
    if template in FLOWER_PUBLIC:
        return None
    if is_anonymous and template.startswith("/api/"):
        return 401
    least = role_meant(verb, template)
    if has_token:
        least = FLOWER_VALUES.get(template, least)
    return status_meant("viewer" if is_anonymous else role, least)


def real_app(branch):
    """Return the closed API with falcon's own router, which can list its routes."""
    return create_app(branch.service, authenticate=CALLERS_BY_TOKEN.get, open_access=False)


def served(app):
    """Yield every verb and path that is served."""
    for route in falcon.inspect.inspect_app(app).routes:
        for method in route.methods:
            # The test's client knows no CONNECT; it goes where GET goes.
            if not method.internal and method.method != "CONNECT":
                yield method.method, route.path


def path_of(template):
    """Return a path with names in it."""
    return re.sub(r"{([\w:]+)}", lambda found: NAMES[found[1]], template)


def loopback_app(branch, headers, *, is_flower):
    """Return the API of a branch or of ``cyme flower`` with default settings, or with sign-on."""
    if is_flower:
        branch.service = service_of(replace(branch.service.parts, watched_app="watched"))
    proxy = SIGN_ON if "X-Forwarded-Email" in headers else None
    return create_app(
        branch.service,
        authenticate=CALLERS_BY_TOKEN.get,
        open_access=True,
        policy=AccessPolicy(proxy=proxy, is_public=is_flower, is_like_flower=is_flower),
        extension=FlowerSite(branch.service) if is_flower else None,
    )


@pytest.mark.parametrize("is_flower", [False, True], ids=["branch", "flower"])
@pytest.mark.parametrize("who", CALLERS)
def test_every_route_admits_the_callers_that_it_should(branch, who, is_flower):
    is_owner, headers, role = CALLERS[who]
    app = loopback_app(branch, headers, is_flower=is_flower)
    client = client_of(app, is_owner=is_owner)
    options = {"headers": headers, "query_string": "follow=0&timeout=0", "remote_addr": "127.0.0.1"}
    refusals, meant = {}, {}
    for verb, template in served(app):
        route = f"{verb} {template}"
        status = client.request(verb, path_of(template), **options).status_code
        refusals[route] = status if status in {401, 403} else None
        if is_flower:
            meant[route] = flower_status_meant(role, headers, verb, template)
        else:
            meant[route] = status_meant(role, role_meant(verb, template))
    assert refusals == meant
    described = client.get("/openapi.json", headers=ADMIN).json["paths"]
    tried = {route.split()[1].replace(":path", "") for route in refusals}
    assert {path.rstrip("/") or "/" for path in described} <= tried
    assert refusals.keys() >= PUBLIC
    assert ("GET /api/tasks" in refusals) is is_flower


@pytest.mark.parametrize("reader", [VIEWER, SUPPORT], ids=["viewer", "support"])
def test_no_route_shows_a_reader_a_secret(branch, reader):
    secrets = {
        "broker": "redis://me:hush@host:6379/1",
        "result_backend": "redis://:hush@host:6379/2",
        "env": {"KEY": "hush"},
        "extra_config": '\'cache_backend_options={"a": "redis://u:hush@h"}\'',
    }
    for path in ("/foo/", "/foo/instances/i1/"):
        made = branch.closed.put(path, json=secrets, headers=ADMIN)
        assert "hush" in made.text, "who may write sees it"
    for queue in (NAMES["queue"], NAMES["name"]):
        branch.client.put(f"/foo/queues/{queue}/")
    branch.supervisor.runs("i1", 71)
    shown = set()
    for verb, template in served(real_app(branch)):
        if verb == "GET" and not template.startswith(QUEUES_URLS):
            for query in ("", "details=1", "follow=0", "timeout=0"):
                if query or template not in WAITING:
                    reply = branch.closed.get(path_of(template), headers=reader, query_string=query)
                    assert "hush" not in reply.text, template
                    shown |= {template} if reply.status_code == 200 else set()
    assert {"/", "/{app}", "/instances", "/{app}/instances/{name}", "/queues", "/events"} < shown
    assert {"/metrics", "/cluster/vitals", "/openapi.json", "/branches/{branch}"} < shown


def test_only_a_local_caller_gets_the_variables_of_a_command(branch):
    options = {"json": {"command": ["sh"]}, "headers": ADMIN, "remote_addr": "192.0.2.77"}
    assert branch.closed.post("/foo/invocations", **options).status_code == 403
