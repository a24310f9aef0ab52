"""The HTTP API as a WSGI application: combines the routes, the guards and the error handlers."""

from __future__ import annotations

import logging
import secrets
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, Protocol

import falcon
import msgspec

from cyme.api.access.policy import AccessPolicy
from cyme.api.access.throttle import PasswordThrottle
from cyme.api.alert_targets import AlertTargetsResource
from cyme.api.apps import AppsResource
from cyme.api.auth import Authenticator
from cyme.api.branches import BranchesResource
from cyme.api.browsers import BrowserGuard, is_browser
from cyme.api.comparisons import ComparisonsResource
from cyme.api.consumers import ConsumersResource
from cyme.api.diagnosis import DiagnosisResource
from cyme.api.dry_runs import DryRunsResource
from cyme.api.earlier_workers import EarlierWorkersResource
from cyme.api.events import EventsResource
from cyme.api.health import HEALTH_PATHS, HealthResource
from cyme.api.history.audit import AuditResource
from cyme.api.history.auditor import Auditor
from cyme.api.history.missing_periods import MissingPeriodsResource
from cyme.api.history.outcomes import OutcomesResource
from cyme.api.hosting.address import AddressResource
from cyme.api.hosting.adoptions import AdoptionsResource
from cyme.api.hosting.backups import BackupsResource
from cyme.api.hosting.bundles import BundlesResource
from cyme.api.hosting.commands import CommandsResource
from cyme.api.hosting.deploys import DeploysResource
from cyme.api.hosting.joining import JoiningResource
from cyme.api.hosting.placement import PlacementResource
from cyme.api.hosting.plans import PlansResource
from cyme.api.hosting.rotation import RotationResource
from cyme.api.http.problems import (
    CHALLENGE_OF_BROWSERS,
    CHALLENGE_OF_USERS,
    MEDIA_TYPE,
    Problem,
    Refusal,
    internal_problem,
    problem_of,
)
from cyme.api.instances import InstancesResource
from cyme.api.limits import LimitsResource
from cyme.api.login import LoginResource
from cyme.api.logs import LogsResource
from cyme.api.metering.collector import MetricsCollector
from cyme.api.metering.meter import Meter
from cyme.api.metrics import MetricsResource
from cyme.api.mutes import MutesResource
from cyme.api.openapi import DescriptionResource
from cyme.api.operations import ASYNC_SEGMENT, SLASH_IN_NAME, ApiRequest, Route, routes_of
from cyme.api.page.files import (
    ROOT,
    SESSION,
    PageResource,
    is_page,
    is_visit,
    redirect_to_page,
    wants_page,
)
from cyme.api.performance.resource import PerformanceResource
from cyme.api.queued_urls import QueuedUrlsResource
from cyme.api.queues import QueuesResource
from cyme.api.releases import ReleasesResource
from cyme.api.review import ReviewResource
from cyme.api.running_workers import RunningWorkersResource
from cyme.api.scaling import ScalingResource
from cyme.api.schedules import SchedulesResource
from cyme.api.scopes.guard import AppScopeGuard, SecondWatchGuard, WatchUserGuard
from cyme.api.service.service import Service
from cyme.api.sessions import Authenticate, Sessions, claims_session
from cyme.api.streaming.broadcaster import Broadcaster
from cyme.api.task_actions import TaskActionsResource
from cyme.api.task_charts import TaskChartsResource
from cyme.api.task_failures import TaskFailuresResource
from cyme.api.tasks import TasksResource
from cyme.api.tokens import TokensResource
from cyme.api.vitals import VitalsResource
from cyme.api.waiting_tasks import WaitingTasksResource
from cyme.api.watched import WatchedAppGuard
from cyme.api.workflows import WorkflowsResource
from cyme.errors import CymeError, NotSupported
from cyme.watching.vitals.measures import BranchMeasures

logger = logging.getLogger(__name__)

_SECURITY_HEADERS = {
    "cache-control": "no-store",
    "content-security-policy": "default-src 'none'; frame-ancestors 'none'",
    "cross-origin-resource-policy": "same-origin",
    "x-content-type-options": "nosniff",
}

_METRICS = "/metrics"

