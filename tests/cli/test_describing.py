"""``cyme describe`` shows local times, and names the command that shows more."""

import re
from datetime import datetime
from zoneinfo import ZoneInfo

from cyme.cli import kinds
from cyme.cli.commands.describe import _advice
from cyme.client.replies.tasks import FailureGroupInfo


def test_describes_times_in_the_local_zone(cli, url, here):
    here("Asia/Kolkata")
    cli("create app shop")
    created = datetime.fromisoformat(cli("get app shop -o jsonpath={.created_at}").out.strip())
    local = created.astimezone(ZoneInfo("Asia/Kolkata"))
    assert re.search(rf"created at .*{local:%H:%M:%S} \(", cli("describe app shop").out)


def test_a_failure_names_the_command_for_its_traceback():
    assert "'cyme describe task UUID'" in _advice(kinds.FAILURES, FailureGroupInfo({"id": "e0e1"}))
