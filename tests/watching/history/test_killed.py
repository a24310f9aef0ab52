import signal
import subprocess
import sys

from cyme.watching.history import search
from cyme.watching.listing.filters import TaskFilter
from tests.watching.history.tasks import NOW, task, writer

WRITES = """
import sys
from pathlib import Path
from tests.watching.history.tasks import NOW, task, writer
history = writer(Path(sys.argv[1]))
for first in range(0, 1_000_000, 20):
    history.write([task(number) for number in range(first, first + 20)], NOW)
    print(first + 20, flush=True)
"""


def test_what_was_written_outlives_a_kill(tmp_path):
    command = [sys.executable, "-c", WRITES, str(tmp_path)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as writing:
        written = [int(writing.stdout.readline()) for _ in range(10)]
        writing.send_signal(signal.SIGKILL)
        written += [int(line) for line in writing.stdout]
    writer(tmp_path).write([task(0, name="later")], NOW)
    kept = search.search(tmp_path / "tasks.sqlite", TaskFilter(), 10_000_000, 5.0).tasks
    assert len(kept) >= written[-1]
    assert kept[-1].name == "later"
