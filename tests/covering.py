"""A plugin of pytest for ``bin/mutate``: it writes the lines that each test function runs.

It leaves out a function that fails, and one that starts a process although it has no such marker.
"""

import json
import sys
import time
from collections import Counter, defaultdict
from pathlib import Path

import coverage
import pytest
from gevent.threadpool import ThreadPool

#: Python's audit events for the start of a process.
STARTS = {"os.fork", "os.forkpty", "os.posix_spawn", "os.system", "subprocess.Popen"}


def pytest_addoption(parser):
    parser.addoption("--sources", help="the files to measure, with commas between them")
    parser.addoption("--lines", type=Path, help="write the lines of each test to this JSON file")


def pytest_configure(config):
    recorder = Recorder(config.getoption("sources").split(","), config.getoption("lines"))
    config.pluginmanager.register(recorder)


class Recorder:
    def __init__(self, sources, output):
        self._sources = {str(Path(each).resolve()): each for each in sources}
        self._output = output
        self._in_threads = set()
        self._coverage = coverage.Coverage(
            data_file=None, config_file=False, include=sources, concurrency="gevent"
        )
        self._test = ""
        self._took_s = Counter()
        self._left_out = {""}

    @pytest.hookimpl(wrapper=True)
    def pytest_runtestloop(self):
        sys.addaudithook(self._on_audit)
        with self._coverage.collect(), pytest.MonkeyPatch.context() as patch:
            patch.setattr(ThreadPool, "spawn", self._tracing(ThreadPool.spawn))
            result = yield
        self._write()
        return result

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item):
        # The id of a parameter may differ in the next run.
        self._test, began_s = item.nodeid.partition("[")[0], time.process_time()
        self._coverage.switch_context(self._test)
        result = yield
        self._took_s[self._test] += time.process_time() - began_s
        return result

    def pytest_runtest_logreport(self, report):
        if report.failed:
            self._left_out.add(self._test)

    def _on_audit(self, event, _arguments):
        if event in STARTS:
            self._left_out.add(self._test)

    def _tracing(self, spawn):
        """Trace the work of gevent's native threads, which coverage.py does not see."""

        def traced(work, *arguments, **named):
            sys.settrace(self._on_trace)
            return work(*arguments, **named)

        return lambda pool, *arguments, **named: spawn(pool, traced, *arguments, **named)

    def _on_trace(self, frame, _event, _argument):
        source = self._sources.get(frame.f_code.co_filename)
        if source is None:
            return None
        self._in_threads.add((self._test, source, frame.f_lineno))
        return self._on_trace

    def _write(self):
        data = self._coverage.get_data()
        lines = defaultdict(lambda: defaultdict(list))
        for test, source, line in self._in_threads.copy():
            lines[test][source].append(line)
        for file, source in self._sources.items():
            for line, tests in data.contexts_by_lineno(file).items():
                for test in tests:
                    lines[test][source].append(line)
        by_file = defaultdict(list)
        for test in sorted(lines.keys() - self._left_out):
            by_file[test.partition("::")[0]].append((test, self._took_s[test], lines[test]))
        self._output.write_text(json.dumps(by_file))
