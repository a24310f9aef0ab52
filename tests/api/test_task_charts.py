import pytest

from cyme.watching.history.chart_figures import ChartFilter, ChartPoint, NameFigures


@pytest.fixture(autouse=True)
def history(branch, monkeypatch):
    """A history that remembers what it was asked."""
    history = branch.service.telemetry.queries
    asked = []
    point = ChartPoint(at=1_700_000_000, ended=3, failed=1, runs=2, run_s=1.23456, depth=7)
    rows = {"chart": (point,), "names": (NameFigures(app="foo", name="add", ended=2),)}
    for name, found in rows.items():
        monkeypatch.setattr(
            history, name, lambda wanted, *, timeout_s, found=found: asked.append(wanted) or found
        )
    return asked


def test_the_series_has_its_points_and_the_restarts(branch, history):
    branch.journal.record("instance.restarting", "it was asked for", app="foo", instance="w1")
    answer = branch.client.simulate_get("/cluster/tasks/series/?hours=6&app=foo&name=add,pay").json
    assert history == [ChartFilter(hours=6, apps=("foo",), names=("add", "pay"))]
    (point,) = answer["points"]
    assert point["at"] == "2023-11-14T22:13:20Z"
    assert (point["ended"], point["run_s"]) == (3, 1.235)
    assert (point["depth"], point["oldest_s"]) == (7, None)
    assert [each["instance"] for each in answer["restarts"]] == ["w1"]


def test_the_names_have_their_figures(branch):
    (row,) = branch.client.simulate_get("/cluster/tasks/names/").json
    assert (row["app"], row["name"], row["ended"], row["wait_s_max"]) == ("foo", "add", 2, 0.0)


def test_other_hours_are_refused(branch):
    reply = branch.client.simulate_get("/cluster/tasks/names/?hours=2")
    assert reply.status_code == 400
    assert reply.json["errors"] == [{"parameter": "hours", "detail": "must be one of 1, 6, 24"}]


@pytest.mark.parametrize(
    "query", ["", "since=400000", "since=60&until=120", "since=2999-01-01T00:00:00Z"]
)
def test_a_period_that_is_empty_or_too_long_is_refused(branch, query):
    assert branch.client.simulate_get(f"/cluster/period/?{query}").status_code == 400
