import pytest

from benchmarks.run import BenchmarkFailed

pytestmark = pytest.mark.processes


@pytest.mark.long
@pytest.mark.slow
def test_branches_know_each_other_and_are_gone_afterwards(run):
    one, two = run.branches("one", "two")
    one.client.add("bench").queues.add("q")
    run.wait_until(lambda: two.client.ask("GET", "/bench/queues/q/"), "the queue is there")
    assert one.client.branches == two.client.branches == ["one", "two"]
    run.end()
    assert not one.process.is_running()
    assert not two.process.is_running()


@pytest.mark.long
def test_a_branch_that_does_not_come_up_fails_the_question_at_once(run):
    (run.directory / "one").write_text("a file where the directory should be")
    with pytest.raises(BenchmarkFailed, match="A process failed before the branches run"):
        run.branches("one")


def test_two_figures_are_measured_alternately_and_compared(run):
    order = []

    def measure(name, value):
        order.append(name)
        return value + len(order) // 3  # more from the second round on

    run.alternate(3, ("ours", lambda: measure("A", 3.0)), ("theirs", lambda: measure("B", 1.0)))
    assert "".join(order) == "BAABBAAB"
    pairs = zip(run.figures["ours"], run.figures["theirs"], strict=True)
    assert run.figures["ours beside theirs"] == [one / other for one, other in pairs]
    assert len(run.figures["ours beside theirs"]) == 3
