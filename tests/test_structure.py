"""The laws of the tree that import-linter cannot check."""

import ast
import re
from collections import Counter
from functools import cache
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


def test_no_import_is_circular():
    graph = grimp.build_graph("cyme", cache_dir=None)
    imports = {each: graph.find_modules_directly_imported_by(each) for each in graph.modules}
    TopologicalSorter(imports).prepare()


def test_no_import_of_the_page_is_circular():
    imports = {}
    for script in (ROOT / "cyme/admin/js").rglob("*.js"):
        names = re.findall(r'(?m)^(?:import|export)[^;]*? from "(\.[^"]+)"', script.read_text())
        imports[script] = {(script.parent / each).resolve() for each in names}
    assert any(imports.values())
    TopologicalSorter(imports).prepare()


def test_only_the_adapters_know_a_broker_by_name():
    by_name = r"""(?i:["'](amqps?|pyamqp|rabbitmq|rediss?|sentinel|valkey)(://)?["'])"""
    found = modules_with(rf"{by_name}|import [\w, (\n]*\b(RABBITMQ|REDIS)\b|driver_type")
    adapters = ("brokers/", "inside/", "worker_protocol/")
    assert {each for each in found if not each.startswith(adapters)} == {
        "models/broker.py",  # the table of kinds
        "models/parameters/schemes.py",  # the schemes that a URL may have
        "branch/logs.py",  # the loggers of libraries
    }


def test_only_the_wiring_tests_whether_a_broker_is_relayed():
    found = modules_with(r"(kind|kind\))\.is_relayed")
    assert {each for each in found if not each.startswith("branch/")} == set()


def test_only_peers_sends_calls_and_ranks_branches():
    assert modules_with(r"members\.forward\(") == {"peers/peers.py"}
    assert modules_with(r"peers\.ranking import .*ranking") == {
        "peers/peers.py",
        "controller/leaders/leader.py",  # it prefers the branches that have workers on a broker
    }


def test_only_the_wiring_names_the_objects_that_answer_other_branches():
    assert modules_with(r"peers\.serve\(") == {"branch/hosting/half.py"}


def test_the_values_of_a_branch_are_structs():
    graph = grimp.build_graph("cyme", cache_dir=None)
    of_client = graph.find_upstream_modules("cyme.client", as_package=True)
    others = ("cli/", "client/", "inside/", "branch/settings/", "tasks/")
    found = set()
    for path in modules_with(r"(?m)^@(dataclasses\.)?dataclass"):
        module = path.removesuffix(".py").removesuffix("/__init__").replace("/", ".")
        if not path.startswith((*others, "worker_protocol/")) and f"cyme.{module}" not in of_client:
            found.add(path)
    # A Struct cannot leave a field out of its comparison, or out of its constructor.
    assert found == {
        "api/streaming/broadcaster.py",
        "branch/registry.py",
        "watching/schedules/run_sender.py",
        "hosting/cluster/protocol/actions.py",
        "models/application.py",
    }


def aliases_in(function):
    """Return the local names that stand for an attribute, each with its source text."""
    pairs = []
    for node in ast.walk(function):
        if isinstance(node, ast.Assign):
            pairs += [(target, node.value) for target in node.targets]
        elif isinstance(node, ast.AnnAssign | ast.NamedExpr):
            pairs.append((node.target, node.value))
    aliases = {}
    for targets, values in sorted(pairs, key=lambda pair: pair[0].lineno):
        for target, value in zip(members_of(targets), members_of(values), strict=False):
            if isinstance(target, ast.Name) and isinstance(value, ast.Attribute | ast.Name):
                aliases[target.id] = spelled_out(value, aliases)
    return aliases


def members_of(node):
    return node.elts if isinstance(node, ast.Tuple) else [node]


def spelled_out(node, aliases):
    first, dot, rest = ast.unparse(node).partition(".")
    return aliases.get(first, first) + dot + rest


def assignments_in(tree):
    """Return each object of which a function assigns an attribute, with that attribute."""
    assignments = set()
    for function in (each for each in ast.walk(tree) if isinstance(each, ast.FunctionDef)):
        attributes = (each for each in ast.walk(function) if isinstance(each, ast.Attribute))
        if assigned := [each for each in attributes if isinstance(each.ctx, ast.Store)]:
            aliases = aliases_in(function)
            assignments |= {(spelled_out(each.value, aliases), each.attr) for each in assigned}
    return assignments


@cache
def tree_of(module):
    return ast.parse((ROOT / "cyme" / module).read_text())


