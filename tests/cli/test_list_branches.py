import json
import os

import pytest

from cyme.branch import registry
from cyme.branch.registry import RunningBranch, start_token
from cyme.cli.list_branches import main, run
from tests.client.server import problem, responds, serving


def register(state, url, directory):
    here = RunningBranch(
        id="b1", url=url, directory=str(directory), pid=os.getpid(),
        started=start_token(os.getpid()), cluster="default",
    )  # fmt: skip
    registry.register(state, here)


def test_prints_the_ids_of_the_cluster_that_the_environment_names(monkeypatch, capsys):
    with serving(responds(["b", "a"])) as server:
        monkeypatch.setenv("CYME_URL", server.url)
        monkeypatch.setenv("CYME_TOKEN", "t")
        assert run([]) == 0
        assert run(["--limit", "1"]) == 0
        assert server.asked[0].headers["authorization"] == "Bearer t"
    lines = capsys.readouterr().out.splitlines()
    assert [json.loads(line) for line in lines] == [["a", "b"], ["a"]]


def test_asks_the_branches_of_the_context_that_is_used(cli):
    with serving(responds(["b1"])) as server:
        cli("context", "set", "prod", server.url, "--use")
        assert run([]) == 0
        assert len(server.asked) == 1


def test_finds_a_branch_of_this_machine_and_its_token(tmp_path, capsys):
    (tmp_path / "admin.token").write_text("s3cret\n")
    with serving(responds(["b1"])) as server:
        register(tmp_path / "state", server.url, tmp_path)
        with pytest.raises(SystemExit) as ended:
            main_with([])
        assert ended.value.code == 0
        assert server.asked[0].headers["authorization"] == "Bearer s3cret"
    assert json.loads(capsys.readouterr().out) == ["b1"]


def main_with(arguments):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("sys.argv", ["cyme-list-branches", *arguments])
        main()


def test_lists_those_that_own_instances_on_a_broker(monkeypatch, capsys):
    rows = [
        {"name": "x", "app": "a", "branch": "b1", "broker": {"url": "redis://:********@h/1"}},
        {"name": "y", "app": "a", "branch": "b2", "broker": {"url": "redis://h/2"}},
        {"name": "z", "app": "a", "branch": "b1", "broker": {"url": "redis://:********@h/1"}},
    ]
    with serving(responds(rows)) as server:
        monkeypatch.setenv("CYME_URL", server.url)
        assert run(["--broker", "redis://:s3cret@h/1"]) == 0
    assert json.loads(capsys.readouterr().out) == ["b1"]


@pytest.mark.parametrize(
    ("url", "arguments", "code", "expected"),
    [
        ("gopher://x", [], 2, "not a branch URL"),
        ("", ["--limit", "-1"], 2, "--limit"),
        ("refusing", [], 1, "Ask somebody."),
    ],
)
def test_explains_what_went_wrong(url, arguments, code, expected, monkeypatch, capsys):
    with serving(problem(403, "Ask somebody.")) as server:
        monkeypatch.setenv("CYME_URL", server.url if url == "refusing" else url)
        assert run(arguments) == code
    printed = capsys.readouterr()
    assert (printed.out, expected in printed.err) == ("", True)
