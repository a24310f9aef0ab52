"""A one-off command has the user and the broker of its app, and only an admin reaches it."""

from contextlib import contextmanager
from pathlib import Path

import gevent
import pytest
from gevent.event import AsyncResult

from cyme.controller.embedded import EmbeddedApps
from cyme.errors import Conflict, Forbidden, InvalidRequest, NotFound, Overloaded, Unavailable
from cyme.hosting.shipping import programs
from cyme.hosting.shipping.invocations import Invocation
from cyme.hosting.shipping.one_off.runner import RUNS_MAX
from cyme.interpreter.as_user import wrapped
from cyme.interpreter.programs import Interpreter
from cyme.models.application import Application
from cyme.models.records import WorkerSpec
from cyme.models.requests.commands import CommandRequest
from cyme.worker_protocol.other_user import HOME_VARIABLE
from tests.api.branch import (
    ADMIN,
    made_branch,  # noqa: F401 - the fixture "branch"
)
from tests.controller.house import BROKER, House

LS = CommandRequest(command=("ls",))


class FakeProgram:
    def __init__(self, command):
        self.command = command
        self.ended = AsyncResult()

    def end(self):
        pass


@pytest.fixture(autouse=True)
def started(monkeypatch):
    """The programs that the branch has started."""
    started = []

    @contextmanager
    def start(_interpreter, command, *_):
        started.append(FakeProgram(command))
        yield started[-1]

    monkeypatch.setattr(programs, "started", start)
    return started


@pytest.fixture
def house(tmp_path):
    house = House(interpreter=Interpreter(tmp_path, {}))
    for app in ("shop", "blog"):
        house.admin.apps.put(app, {"workdir": str(tmp_path)})
    yield house
    house.stop()


def start(house, app="shop", request=LS):
    command = house.admin.hosting.commands.start(app, request, "b1")
    gevent.idle()
    return command


def output(person, app, command, offset=0):
    return person.hosting.commands.output(app, command, stdout_offset=offset, stderr_offset=0)


def test_a_command_runs_as_the_user_of_its_app(house, started):
    house.admin.apps.put("shop", {"arguments": "--uid shop --gid staff"})
    for app, expected in (("shop", wrapped(["ls"], "shop", "staff")), ("blog", ["ls"])):
        start(house, app)
        assert started[-1].command == expected
        assert house.admin.hosting.commands.for_terminal(app, LS).command == expected


def test_a_command_runs_as_the_user_of_the_instances(house, started):
    house.put("w1", arguments="--uid one")
    start(house)
    house.put("w2", arguments="--uid two")
    start(house, request=CommandRequest(command=("ls",), instance="w2"))
    assert [it.command for it in started] == [wrapped(["ls"], it, "") for it in ("one", "two")]
    with pytest.raises(Conflict, match="different users"):
        start(house)


def test_a_command_in_a_home_changes_its_user_only_once():
    how = Invocation(["ls"], {HOME_VARIABLE: "/homes/user-shop"}, Path())
    assert how.as_user("shop", "") == how


def test_a_command_keeps_the_broker_that_its_application_names():
    how = Invocation(["ls"], {}, Path())
    spec = WorkerSpec(celery_app="shop")
    assert how.with_broker(spec, Application(broker_url="redis://own/0"), BROKER).env == {}
    assert how.with_broker(spec, Application(), BROKER).env["CELERY_BROKER_URL"] == BROKER.url


def test_no_command_starts_where_its_tasks_would_reach_no_worker(house, monkeypatch):
    monkeypatch.setattr(EmbeddedApps, "reaches", lambda *_: False)
    with pytest.raises(Conflict, match="embedded broker"):
        start(house)


def test_no_command_starts_without_current_code(house, tmp_path):
    house.admin.apps.put("empty", {})
    with pytest.raises(Conflict, match="no code yet"):
        start(house, "empty")
    tmp_path.rmdir()
    with pytest.raises(Conflict, match="does not exist"):
        start(house)
    house.members.fenced = True
    with pytest.raises(Unavailable, match="synchronizing"):
        house.admin.hosting.commands.for_terminal("shop", LS)


def test_a_branch_refuses_more_commands_than_its_limit(house):
    for _ in range(RUNS_MAX):
        start(house)
    with pytest.raises(Overloaded):
        start(house, "blog")


def test_only_an_admin_reaches_a_command_and_only_through_its_app(house, started):
    command = start(house)
    started[0].ended.set(0)
    for person, app, error in (
        (house.operator, "shop", Forbidden),
        (house.admin, "blog", NotFound),
    ):
        with pytest.raises(error):
            output(person, app, command)
        with pytest.raises(error):
            person.hosting.commands.send_signal(app, command, "TERM")
    with pytest.raises(Forbidden):
        house.operator.hosting.commands.start("shop", LS, None)


@pytest.mark.parametrize(("status", "exit_code"), [(3, 3), (-15, 143), (None, 124)])
def test_the_exit_code_tells_how_a_command_has_ended(house, started, status, exit_code):
    command = start(house)
    started[0].ended.set(status)
    assert output(house.admin, "shop", command).exit_code == exit_code


def test_a_reader_cannot_skip_output_that_is_still_to_come(house):
    with pytest.raises(InvalidRequest, match="beyond the end"):
        output(house.admin, "shop", start(house), offset=1)


def test_the_event_of_a_command_has_neither_arguments_nor_secrets(house):
    house.admin.apps.put("shop", {"env": {"API_KEY": "hush-hush"}})
    start(house, request=CommandRequest(command=("bin/hush-hush", "private")))
    assert "runs 'bin/******** ...' as" in house.last_event().reason


def test_the_variables_for_a_terminal_do_not_leave_the_machine(branch):
    reply = branch.closed.post(
        "/shop/invocations/", json={"command": ["ls"]}, headers=ADMIN, remote_addr="203.0.113.7"
    )
    assert (reply.status_code, "on the branch's machine" in reply.text) == (403, True)


def test_the_user_of_the_app_takes_precedence_over_that_of_an_instance(house, started):
    house.admin.apps.put("shop", {"arguments": "--uid shop"})
    house.put("w1", arguments="--uid root")
    start(house)
    assert started[0].command == wrapped(["ls"], "shop", "")
