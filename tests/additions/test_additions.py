"""An addition is installed whole or not at all."""

import ast
import re
import sys
from importlib.util import find_spec
from pathlib import Path
from types import SimpleNamespace

import celery
import pytest
from celery import Celery
from celery.utils.nodenames import worker_direct
from celery.worker import state
from celery.worker.control import Panel
from celery.worker.request import Request
from kombu import Queue

from cyme.inside import worker as package
from cyme.inside.worker import additions, own_states, paused_queues
from cyme.inside.worker.additions import ALL, MARKER, Addition, checked_names, lack_of, needed_names
from cyme.inside.worker.announcement import statement
from cyme.inside.worker.hooks import Hooks
from cyme.inside.worker.sqs import visibility
from cyme.worker_protocol import local_channel
from cyme.worker_protocol.additions import (
    ADDITIONS,
    ANNOUNCEMENT_KEY,
    BROKER_FAULTS_KEY,
    DISABLED,
    DISABLED_KEY,
    DISABLED_VARIABLE,
    MISSING_KEY,
)
from tests.doubles import double

PRIVATE = re.compile(r"_[a-z]\w*[a-z]")
#: Those of named tuples and ``os`` are documented. Without ``_fmt``, a line only costs a note.
OF_PYTHON = {"_asdict", "_fields", "_replace", "_fmt", "_current_frames", "_exit", "_thread"}
OF_PYTHON |= {"_wrap_socket"}

#: Lower this number when an addition gives up a name. It never rises.
UNDOCUMENTED_NAMES = 76


def tree_of(module):
    return ast.parse(Path(find_spec(module).origin).read_text())


def modules_of(module, found):
    """Add a module, and those of Cyme that it imports; every addition imports ``hooks``."""
    if module not in found and not module.endswith(".hooks"):
        found.add(module)
        for node in ast.walk(tree_of(module)):
            if isinstance(node, ast.ImportFrom) and node.module.startswith("cyme."):
                modules_of(node.module, found)
                is_package = find_spec(node.module).submodule_search_locations
                for name in (f"{node.module}.{each.name}" for each in node.names):
                    if is_package and find_spec(name):
                        modules_of(name, found)
    return found


def foreign_private_names(tree):
    """Return the private names that code uses on other objects, and those of Celery's state."""
    names = set()
    of_state = set()
    for node in ast.walk(tree):
        match node:
            case ast.Attribute(value=ast.Name(id="self")):
                pass
            case ast.Attribute(value=ast.Name(id="state"), attr=name) if hasattr(state, name):
                of_state.add(name)
            case ast.Attribute(attr=name) | ast.Constant(value=str(name)):
                names.add(name)
    return of_state | set(filter(PRIVATE.fullmatch, names)) - OF_PYTHON


def test_the_branch_knows_the_name_of_every_addition():
    assert sorted(each.name for each in ALL) == sorted(ADDITIONS)


def test_the_installed_celery_has_all_that_they_need():
    assert {each.name: lack_of(each) for each in ALL if lack_of(each)} == {}


def test_every_private_name_of_a_module_is_listed_by_an_addition_that_imports_it():
    listed = {}
    for addition in ALL:
        for module in modules_of(f"{package.__name__}.{addition.module}", set()):
            listed.setdefault(module, set()).update(name for _, name in checked_names(addition))
            listed[module].update(addition.on_sqs.split())
    unlisted = {
        module: foreign_private_names(tree_of(module)) - its for module, its in listed.items()
    }
    assert {module: names for module, names in unlisted.items() if names} == {}


def test_the_undocumented_names_do_not_grow_in_number():
    names = {name for each in ALL for _, name in needed_names(each)}
    names.update(*(each.on_sqs.split() for each in ALL))
    assert len(names) == UNDOCUMENTED_NAMES
    manual = (Path(package.__file__).parents[3] / "docs/reference/workers.rst").read_text()
    assert f"{UNDOCUMENTED_NAMES} undocumented names" in manual


def test_the_names_that_do_not_count_are_documented():
    uncounted = {it for each in ALL for it in set(checked_names(each)) - set(needed_names(each))}
    assert {name for _, name in uncounted} <= set(state.__all__)


