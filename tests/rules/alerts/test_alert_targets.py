import pytest

from cyme.base.text.urls import check_target
from cyme.watching.alerts.rules import targets as alert_targets
from cyme.watching.alerts.rules.targets import AlertTarget, merged


def target(name, at, url="http://localhost/hook"):
    return AlertTarget(name=name, url=url, changed_at=at)


def test_the_last_change_of_a_target_wins_in_any_order():
    mine, theirs = [target("a", 1), target("b", 5)], [target("a", 2, url=""), target("b", 4, "")]
    assert merged(mine, theirs) == merged(theirs, mine) == (theirs[0], mine[1])


def test_only_the_latest_tombstones_are_kept(monkeypatch):
    monkeypatch.setattr(alert_targets, "TOMBSTONES_MAX", 1)
    kept = merged([target("alive", 0), target("old", 1, url=""), target("new", 2, url="")])
    assert [each.name for each in kept] == ["alive", "new"]


@pytest.mark.parametrize("url", ["ftp://h/", "http://", "http://h:port/", "http://h/a b", "h\n"])
def test_refuses_a_url_that_takes_no_post(url):
    assert check_target("https://h/a%20b") == "https://h/a%20b"
    with pytest.raises(ValueError, match="write it as"):
        check_target(url)
