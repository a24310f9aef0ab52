"""Each feature has a story in tests/system that CI runs."""

from importlib import import_module

from tests.house.checkout import ROOT

#: With one of these markers, CI may leave a story out or accept its failure.
OPTIONAL = {"soak", "skip", "xfail"}

#: These folders answer no request, so the stories of the others cover them.
GATHERING = {
    *("accounts", "attempts", "collecting", "deliveries", "history", "ledger", "listing"),
    *("queues", "traces", "values"),
}


def marks_of(owner):
    marks = getattr(owner, "pytestmark", [])
    return marks if isinstance(marks, list) else [marks]


def stories(marker):
    """Yield the marks of each test in the files that use a marker."""
    for path in (ROOT / "tests/system").rglob("test_*.py"):
        if f"mark.{marker}(" in path.read_text():
            module = import_module(".".join(path.relative_to(ROOT).with_suffix("").parts))
            tests = (each for name, each in vars(module).items() if name.startswith("test_"))
            yield from ([*marks_of(module), *marks_of(each)] for each in tests)


def allow_ci(marks):
    return OPTIONAL.isdisjoint(each.name for each in marks)


def runs_in_ci(marks):
    """Return whether CI runs a story, with at least one case of each parameter."""
    for cases in (each.args[1] for each in marks if each.name == "parametrize"):
        if not any(allow_ci([*marks, *getattr(each, "marks", ())]) for each in cases):
            return False
    return allow_ci(marks)


def test_each_feature_has_a_story_that_runs_in_ci():
    features = {each.parent.name for each in ROOT.glob("cyme/watching/*/__init__.py")} - GATHERING
    features |= {each.parent.name for each in ROOT.glob("cyme/hosting/*/use_cases.py")}
    named = set()
    for marks in filter(runs_in_ci, stories("feature")):
        named.update(name for each in marks if each.name == "feature" for name in each.args)
    assert named == features