def test_only_the_hooks_assign_to_the_classes_and_modules_of_celery():
    faults = []
    for path in Path(package.__file__).parent.rglob("*.py"):
        nodes = list(ast.walk(ast.parse(path.read_text())))
        foreign = {
            each.asname or each.name
            for node in nodes
            if isinstance(node, ast.ImportFrom) and not node.module.startswith("cyme")
            for each in node.names
        }
        targets = [each for each in nodes if isinstance(getattr(each, "ctx", None), ast.Store)]
        calls = [each for each in nodes if isinstance(each, ast.Call)]
        for text in map(ast.unparse, (*targets, *calls)) if path.name != "hooks.py" else ():
            owner = re.match(r"(\w+)\.[\w.]+$|(?:vars|setattr)\((\w+)", text)
            if owner and (owner[1] or owner[2]) in foreign:
                faults.append(f"{path.name}: {text}")
    assert faults == []


@pytest.fixture
def addition(monkeypatch):
    """Makes an addition of a function."""

    def make(name, install, needs=()):
        module = SimpleNamespace(install=install)
        monkeypatch.setitem(sys.modules, f"{package.__name__}.made_{name}", module)
        return Addition(name, f"made_{name}", needs)

    return make


def missing_after_start(monkeypatch, *added):
    """Install some additions, and return the worker and its report."""
    monkeypatch.setenv(MARKER, "1")
    monkeypatch.setattr(additions, "ALL", added)
    worker = SimpleNamespace(app=celery.Celery(set_as_current=False), consumer_cls=object)
    additions.on_worker_init(worker)
    (report,) = worker.app.steps["worker"]
    return worker, report(worker).info(worker)[MISSING_KEY]


def test_an_addition_that_fails_halfway_changes_nothing(monkeypatch, addition):
    def install(hooks):
        hooks.add_command("cyme_half", print)
        hooks.on_message(print)
        hooks.wrap(Request, "reject", print)
        hooks.wrap(Request, "renamed", print)

    before = dict(vars(Request))
    worker, missing = missing_after_start(monkeypatch, addition("cancel", install))
    assert "has no attribute 'renamed'" in missing["cancel"]
    assert vars(Request) == before
    assert not hasattr(worker.consumer_cls, "create_task_handler")
    assert "cyme_half" not in Panel.data


def test_a_disabled_addition_is_left_out_and_the_next_is_installed(monkeypatch, addition):
    monkeypatch.setenv(DISABLED_VARIABLE, "cancel,stacks")
    installed = []
    added = [
        addition(name, lambda _, name=name: installed.append(name)) for name in ("cancel", "limits")
    ]
    worker, missing = missing_after_start(monkeypatch, *added)
    (report,) = worker.app.steps["worker"]
    assert (missing, report(worker).info(worker)[DISABLED_KEY]) == (
        {"cancel": DISABLED},
        ["cancel"],
    )
    assert installed == ["limits"]


@pytest.fixture
def installed(monkeypatch, addition):
    """The names of the installed additions, of one for each kind of worker and one for both."""
    names = []
    added = [
        addition(name, lambda _, name=name: names.append(name))
        for name in ("probes", "queues", "stacks")
    ]
    monkeypatch.setattr(additions, "ALL", added)
    monkeypatch.delitem(sys.modules, "cyme.attach", raising=False)
    return names


@pytest.mark.parametrize(("driver_type", "has_events"), [("redis", True), ("sqs", False)])
def test_an_attached_worker_gets_what_needs_no_branch(worker, installed, driver_type, has_events):
    worker.pretend_transport(driver_type)
    worker.task_events = False
    additions.attach(worker)
    assert (installed, worker.task_events) == (["probes", "stacks"], has_events)


@pytest.mark.parametrize("has_option", [False, True])
def test_an_attached_worker_obeys_an_application_that_turns_events_off(
    worker, installed, has_option
):
    worker.pretend_transport("redis")
    worker.app.conf.worker_send_task_events = False
    worker.task_events = has_option  # -E
    additions.attach(worker)
    assert worker.task_events is has_option


@pytest.mark.parametrize("kind", ["plain", "supervised", "attached"])
def test_only_a_plain_worker_gets_an_addition_alone(worker, installed, monkeypatch, kind):
    if kind == "supervised":
        monkeypatch.setenv(MARKER, "1")
    elif kind == "attached":
        monkeypatch.setitem(sys.modules, "cyme.attach", None)
    additions.install_alone(worker, "queues")
    assert installed == ["queues"] * (kind == "plain")