@cache
def assignments():
    """Return the assignments of a branch, the client and the command, by module."""
    # Parsing is slow, so a pattern selects the modules that assign more than ``self.name``.
    modules = modules_with(r"(?<!\bself)\.\w+(, [^=\n]+)? [-+*/|&]?= ")
    # The code in a worker changes Celery's objects, and the simulator those of a branch.
    ours = (each for each in modules if not each.startswith(("inside/", "tasks/")))
    return {each: assignments_in(tree_of(each)) for each in ours}


def assigned_objects(*packages):
    modules = (each for each in assignments() if each.startswith(packages))
    return {owner for module in modules for owner, _ in assignments()[module]}


def test_an_assignment_is_seen_through_local_aliases():
    source = """
def survey(self):
    coverage, now = self._coverage, 0
    if roster := coverage.roster:
        roster.surveyed_at = now
"""
    assert assignments_in(ast.parse(source)) == {("self._coverage.roster", "surveyed_at")}


def test_the_wiring_assigns_no_attribute_of_a_part():
    of_libraries = {
        "child",
        "connection",
        "first",
        "gevent.config",
        "gevent.events",
        "hub",
        "record",
    }
    assert assigned_objects("branch", "api/service") <= {"self", *of_libraries}


def test_no_part_assigns_an_attribute_of_a_part_that_it_uses():
    objects = assigned_objects("api", "controller", "hosting", "peers", "store", "watching")
    kept = {each for each in objects if re.fullmatch(r"self\.[\w.]+", each)}
    # These are plain records of state, which their owners change.
    of_counted_worker = {"self.arrivals", "self.balance", "self.losses"}
    others = {"self._me", "self._traffic", "self._watched_traffic", "self.traffic"}
    assert kept <= of_counted_worker | others


def is_part(definition):
    """A dataclass that shows its fields is a plain record. A private class is its module's own."""
    decorators = " ".join(map(ast.unparse, definition.decorator_list))
    is_record = "dataclass" in decorators and "repr=False" not in decorators
    is_value = re.search("Enum|Error|Struct", " ".join(map(ast.unparse, definition.bases)))
    return not is_record and not is_value and not definition.name.startswith("_")


@cache
def attributes_of(definition):
    fields = {each.target.id for each in definition.body if isinstance(each, ast.AnnAssign)}
    return fields | {name for owner, name in assignments_in(definition) if owner == "self"}


def classes_named_in(module):
    """Yield the classes that a module defines, or imports from another module of Cyme."""
    for node in tree_of(module).body:
        if isinstance(node, ast.ClassDef):
            yield node
        elif isinstance(node, ast.ImportFrom) and node.module.startswith("cyme."):
            source = node.module.removeprefix("cyme.").replace(".", "/") + ".py"
            names = {each.name for each in node.names if each.name[0].isupper()}
            if names and (ROOT / "cyme" / source).exists():
                classes = (each for each in tree_of(source).body if isinstance(each, ast.ClassDef))
                yield from (each for each in classes if each.name in names)


def test_no_module_assigns_an_attribute_of_a_part_that_it_names():
    """This also finds a part that is an argument, a result or an item of a table."""
    changed = set()
    for module, pairs in assignments().items():
        names = {name for owner, name in pairs if owner != "self"}
        classes = list(classes_named_in(module))
        names -= {name for each in classes if not is_part(each) for name in attributes_of(each)}
        changed |= {each.name for each in classes if names & attributes_of(each)}
    assert changed <= {
        "ApiRequest",  # falcon builds it, and the middleware fills it in
        "BrokerUnavailable",  # its class methods complete a new error
    }


def is_parallel_assignment(node):
    """Return whether a node is like ``a, b = x, y``, and is not a swap."""
    if not isinstance(node, ast.Assign) or not isinstance(node.value, ast.Tuple):
        return False
    values = set(map(ast.unparse, node.value.elts))
    targets = (each for each in node.targets if isinstance(each, ast.Tuple))
    return any(set(map(ast.unparse, each.elts)) != values for each in targets)


def is_loop_over_one_value(node):
    if not isinstance(node, ast.For | ast.comprehension):
        return False
    values = node.iter.elts if isinstance(node.iter, ast.List | ast.Tuple) else []
    return len(values) == 1 and not isinstance(values[0], ast.Starred)


def test_each_assignment_is_a_statement_of_its_own():
    found = []
    # Parsing is slow, so a pattern selects the modules that may have either form.
    for module in modules_with(r", [\w.:\[\]\"]+ = .*(,|\(\n)|for .* in (\[|\((\n|.*,\)))"):
        nodes = ast.walk(tree_of(module))
        dense = [it for it in nodes if is_parallel_assignment(it) or is_loop_over_one_value(it)]
        found += [f"{module}: {ast.unparse(each)}" for each in dense]
    assert found == []
