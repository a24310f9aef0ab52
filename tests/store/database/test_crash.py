import subprocess
import sys

import pytest

pytestmark = pytest.mark.processes

ACKNOWLEDGED_MIN = 100


@pytest.mark.long
def test_what_was_acknowledged_outlives_a_kill(sqlite_url, tmp_path, database):
    program = "tests.store.database.writing_program"
    process = subprocess.Popen(
        [sys.executable, "-m", program, sqlite_url, str(tmp_path)],
        stdout=subprocess.PIPE,
        text=True,
    )
    assert process.stdout is not None
    try:
        acknowledged = [process.stdout.readline().strip() for _ in range(ACKNOWLEDGED_MIN)]
    finally:
        process.kill()
    # What was printed before the kill counts too; a line cut in half does not.
    rest = process.stdout.read()
    acknowledged += rest.split("\n")[:-1]
    process.stdout.close()
    process.wait()
    assert len(acknowledged) >= ACKNOWLEDGED_MIN
    found = {record.name for record in database(sqlite_url).load()}
    assert set(acknowledged) <= found
    assert {f"pair-{name}" for name in found if not name.startswith("pair-")} <= found
