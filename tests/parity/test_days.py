"""Short generated days have the same runs in the same order under Cyme as under plain Celery.

Cyme's task list and its diagnosis agree with those runs. The times depend on the machine, so only
the benchmark judges them.
"""

import json
import subprocess
import sys
from importlib import metadata

import pytest

from tests.house.checkout import ROOT
from tests.own_servers import BUNDLED_VALKEY, program
from tests.support.days import UNTROUBLED

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]

SERVERS = {"redis-7.0": ["redis-server"], "valkey-9": ["valkey-server", *BUNDLED_VALKEY]}
SETUP = {**UNTROUBLED, "is_attached": False}
READERS = ["--readers", "--set=pool=eventlet"]
soak = pytest.mark.soak


@pytest.mark.parametrize(
    ("broker", "seed", "options"),
    [
        pytest.param("valkey-9", 49, [], id="canvases on one slot"),
        pytest.param("valkey-9", 63, [], id="countdowns and a kill", marks=soak),
        pytest.param("redis-7.0", 76, [], id="retries and closed connections", marks=soak),
        pytest.param("redis-7.0", 39, [], id="large messages and a restart", marks=soak),
        pytest.param("valkey-9", 49, READERS, id="eventlet and readers of events", marks=soak),
    ],
)
@pytest.mark.long
def test_no_run_is_lost_doubled_early_or_out_of_order(broker, seed, options, tmp_path):
    program(*SERVERS[broker])
    report, celery = tmp_path / "report.json", ".".join(metadata.version("celery").split(".")[:2])
    command = [sys.executable, "-m", "benchmarks", "run", "day", f"--seed={seed}", "--length=8"]
    command += [f"--set=broker={broker}", f"--set=celery={celery}", "--set=rate_per_s=10"]
    command += [f"--set={name}={value}" for name, value in SETUP.items()]
    command += ["--idle=0", "--rounds=1", f"--json={report}", f"--keep={tmp_path}", *options]
    with subprocess.Popen(command, cwd=ROOT) as benchmark:
        try:
            benchmark.wait()
        finally:
            benchmark.terminate()  # Unlike a kill, this ends its brokers and workers too.

    (verdict,) = json.loads(report.read_text())["days"]
    assert not verdict["failure"]
    (played,) = verdict["rounds"]
    assert played["wrong"] == {}
    assert played["cyme"]["runs"] >= 40
    if not verdict["day"]["faults"]:
        assert played["cyme"]["runs"] == played["plain"]["runs"]
    if options:
        for reader in ("Flower", "celery events", "celery-exporter"):
            assert played["plain"][f"events that {reader} lacks"] == 0
