"""A setting that the review prints takes effect, however the application keeps its settings."""

import json
import subprocess
import sys

import pytest

from cyme.models.inspection import StoredResults
from cyme.watching.review.rules.items import Check
from tests.rules.diagnosis.builders import scheduled
from tests.rules.review.builders import Past, facts, outcome, task, worker
from tests.rules.review.test_servers import MIB, drops
from tests.system.environments import oldest_celery
from tests.system.marks import soak

pytestmark = pytest.mark.long

#: The names of the broker, its options and the expiry of results, and the namespace.
STYLES = {
    "plain": ("broker_url", "broker_transport_options", "result_expires", None),
    "Django": (
        *("CELERY_BROKER_URL", "CELERY_BROKER_TRANSPORT_OPTIONS", "CELERY_RESULT_EXPIRES"),
        "CELERY",
    ),
    "old names": ("BROKER_URL", "BROKER_TRANSPORT_OPTIONS", "CELERY_TASK_RESULT_EXPIRES", None),
}

APPLICATION = """
import json, celery
class Settings:
    {} = "sentinel://127.0.0.1/0"
    {} = {{"master_name": "main", "visibility_timeout": 60}}
    {} = None
app = celery.Celery("shop")
app.config_from_object(Settings, namespace={!r})
{line}
print(json.dumps([app.conf.result_expires, app.connection_for_read().transport_options]))
"""


@pytest.fixture(params=["5.7.0", soak("5.2.7")])
def version(request):
    return request.param


@pytest.fixture(params=STYLES)
def after(request, version):
    """Return what runs the application with a line, and returns its expiry and its options."""
    python = oldest_celery() if version == "5.2.7" else sys.executable

    def run(line):
        code = APPLICATION.format(*STYLES[request.param], line=line)
        return json.loads(subprocess.check_output([python, "-c", code], timeout=60))

    return run


@pytest.mark.cure("redis-filling")
def test_results_expire(after, version):
    known = facts(
        workers=[worker(model={"celery": version})],
        broker={"drops": drops(90)},
        results=StoredResults(database=0, size_bytes=80 * MIB, expires_s=None),
    )
    cure = outcome(Check.REDIS_FILLING, known).cure
    assert after(cure) == [3600, {"master_name": "main", "visibility_timeout": 60}]


@pytest.mark.cure("visibility-timeout-near")
def test_the_visibility_timeout_rises_and_sentinel_keeps_its_name(after):
    own = worker(scheduled(50), visibility_timeout_s=60)
    cure = outcome(Check.VISIBILITY_TIMEOUT_NEAR, facts(task(Past().runs(1), own))).cure
    assert after(cure) == [None, {"master_name": "main", "visibility_timeout": 100}]
