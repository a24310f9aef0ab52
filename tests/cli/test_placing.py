"""``cyme drain`` and ``rebalance`` report when they return before the moves have ended."""

from cyme.client import Client, Move


def test_a_drain_reports_that_it_does_not_wait(cli, url):
    cli("create app shop")
    cli("create instance w1 -a shop pinned=true")
    assert "does not wait" in cli("drain branch1 --wait", code=1).err
    assert "does not wait" not in cli("drain branch1", code=1).err


def test_a_rebalance_reports_that_its_moves_have_only_begun(cli, url, monkeypatch):
    moves = [Move("w1", "branch1", "branch2", "")]
    monkeypatch.setattr(Client, "rebalance", lambda *_, **__: moves)
    assert "The moves have begun" in cli("rebalance").err
    assert not cli("rebalance --dry-run").err
