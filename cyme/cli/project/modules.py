"""Finds the Celery applications in a project's Python files, and the file that ``-A`` names."""

from __future__ import annotations

import ast
import os
import re
import tomllib
import warnings
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from cyme.cli.importing.services import text_of
from cyme.cli.project.tree import Tree

SETTINGS: Final = "DJANGO_SETTINGS_MODULE"

_SETTINGS_DEFAULT: Final = re.compile(
    rf"""
    {SETTINGS} ["'] \]? \s* [,=] \s*  # in setdefault(), or in an assignment to environ[]
    ["'] ( [\w.]+ ) ["']
    """,
    re.VERBOSE,
)
_MANIFESTS: Final = ("manage.py", "pyproject.toml", "requirements.txt", "Pipfile")
_ASIDE: Final = re.compile(
    r"""
    (^ | /)
    ( tests? | docs? | examples? | migrations | test_[^/]* | conftest\.py )
    (/ | $)
    """,
    re.VERBOSE,
)
#: Calls that return an application: the class, its subclasses, and the usual names of factories.
_MAKER: Final = re.compile(
    r"\w*Celery(App)?|(make|create|init|get|build)_celery(_app)?|celery_init_app"
)
#: A file without this has no application, so it need not be parsed.
_MAY_ASSIGN: Final = re.compile(
    r"""
    elery                                          # a fixed start keeps the search fast
    (?: (?: _?[aA]pp | _init_app )? \(             # Celery(), make_celery_app()
      | ["'] \]                                    # web.extensions["celery"]
      | (?<=\.celery) (?:_app)? [ ]* (?: \# | $ )  # web.celery_app
    )
    """,
    re.VERBOSE | re.MULTILINE,
)
_CONFIGURES: Final = re.compile(
    r"""
      ^ \w+ \. ( conf\b | config_from_ )  # app.conf.update(), app.config_from_object()
    | Celery\( [^)]* ( broker | config )  # Celery(broker=...)
    """,
    re.VERBOSE | re.MULTILINE,
)
_CALLS_FACTORY: Final = re.compile(
    r"""
    ^ ( \w+ [ ]* = [ ]* )?
    [\w.]* ( _app | _celery | celery_\w+ | setup ) \(  # create_app(), django.setup()
    """,
    re.VERBOSE | re.MULTILINE,
)
#: The start of an import's names, in parentheses or on one line.
_EARLIER_NAMES: Final = r"(?:\([^)]*|.*)"


@dataclass(frozen=True, slots=True)
class Module:
    """A value of ``-A``, its file, and the directory from which Python imports that."""

    celery_app: str
    file: Path
    root: Path


def is_aside(name: str) -> bool:
    """Return whether a file belongs to the tests, the docs or the examples."""
    return _ASIDE.search(name) is not None


def is_project(directory: Path) -> bool:
    return any((directory / name).is_file() for name in _MANIFESTS)


def scripts_in(directory: Path) -> set[str]:
    """Return the programs that the installation of a project creates."""
    with suppress(ValueError, RecursionError, AttributeError, TypeError):
        tables = tomllib.loads(text_of(directory / "pyproject.toml"))
        poetry = tables.get("tool", {}).get("poetry", {})
        return {*tables.get("project", {}).get("scripts", ()), *poetry.get("scripts", ())}
    return set()


def has_module(directory: Path, name: str) -> bool:
    return (directory / name).is_dir() or (directory / f"{name}.py").is_file()


def settings_in(file: Path) -> str:
    """Return the module of Django's settings that a file chooses; empty if there is none."""
    named = _SETTINGS_DEFAULT.search(text_of(file))
    return named[1] if named else ""


# --- from a name to its file ---------------------------------------------------------------------


def locate(tree: Tree, celery_app: str, near: Path, *, is_hint: bool = False) -> Module | None:
    """Return the module for a value of ``-A``; of several, the nearest to a directory.

    Args:
        is_hint: The name may be out of date, so its file must look like an application.
    """
    top = re.split("[.:]", celery_app)[0]
    pattern = re.compile(rf"(?:^|/){re.escape(top)}(?:/|\.py$)")
    names = (each for each in tree.names if top in each and each.endswith(".py"))
    places = {each[: found.start()] for each in names for found in pattern.finditer(each)}

    def distance(root: Path) -> tuple[object, ...]:
        steps = Path(os.path.relpath(root, near)).parts
        return is_aside(tree.name_of(root)), _is_package(root), steps.count(".."), len(steps), root

    found = [
        Module(celery_app, file, root)
        for root in (near, *sorted((tree.root / each for each in places), key=distance))
        if not (is_hint and root != tree.root and _is_package(root))
        if (file := _file_of(celery_app, root, is_hint=is_hint))
    ]
    # Several directories may have a module of that name, as one with Celery's settings.
    likely = (it for it in found if it.root == near or _may_create(it.file, tree))
    return next(likely, found[0] if found else None)


def _may_create(file: Path, tree: Tree) -> bool:
    name = tree.name_of(file)
    return not is_aside(name) and _MAY_ASSIGN.search(tree.texts.get(name, "")) is not None


