"""Lets ``bin/test -k NAME`` begin before pytest has imported all test files.

A search of the text guesses a few files, which are collected and run first. All other files are
collected and run afterwards, because the id of a parameter can match too. So the guess changes only
the order of the tests, and pytest alone selects them.
"""

import re
from itertools import pairwise

import pytest

from tests.plugin import garbage_collector_paused

FIRST_FILES_MAX = 10
#: These options need the whole list of tests before the first one runs.
WHOLE_LIST_OPTIONS = ("collectonly", "numprocesses", "lf", "failedfirst", "newfirst", "stepwise")


def pytest_configure(config):
    if config.option.file_or_dir or hasattr(config, "workerinput"):
        return
    if any(config.getoption(name, None) for name in WHOLE_LIST_OPTIONS):
        return
    if files := likely_files(config.rootpath / "tests", config.option.keyword):
        config.pluginmanager.register(EarlyStart(files))


def likely_files(folder, expression):
    """Return files with a word of the expression in the name of a test, or else anywhere."""
    words = set(re.findall(r"\w+", expression.lower())) - {"and", "or", "not"}
    in_names = []
    in_text = []
    for path in sorted(folder.rglob("test_*.py")):
        text = path.read_text().lower()
        names = " ".join([str(path.relative_to(folder)), *re.findall(r"def (test_\w+)", text)])
        if any(word in names for word in words):
            in_names.append(path)
        elif any(word in text for word in words):
            in_text.append(path)
    return (in_names or in_text)[:FIRST_FILES_MAX]


class EarlyStart:
    def __init__(self, files):
        self._first_paths = {path for file in files for path in (file, *file.parents)}
        self._postponed = []
        self._is_postponing = True

    @pytest.hookimpl(tryfirst=True)
    def pytest_make_collect_report(self, collector):
        """Report the other files and folders as empty for now."""
        if not self._is_postponing or collector.path in self._first_paths:
            return None
        self._postponed.append(collector)
        return pytest.CollectReport(collector.nodeid, "passed", longrepr=None, result=[])

    def pytest_report_collectionfinish(self):
        return "The likeliest files run first. The others are collected afterwards."

    @pytest.hookimpl(wrapper=True)
    def pytest_runtestloop(self, session):
        yield
        self._is_postponing = False
        with garbage_collector_paused():
            items = list(self._postponed_tests(session))
        hook = session.config.hook
        hook.pytest_collection_modifyitems(session=session, config=session.config, items=items)
        session.testscollected += len(items)
        for item, following in pairwise([*items, None]):
            if session.shouldfail or session.shouldstop:
                break
            hook.pytest_runtest_protocol(item=item, nextitem=following)
        return True

    def _postponed_tests(self, session):
        for collector in self._postponed:
            report = collector.ihook.pytest_make_collect_report(collector=collector)
            collector.ihook.pytest_collectreport(report=report)
            for child in report.result:
                yield from session.genitems(child)