@pytest.mark.parametrize("module", ["celery.states", "celery.gone", "celery.gone.deeper"])
@pytest.mark.parametrize(("version", "count"), [((5, 2, 7), 1), ((5, 3, 0), 2), ((6, 0, 0), 2)])
def test_a_lacking_name_counts_from_the_version_that_should_have_it(
    monkeypatch, module, version, count
):
    monkeypatch.setattr(celery, "VERSION", version)
    names = ["_gone", "_maximum_prefetch_restored"]
    lack = lack_of(Addition("slots", "slots", ({module: " ".join(names)},)))
    assert lack.split(", ") == [f"{module} has no {name}" for name in names[:count]]


def test_a_worker_announces_what_works_and_warns_of_what_nobody_disabled(
    monkeypatch, caplog, addition
):
    caplog.set_level("INFO")
    monkeypatch.setenv(DISABLED_VARIABLE, "cancel")
    worker, missing = missing_after_start(
        monkeypatch,
        addition("cancel", id),
        addition("slots", id, ({"celery.states": "_gone"},)),
        addition("limits", lambda hooks: hooks.points.faults.update(limits="refused")),
        addition("stacks", id),
    )
    (report,) = worker.app.steps["worker"]
    report(worker).start(worker)
    assert [each.levelname for each in caplog.records] == ["INFO", "WARNING"]
    assert list(missing) == ["cancel", "slots", "limits"]
    assert report(worker).info(worker)[ANNOUNCEMENT_KEY]["additions"] == ["stacks"]


def test_a_worker_that_is_refused_a_step_reports_that_and_keeps_the_addition(monkeypatch, addition):
    worker, missing = missing_after_start(
        monkeypatch,
        addition("limits", lambda hooks: hooks.points.refusals.update(limits="no key")),
        addition("cancel", lambda hooks: hooks.points.faults.update(cancel="a node is down")),
    )
    (report,) = worker.app.steps["worker"]
    assert list(missing) == ["cancel"]
    assert report(worker).info(worker)[BROKER_FAULTS_KEY] == {"limits": "no key", "cancel": ""}


def test_the_worker_of_a_branch_gets_no_addition_for_attached_workers(monkeypatch, addition):
    installed = []
    added = [addition(it, lambda _, it=it: installed.append(it)) for it in ("probes", "limits")]
    missing_after_start(monkeypatch, *added)
    assert installed == ["limits"]


def test_an_addition_that_celery_cannot_have_does_not_count_as_disabled(monkeypatch, addition):
    added = [addition("slots", id, ({"celery.states": "_gone"},)), addition("stacks", id)]
    worker, _ = missing_after_start(monkeypatch, *added)
    (report,) = worker.app.steps["worker"]
    assert report(worker).info(worker)[DISABLED_KEY] == []
    assert additions.lacks() == {"slots": "celery.states has no _gone"}


def test_a_worker_does_not_state_its_direct_queue(worker):
    worker.app.amqp.queues.select_add(worker_direct("w1@box"))
    assert statement(worker.app, worker.points)[-1] == ["celery"]


@pytest.mark.parametrize("module", [own_states, paused_queues, visibility])
def test_an_addition_with_nothing_to_do_changes_nothing(worker, monkeypatch, module):
    monkeypatch.delenv(local_channel.VARIABLE, raising=False)
    worker.pretend_transport("sqs")
    worker.task_events = False
    hooks = double(Hooks, worker=worker, app=worker.app)
    module.install(hooks)
    assert hooks.method_calls == []


def test_a_worker_without_a_branch_gets_no_addition_from_the_import(worker, installed, monkeypatch):
    monkeypatch.delenv(MARKER, raising=False)
    additions.on_worker_init(worker)
    assert not installed


def test_a_worker_states_only_the_queues_that_outlive_it():
    with Celery(set_as_current=False) as app:
        own = Queue("own", exclusive=True)
        app.conf.task_queues = [Queue("orders"), Queue("passing", auto_delete=True), own]
        stated = statement(app, SimpleNamespace(identity="i", release=""))
    assert stated[-1] == ["orders"]