def _file_of(celery_app: str, root: Path, *, is_hint: bool) -> Path | None:
    """Without a colon, the last part of a name may be a variable."""
    module, has_colon, _ = celery_app.partition(":")
    path = root.joinpath(*module.split("."))
    paths = [path] if has_colon else [path, path.parent]
    for each in (it for it in paths if root in it.parents):
        for file in (Path(f"{each}.py"), each / "celery.py", each / "__init__.py"):
            text = text_of(file)
            may_have_it = "elery" in text or (not is_hint and "import" in text)
            if may_have_it and (each == path or path.name in text):
                return file
    return None


def _is_package(directory: Path) -> bool:
    return os.path.lexists(directory / "__init__.py")


# --- from the files to names ---------------------------------------------------------------------


def creating(tree: Tree) -> list[Module]:
    """Return the modules with a global variable such as ``app = Celery()``."""
    return _assigning(tree, _is_application)


def aliasing(tree: Tree) -> list[Module]:
    """Return those with one such as ``web.celery_app``, which is often only a second name."""
    return _assigning(tree, _is_attribute)


def configuring(tree: Tree, created: Module) -> list[Module]:
    """Return the modules that import a bare application, and call the factory of its settings.

    Flask's factory style has such a module for the worker. Those named after it come first.
    """
    if _CONFIGURES.search(text_of(created.file)):
        return []
    module, _, variable = created.celery_app.partition(":")
    package = re.escape(module.partition(".")[0])
    imports = re.compile(
        rf"(?m)^from (?:{package}\b|\.)[\w.]* import {_EARLIER_NAMES}\b{variable}\b(?! as)"
    )
    entries = [
        _module(tree, name, variable)
        for name, text in python_sources(tree)
        if _CALLS_FACTORY.search(text) and imports.search(text)
    ]
    return sorted(entries, key=lambda each: not re.search("celery|worker", each.file.stem))


def imports(file: Path, created: Module) -> bool:
    """Return whether a file imports the variable of an application."""
    module, _, variable = created.celery_app.partition(":")
    last = re.escape(module.rpartition(".")[2])
    statement = rf"(?m)^from [\w.]*\b{last} import {_EARLIER_NAMES}\b{variable}\b"
    return re.search(statement, text_of(file)) is not None


def python_sources(tree: Tree) -> Iterator[tuple[str, str]]:
    for name, text in tree.texts.items():
        if name.endswith(".py") and not is_aside(name) and "/." not in f"/{name}":
            yield name, text


def _assigning(tree: Tree, is_wanted: Callable[[ast.expr | None], bool]) -> list[Module]:
    return [
        _module(tree, name, variable)
        for name, text in python_sources(tree)
        if _MAY_ASSIGN.search(text)
        for variable in _variables(text, is_wanted)
    ]


def _module(tree: Tree, name: str, variable: str) -> Module:
    file = tree.root / name
    root = _import_root(file, tree.root)
    module = ".".join(file.relative_to(root).with_suffix("").parts).removesuffix(".__init__")
    return Module(f"{module}:{variable}", file, root)


def _import_root(path: Path, directory: Path) -> Path:
    """Return the directory from which a module is imported."""
    inner = [each for each in path.parents if directory in each.parents]
    roots = (
        each
        for each in inner
        if not _is_package(each)
        and (each.name == "src" or (each / "manage.py").is_file() or not each.name.isidentifier())
    )
    if (root := next(roots, None)) is not None:
        return root
    if packages := [*filter(_is_package, inner)]:
        return packages[-1].parent
    # A directory without __init__.py is a package all the same if the module imports from it.
    imported = re.findall(r"(?m)^\s*(?:from|import) +(\w+|\.)", text_of(path))
    projects = (it for it in inner if is_project(it) and {it.name, "."}.isdisjoint(imported))
    return next(projects, directory)


def _variables(source: str, is_wanted: Callable[[ast.expr | None], bool]) -> list[str]:
    """Return the global variables of a module that get a Celery application."""
    try:
        with warnings.catch_warnings(action="ignore"):
            statements = list(_global_statements(ast.parse(source)))
    except (SyntaxError, ValueError, RecursionError):
        # The code may be for a later Python. Otherwise, the user needs to see that error.
        return re.findall(r"(?m)^(\w+) *= *Celery\(", source)[:1]
    names = [
        target.id
        for each in statements
        if isinstance(each, ast.Assign | ast.AnnAssign) and is_wanted(each.value)
        for target in (each.targets[:1] if isinstance(each, ast.Assign) else [each.target])
        if isinstance(target, ast.Name)
    ]
    return list(dict.fromkeys(names))


def _global_statements(node: ast.AST) -> Iterator[ast.AST]:
    for each in ast.iter_child_nodes(node):
        yield each
        is_branch = isinstance(each, ast.If) and "__name__" not in ast.unparse(each.test)
        if is_branch or isinstance(each, ast.Try | ast.With):
            yield from _global_statements(each)


def _is_attribute(value: ast.expr | None) -> bool:
    return isinstance(value, ast.Attribute) and value.attr in {"celery", "celery_app"}


def _is_application(value: ast.expr | None) -> bool:
    match value:
        case ast.Call(func=ast.Name(id=name) | ast.Attribute(attr=name)):
            return _MAKER.fullmatch(name) is not None
        case ast.Subscript(value=ast.Attribute(attr="extensions"), slice=ast.Constant("celery")):
            return True  # as in Flask's documentation
    return False
