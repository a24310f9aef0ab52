"""Who may do what: every verb of every path that is served, tried with every role."""

import re

import falcon.inspect

from cyme.api.app import create_app
from tests.api.branch import ADMIN, OPERATOR, VIEWER, client_of
from tests.api.branch import TOKENS as CALLERS_BY_TOKEN

#: Those who ask, the least trusted first.
CALLERS = {"anybody": {}, "viewer": VIEWER, "operator": OPERATOR, "admin": ADMIN}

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
    if template == "/cluster/trial":  # which writes nothing
        return "viewer"
    is_for_operators = template.startswith(QUEUES_URLS) or template.endswith(
        ("/stack", "{task}/arguments")
    )
    return "operator" if is_for_operators or verb not in READS else "viewer"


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


def least_role(client, verb, template):
    """Return who is let in, the least trusted that is."""
    query = "follow=0&timeout=0"
    for who, headers in CALLERS.items():
        reply = client.request(verb, path_of(template), headers=headers, query_string=query)
        if reply.status_code not in {401, 403}:
            return who
    raise AssertionError(f"nobody may {verb} {template}")


def test_every_route_asks_for_the_role_that_it_should(branch):
    app = real_app(branch)
    roles = {
        f"{verb} {template}": least_role(client_of(app), verb, template)
        for verb, template in served(app)
    }
    assert roles == {each: role_meant(*each.split(" ", 1)) for each in roles}
    assert roles.keys() >= PUBLIC
    assert len(roles) > 100, "what is served was found"


def test_no_route_shows_a_viewer_a_secret(branch):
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
                    reply = branch.closed.get(path_of(template), headers=VIEWER, query_string=query)
                    assert "hush" not in reply.text, template
                    shown |= {template} if reply.status_code == 200 else set()
    assert {"/", "/{app}", "/instances", "/{app}/instances/{name}", "/queues", "/events"} < shown
    assert {"/metrics", "/cluster/vitals", "/openapi.json", "/branches/{branch}"} < shown


def test_only_a_local_caller_gets_the_variables_of_a_command(branch):
    options = {"json": {"command": ["sh"]}, "headers": ADMIN, "remote_addr": "192.0.2.77"}
    assert branch.closed.post("/foo/invocations", **options).status_code == 403
