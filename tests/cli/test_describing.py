"""``cyme describe`` shows times in the local time zone, as the other commands do."""

import re
from datetime import datetime
from zoneinfo import ZoneInfo


def test_describes_times_in_the_local_zone(cli, url, here):
    here("Asia/Kolkata")
    cli("create app shop")
    created = datetime.fromisoformat(cli("get app shop -o jsonpath={.created_at}").out.strip())
    local = created.astimezone(ZoneInfo("Asia/Kolkata"))
    assert re.search(rf"created at .*{local:%H:%M:%S} \(", cli("describe app shop").out)
