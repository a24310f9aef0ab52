"""``--log-workers`` copies each new line of the workers' logs once."""

from cyme.base.text.urls import MASK
from cyme.branch.hosting.worker_lines import WorkerLines
from tests.waiting import eventually


def append(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    with path.open("a") as file:
        file.write(text)


def test_new_lines_are_copied_through_a_rotation_and_at_the_stop(tmp_path):
    workers, output = tmp_path / "workers", tmp_path / "output"
    log = workers / "w1" / "worker.log"
    append(log, "of an earlier run\n")
    (workers / "lost+found").mkdir()
    with output.open("w") as file:
        lines = WorkerLines(workers, file.fileno(), lambda _: ())
        lines.start()
        append(workers / "w2" / "worker.log", "at redis://:hidden@host/0\n")
        eventually(output.read_text)
        append(log, "one\n")
        log.rename(log.with_name("worker.log.1"))
        append(log, "two\n")
        append(log.with_name("worker.out"), "last words\n")
        lines.stop(60.0)
    first, *rest = output.read_text().splitlines()
    assert (first.startswith("w2 | at redis://"), "hidden" in first) == (True, False)
    assert rest == ["w1 | one", "w1 | two", "w1 | last words"]


def test_the_secrets_of_an_instance_are_masked_also_after_it_has_lost_them(tmp_path):
    log, output = tmp_path / "workers" / "w1" / "worker.log", tmp_path / "output"
    secrets = {"w1": ["made-up-key-1"]}
    with output.open("w") as file:
        lines = WorkerLines(tmp_path / "workers", file.fileno(), lambda name: secrets.get(name, ()))
        lines.start()
        append(log, "refused: made-up-key-1\n")
        eventually(output.read_text)
        secrets.clear()
        append(log, "again: made-up-key-1\n")
        lines.stop(60.0)
    assert output.read_text().splitlines() == [f"w1 | refused: {MASK}", f"w1 | again: {MASK}"]