#: Probes and scrapers use the name of a service. Only ``cyme flower`` has public metrics.
_UNDER_ANY_NAME = HEALTH_PATHS | {_METRICS}

#: All resources. Add a new resource here.
_RESOURCES = (
    AppsResource,
    InstancesResource,
    EarlierWorkersResource,
    LogsResource,
    ConsumersResource,
    QueuesResource,
    QueuedUrlsResource,
    ReleasesResource,
    DeploysResource,
    BundlesResource,
    CommandsResource,
    PlansResource,
    ScalingResource,
    SchedulesResource,
    LimitsResource,
    TaskChartsResource,
    PerformanceResource,
    TaskFailuresResource,
    MissingPeriodsResource,
    AuditResource,
    BackupsResource,
    TasksResource,
    OutcomesResource,
    TaskActionsResource,
    WaitingTasksResource,
    WorkflowsResource,
    BranchesResource,
    PlacementResource,
    JoiningResource,
    AddressResource,
    RotationResource,
    TokensResource,
    AlertTargetsResource,
    MutesResource,
    VitalsResource,
    DiagnosisResource,
    ReviewResource,
    RunningWorkersResource,
    AdoptionsResource,
    DryRunsResource,
    ComparisonsResource,
    HealthResource,
)


class Extension(Protocol):
    """Further routes, which replace those of the same paths. It is also the first guard."""

    def routes(self, metrics: MetricsCollector, authenticator: Authenticator) -> list[Route]: ...

    def process_request(self, req: ApiRequest, resp: falcon.Response) -> None: ...


def routes(service: Service, streams: Broadcaster) -> list[Route]:
    """Return the routes of the resources that the API reference documents."""
    resources = [resource(service) for resource in _RESOURCES]
    return routes_of(*resources, EventsResource(service, streams))


def create_app(
    service: Service,
    *,
    authenticate: Authenticate,
    open_access: bool,
    policy: AccessPolicy | None = None,
    allowed_hosts: Iterable[str] = (),
    streams: Broadcaster | None = None,
    measures: Callable[[], BranchMeasures] = BranchMeasures,
    extension: Extension | None = None,
    is_second_watch: bool = False,
) -> falcon.App[ApiRequest, falcon.Response]:
    """Build the HTTP API of a branch.

    With ``open_access``, the branch's own user and root need no token, unless the ``policy`` says
    otherwise. ``allowed_hosts`` are the server's names and addresses in addition to the loopback
    ones; a wildcard address allows all addresses. A caller that passes ``streams`` must stop them.
    """
    streams = streams or Broadcaster(service)
    sessions = Sessions(authenticate, service.branches.branch_id)
    authenticator = Authenticator(
        authenticate,
        sessions,
        open_access=open_access,
        policy=policy or AccessPolicy(),
        browsers=BrowserGuard(allowed_hosts, service.cluster_hosts),
        passwords=PasswordThrottle(service.branches.branch_id),
    )
    meter = Meter()
    metrics = MetricsCollector(service, meter, authenticator, streams, measures)
    served = [
        *routes(service, streams),
        *routes_of(MetricsResource(metrics, is_watch=bool(service.parts.watched_app))),
        *routes_of(LoginResource(service, authenticator)),
    ]
    description = DescriptionResource(list(served))
    if extension is not None:
        served += extension.routes(metrics, authenticator)
    public = {
        route.template
        for route in served
        if all(described.role is None for described in route.operations.values())
    }
    app = falcon.App(request_type=ApiRequest, middleware=(meter, Auditor(service, served)))
    if extension is not None:
        app.add_middleware(extension)
    app.add_middleware(_Guard(authenticator, public))
    app.add_middleware(AppScopeGuard(service))
    if service.watching.app is not None:
        app.add_middleware(WatchedAppGuard(service.watching))
        app.add_middleware(WatchUserGuard())
    if is_second_watch:
        app.add_middleware(SecondWatchGuard())
    app.req_options.strip_url_path_trailing_slash = True
    app.add_error_handler(Exception, _answer_unforeseen)
    app.add_error_handler(falcon.HTTPError, _answer_falcon)
    app.add_error_handler(CymeError, partial(_answer_cyme, authenticator.policy))
    for route in (*served, *routes_of(description)):
        route.add_to(app)
    page = PageResource()
    app.add_route(ROOT, page)
    app.add_route(f"{ROOT}/static/{{path:path}}", page, suffix="static")
    # Compiling takes megabytes, which a branch returns to the system only at the end of its start.
    app.add_route(f"{ROOT}/{{screen:path}}", page, compile=True)
    return app


