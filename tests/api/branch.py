"""A branch as the API sees it: the real service over fakes of everything outside."""

from functools import cached_property
from unittest.mock import NonCallableMock

import pytest
from falcon import testing

from cyme.api.http.peers import PEER, Peer
from cyme.branch.offline.stand_ins import NoApplications
from cyme.models.access import Caller, Role
from cyme.models.branches import BranchInfo
from cyme.models.records import BranchId, Broker
from cyme.values import replace
from tests.api.routing import quick_app
from tests.controller.house import House
from tests.rules.diagnosis.from_alerts import findings_behind

BRANCH_ID = "branch1"

TOKENS = {
    "cyme_v_viewer": Caller(Role.VIEWER, "vera"),
    "cyme_s_support": Caller(Role.SUPPORT, "sue"),
    "cyme_o_operator": Caller(Role.OPERATOR, "otto"),
    "cyme_a_admin": Caller(Role.ADMIN, "anna"),
}
VIEWER, SUPPORT, OPERATOR, ADMIN = ({"Authorization": f"Bearer {token}"} for token in TOKENS)


class FakeBranch(House):
    """The parts of a branch and clients of its API, open or closed."""

    def __init__(self):
        self.alerts = ()
        super().__init__(
            BranchInfo(
                id=BranchId(BRANCH_ID), url="http://localhost:8000", port=8000, version="1.0"
            ),
            default_broker=Broker("amqp://guest:guest@127.0.0.1:5672//"),
            default_result_backend=None,
            known_applications=NoApplications(),
            alerts=lambda: self.alerts,
            lasting_findings=lambda: list(findings_behind(self.alerts)),
        )

    @cached_property
    def app(self):
        return quick_app(self.service, authenticate=TOKENS.get, open_access=True)

    @cached_property
    def client(self):
        return client_of(self.app)

    @cached_property
    def closed_app(self):
        """The API while it asks for tokens."""
        return quick_app(self.service, authenticate=TOKENS.get, open_access=False)

    @cached_property
    def closed(self):
        return client_of(self.closed_app)

    def give_away(self, name, owner="branch2"):
        return super().give_away(name, owner)

    def send_task_events(self, app, *events):
        """Have the broker of an app carry what workers tell of tasks, as somebody reads there."""
        self.service.telemetry.collecting.judge()
        self.listeners.deliver(self.service.find.app(app).spec.broker, *events)

    def keep_traceback(self, traceback):
        """Give each task a traceback, which only the history of a real branch would keep."""
        reports, find = self.service.task_reports, self.service.task_reports.find
        reports.find = lambda *given, **more: replace(find(*given, **more), traceback=traceback)


@pytest.fixture(name="branch")
def made_branch():
    """A branch over fakes."""
    branch = FakeBranch()
    yield branch
    branch.stop()


def client_of(app, *, is_owner=True):
    """Return a client on the branch's machine: of the branch's own user, or of another."""
    peer = NonCallableMock(spec=Peer, is_owner=is_owner)

    def serve(env, start_response):
        return app({PEER: peer, **env}, start_response)

    return testing.TestClient(serve, headers={"Host": "localhost:8000"})
