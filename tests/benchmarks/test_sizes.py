import re

import pytest
from click.testing import CliRunner

from benchmarks.run import ROOT
from benchmarks.sizes import command, questions
from tests.api.branch import made_branch  # noqa: F401 - the fixture "branch"


@pytest.fixture
def description(branch):
    return branch.client.get("/openapi.json").json


def test_a_new_route_joins_by_itself(description):
    parameters = [{"$ref": f"#/components/parameters/New.{name}"} for name in ("q", "follow")]
    description["paths"]["/{app}/new/{thing}/"] = {"get": {"summary": "", "parameters": parameters}}
    asked = {questions.filled(each) for each in questions.routes(description)}
    assert {"/watched/new/queue0/?follow=0", "/watched/new/queue0/?q=nowhere&follow=0"} < asked


def test_no_route_sends_a_task(description):
    assert "/{app}/queue/{queue}/" in description["paths"]
    assert not [each for each in questions.routes(description) if "/queue/" in each]


def test_each_query_belongs_to_a_route(description):
    asked = [*questions.routes(description), *questions.flower_routes()]
    assert questions.QUERIES.keys() < {each.partition("?")[0] for each in asked}


def test_each_screen_is_loaded():
    table = (ROOT / "cyme/admin/js/screens.js").read_text()
    lines = table.partition("const SCREENS = [\n")[2].partition("];")[0].splitlines()
    names = {line.split('"')[1] for line in lines}
    assert {each.split("/")[2] for each in questions.screens()} == names


def test_a_seed_draws_the_shape():
    assert command.LARGE.drawn(1) == command.LARGE.drawn(1)
    assert command.LARGE.drawn(1).names != command.LARGE.drawn(2).names


@pytest.mark.long
@pytest.mark.redis
@pytest.mark.processes
@pytest.mark.timeout(240)
def test_it_plays_both_fleets_and_prints_the_worst_first(redis_url, monkeypatch):
    monkeypatch.setattr(command, "SMALL", command.SMALL._replace(tasks=50))
    monkeypatch.setattr(command, "QUICK", command.SMALL._replace(tasks=600, queues=8))
    monkeypatch.setenv("COLUMNS", "200")
    only = "^/(ping/|api/tasks|cluster/tasks/{task}/)$|get tasks$"
    options = ["--broker", redis_url, "--quick", "--no-flower", "--browser=", "--only", only]
    result = CliRunner().invoke(command.sizes, options)

    assert result.exit_code == 0, result.output
    assert result.output.count("Cyme, attached task, us") == 2
    rows = re.findall("^│(.*)│$", result.output.partition("The worst of 4")[2], re.MULTILINE)
    cells = [[cell.strip() for cell in row.split("│")] for row in rows]
    times = [float(row[2].replace(",", "")) for row in cells]
    assert (times, [row[-1] for row in cells]) == (sorted(times, reverse=True), [""] * 4)
