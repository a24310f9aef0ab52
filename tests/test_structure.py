"""The laws of the tree that import-linter cannot check."""

import ast
import re
from collections import Counter
from graphlib import TopologicalSorter
from pathlib import Path

import grimp

ROOT = Path(__file__).parents[1]
SOURCES = sorted((ROOT / "cyme").rglob("*.py"))
FILES_IN_A_FOLDER_MAX = 45


def modules_with(pattern):
    found = (each for each in SOURCES if re.search(pattern, each.read_text()))
    return {each.relative_to(ROOT / "cyme").as_posix() for each in found}


def test_no_folder_has_too_many_files():
    files = (each for top in ("cyme", "tests") for each in (ROOT / top).rglob("*.*"))
    counts = Counter(each.parent for each in files if each.suffix != ".pyc")
    assert not [folder for folder, count in counts.items() if count > FILES_IN_A_FOLDER_MAX]


def test_the_modules_of_use_cases_import_each_other_in_no_circle():
    graph = grimp.build_graph("cyme", cache_dir=None)
    packages = ("cyme.controller", "cyme.features", "cyme.peers", "cyme.reports")
    modules = [each for package in packages for each in graph.find_descendants(package)]
    imports = {each: graph.find_modules_directly_imported_by(each) for each in modules}
    assert set(modules) <= set(TopologicalSorter(imports).static_order())


def test_only_the_adapters_know_a_broker_by_name():
    by_name = r"""(?i:["'](amqps?|pyamqp|rabbitmq|rediss?|sentinel|valkey)(://)?["'])"""
    found = modules_with(rf"{by_name}|import [\w, (\n]*\b(RABBITMQ|REDIS)\b|driver_type")
    adapters = ("brokers/", "inside/", "worker_protocol/")
    assert {each for each in found if not each.startswith(adapters)} == {
        "models/broker.py",  # the table of kinds
        "models/parameters.py",  # the schemes that a URL may have
        "branch/logs.py",  # the loggers of libraries
    }


def test_only_the_wiring_tests_whether_a_broker_is_relayed():
    found = modules_with(r"(kind|kind\))\.is_relayed")
    assert {each for each in found if not each.startswith("branch/")} == set()


def test_only_peers_sends_calls_and_ranks_branches():
    assert modules_with(r"members\.forward\(") == {"peers/peers.py"}
    assert modules_with(r"peers\.ranking import .*ranking") == {
        "peers/peers.py",
        "monitoring/leader.py",  # it prefers the branches that have workers on a broker
        "testing/simulation/releases.py",
    }


def test_only_the_wiring_names_the_objects_that_answer_other_branches():
    assert modules_with(r"peers\.serve\(") == {"branch/wiring.py"}


def assigned_objects(*packages):
    """Return the source text of each object of which some packages assign an attribute."""
    paths = (each for package in packages for each in (ROOT / "cyme" / package).rglob("*.py"))
    nodes = (node for each in paths for node in ast.walk(ast.parse(each.read_text())))
    attributes = (each for each in nodes if isinstance(each, ast.Attribute))
    return {ast.unparse(each.value) for each in attributes if isinstance(each.ctx, ast.Store)}


def test_the_wiring_assigns_no_attribute_of_a_part():
    of_libraries = {"child", "connection", "first", "hub", "record"}
    assert assigned_objects("branch", "service") <= {"self", *of_libraries}


def test_no_part_assigns_an_attribute_of_a_part_that_it_uses():
    packages = ("api", "application", "cluster", "controller", "events", "features")
    packages += ("monitoring", "peers", "reports", "store", "supervisor")
    kept = {each for each in assigned_objects(*packages) if re.fullmatch(r"self\.[\w.]+", each)}
    # These are plain records of state, which their owners change.
    assert kept <= {
        "self._me",
        "self._traffic",
        "self._watched_traffic",
        "self.ledger",
        "self.traffic",
    }
