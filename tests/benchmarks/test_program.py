import msgspec
import pytest
from click.testing import CliRunner

from benchmarks import __main__ as program
from benchmarks.report import Report
from benchmarks.run import BenchmarkFailed

pytestmark = pytest.mark.processes


def invoke(*arguments):
    return CliRunner().invoke(program.main, [str(argument) for argument in arguments])


@pytest.fixture
def runs(monkeypatch):
    """Have ``read`` take 3 s, and ``write`` fail. Yields how they ran."""
    runs = []

    def known(run):
        """Is it known?"""
        runs.append(run)
        run.add("time, s", 3.0)

    def unknown(run):
        run.start("-c", "raise SystemExit('no luck')").wait()
        raise BenchmarkFailed("nobody knows")

    monkeypatch.setitem(program.NAMED, "read", (known, {"time, s": "median <= 2"}))
    monkeypatch.setitem(program.NAMED, "write", (unknown, {}))
    return runs


def test_lists_every_question():
    lines = invoke("list").output.splitlines()
    assert [line.split()[0] for line in lines] == [
        *program.NAMED,
        "day",
        "verdicts",
        "deploys",
        "changes",
        "replay",
        "reviews",
        "sizes",
    ]
    assert all(line.endswith("?") for line in lines)


def test_runs_shows_writes_and_compares_a_report(runs, tmp_path):
    path = tmp_path / "report.json"
    result = invoke("run", "read", "--quick", "--json", path)
    assert result.exit_code == 0, result.output
    assert "Is it known?" in result.output
    assert "missed" in result.output
    report = msgspec.json.decode(path.read_bytes(), type=Report)
    assert report.answers == {"read": {"time, s": [3.0]}}
    assert report.made_with["rounds"] == "quick"
    assert runs[0].quick
    assert not runs[0].directory.exists()
    assert "same" in invoke("compare", path, path).output


def test_a_broker_is_told_without_its_password(runs, tmp_path):
    path = tmp_path / "report.json"
    assert invoke("run", "read", "--broker", "amqp://u:pw@h", "--json", path).exit_code == 0
    assert runs[0].broker == "amqp://u:pw@h"
    assert "pw" not in path.read_text()


def test_a_question_that_fails_says_why_and_does_not_stop_the_others(runs, tmp_path):
    path = tmp_path / "report.json"
    result = invoke("run", "write", "read", "--json", path)
    assert result.exit_code == 1
    report = msgspec.json.decode(path.read_bytes(), type=Report)
    assert report.failures == {"write": "nobody knows\nno luck\n"}
    assert list(report.answers) == ["read"]


def test_what_is_not_a_report_is_told(tmp_path):
    path = tmp_path / "other.json"
    path.write_text('{"some": "thing"}')
    result = invoke("compare", path, path)
    assert result.exit_code == 1
    assert "This is no report of 'benchmarks run --json'" in result.output