class _Guard:
    """Middleware that sets security headers, checks the host and origin, and authenticates."""

    def __init__(self, authenticator: Authenticator, public: set[str]) -> None:
        self._browsers = authenticator.browsers
        self._authenticator = authenticator
        self._public = public

    def process_request(self, req: ApiRequest, resp: falcon.Response) -> None:
        """Refuse requests from other sites, and authenticate the caller unless public."""
        resp.set_headers(_SECURITY_HEADERS)
        is_public = req.path in self._public
        is_visiting = is_visit(req)
        if is_public and req.path in _UNDER_ANY_NAME:
            self._browsers.check_origin(req.env)
        elif is_visiting:
            self._browsers.check_host(req.env)
        else:
            self._browsers.check(req.env)
        self._authenticator.throttle(req.env)
        # Without passwords the page loads for everybody, and then asks for a token itself.
        is_open_page = (is_visiting or is_page(req.path)) and not self._authenticator.policy.logins
        if not (is_public or is_open_page):
            req.caller_of = self._authenticator.caller
            req.trusts_proxy = self._authenticator.policy.proxy is not None
            req.caller = self._authenticator.caller(req.env, is_scrape=req.path == _METRICS)
            if cookie := self._authenticator.device_cookie(req.env):
                resp.append_header("Set-Cookie", cookie)
        if is_visiting and wants_page(req):
            raise redirect_to_page(req)


def _answer_cyme(
    policy: AccessPolicy,
    req: falcon.Request,
    resp: falcon.Response,
    error: CymeError,
    params: dict[str, Any],
) -> None:
    problem, headers = problem_of(error)
    if "WWW-Authenticate" in headers:
        # A mistyped or revoked token must not make the browser forget the password.
        is_token_login = req.method == "POST" and req.path == SESSION
        if policy.logins and not (is_token_login or claims_session(req.env)):
            headers["WWW-Authenticate"] = CHALLENGE_OF_USERS
        elif is_browser(req.env):
            headers["WWW-Authenticate"] = CHALLENGE_OF_BROWSERS
    _answer(resp, problem, headers)


def _answer_falcon(
    req: falcon.Request, resp: falcon.Response, error: falcon.HTTPError, params: dict[str, Any]
) -> None:
    headers = dict(error.headers or {})
    answer: CymeError | None = None
    match error:
        case falcon.HTTPRouteNotFound():
            path = req.path[:200].replace(SLASH_IN_NAME, "/")
            detail = f"There is nothing at {path!r}. GET /openapi.json lists the paths."
        case falcon.HTTPMethodNotAllowed() if ASYNC_SEGMENT in (req.uri_template or ""):
            answer = NotSupported(
                f"'{ASYNC_SEGMENT}' makes a write asynchronous, and does not apply to this "
                "request. Leave it out of the URL."
            )
        case falcon.HTTPMethodNotAllowed():
            detail = f"{req.method} is not allowed here; use one of: {headers.get('Allow')}."
        case falcon.HTTPBadRequest(description="Invalid HTTP method"):
            error.status = falcon.HTTP_501
            detail = f"{req.method[:40]!r} is not a known HTTP method."
        case _:
            detail = error.description or error.title or "The request cannot be served."
    _answer(resp, *problem_of(answer or Refusal(error.status_code, detail, headers)))


def _answer_unforeseen(
    req: falcon.Request, resp: falcon.Response, error: Exception, params: dict[str, Any]
) -> None:
    incident = secrets.token_hex(6)
    logger.error("Error %s in %s %s", incident, req.method, req.uri_template, exc_info=error)
    _answer(resp, internal_problem(incident), {})


def _answer(resp: falcon.Response, problem: Problem, headers: dict[str, str]) -> None:
    resp.status = problem.status
    resp.content_type = MEDIA_TYPE
    resp.data = msgspec.json.encode(problem)
    resp.set_headers(headers)
