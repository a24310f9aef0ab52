"""``cyme alert-target``, and the routes and the client below it."""

import io
import json

from cyme.cli.exits import Exit
from tests.alert_targets import alert_target
from tests.api.branch import ADMIN
from tests.cli.conftest import served


def test_a_target_is_set_tested_listed_and_deleted(cli, branch, monkeypatch):
    monkeypatch.setenv("CYME_TOKEN", ADMIN["Authorization"].removeprefix("Bearer "))
    with served(branch.closed_app) as url, alert_target() as chat:
        monkeypatch.setenv("CYME_URL", url)
        assert "sent nowhere" in cli("alert-target test", code=Exit.NOT_FOUND).err
        monkeypatch.setattr("sys.stdin", io.StringIO("chat.test/hush"))
        refusal = cli("alert-target set ops", code=Exit.USAGE).err
        assert ("not an http or https URL" in refusal, "hush" in refusal) == (True, False)
        monkeypatch.setattr("sys.stdin", io.StringIO(f"{chat.url}/hush\r\n"))
        cli("alert-target set ops --format teams")
        assert cli("alert-target test").out == "ops accepted the test: HTTP 204\n"
        assert (chat.sent[0].path, chat.sent[0].json["type"]) == ("/hush", "message")
        chat.answers.append((403, {}))
        ran = cli("alert-target test ops -o json", code=Exit.FAILED)
        assert json.loads(ran.out)["items"][0]["status"] == 403
        assert cli("alert-target list").lines[1].split()[:3] == ["ops", chat.url, "teams"]
        monkeypatch.setattr("sys.stdin", io.StringIO(f"{chat.url}/other"))
        assert "still in the format teams" in cli("alert-target set ops").err
        monkeypatch.setattr("sys.stdin", io.StringIO(f"{chat.url}/other"))
        cli("alert-target set ops --format auto")
        assert cli("alert-target list").lines[1].split()[2] == "json"
        cli("alert-target delete ops")
        assert "sent nowhere" in cli("alert-target list").err
        unknown = cli("alert-target delete ops", code=Exit.NOT_FOUND)
        assert "'cyme get alert-targets' lists the existing ones." in unknown.err


def test_pagerduty_gets_the_key_of_the_url(cli, branch, monkeypatch):
    monkeypatch.setenv("CYME_TOKEN", ADMIN["Authorization"].removeprefix("Bearer "))
    with served(branch.closed_app) as url, alert_target() as pagerduty:
        monkeypatch.setenv("CYME_URL", url)
        monkeypatch.setattr("sys.stdin", io.StringIO(f"{pagerduty.url}/v2/enqueue"))
        refusal = cli("alert-target set ops --format pagerduty", code=Exit.USAGE).err
        assert "routing_key=KEY" in refusal
        monkeypatch.setattr("sys.stdin", io.StringIO(f"{pagerduty.url}/v2/enqueue?routing_key=k1"))
        cli("alert-target set ops --format pagerduty")
        cli("alert-target test")
        event = pagerduty.sent[0].json
        assert (event["routing_key"], event["event_action"]) == ("k1", "trigger")
