import time

import pytest

from benchmarks.deploys.examiner import Examiner
from benchmarks.deploys.recorder import Recorder
from benchmarks.deploys.replays import play, traits
from benchmarks.deploys.site import Site
from benchmarks.verdicts.plans import RARE, Change, Size
from cyme.values import replace
from tests.support.days import ErrorKind, Flow, TaskKind, Traffic
from tests.support.playing.replay import Recording


@pytest.mark.processes
@pytest.mark.slow
@pytest.mark.long
def test_real_workers_their_replay_and_their_simulation_agree(run, tmp_path):
    kind = TaskKind(name=RARE, queues=("q0",), median_s=0.01)
    errors = ((ErrorKind("TimeoutError", "call_provider"), 0.4),)
    chord = replace(kind, name="shop.total", canvas=(2, 1), errors=errors, max_retries=20)
    traffic = Traffic(seed=0, flows=(Flow(kind, 5), Flow(chord, 1)))
    day = replace(Size(workers=1, rate_per_s=5).day(249, 60), traffic=traffic, faults=())
    site = Site(run, day, Recorder(tmp_path / "recording"))
    examiner = Examiner(site, print)
    try:
        site.start()
        site.wait_until(5)
        examiner.deploy(Change.IMPORT)
        examiner.check_alerts()
        site.wait_until(time.time() - site.began_at + 2)
    finally:
        site.stop()
    [real] = examiner.deploys
    assert real.is_back
    assert real.struck

    recording = Recording.read(tmp_path / "recording")
    sides = play(recording), play(recording, is_simulated=True)
    for side in sides:
        assert side.releases[0].state == "reverted"
        assert real.defect.error.exception in side.releases[0].reason
    # Timing decides the order of events, and whether a restart finds a task that waits.
    replayed, simulated = (
        {each for each in traits(side.events) if " after " not in each and "requeued" not in each}
        for side in sides
    )
    assert replayed == simulated


@pytest.mark.parametrize("content", [b"", b"some text", b"\xc1"])
def test_another_file_is_no_recording(tmp_path, content):
    (path := tmp_path / "other").write_bytes(content)
    with pytest.raises(ValueError, match=r"no recording|no day"):
        Recording.read(path)
