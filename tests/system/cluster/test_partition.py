"""Two branches lose their connection, while a third one reaches both."""

from contextlib import ExitStack

import pytest

from tests.system.clusters import know_each_other
from tests.system.links import Links, two_ports
from tests.waiting import eventually

pytestmark = [pytest.mark.long, pytest.mark.slow, pytest.mark.timeout(240)]


def partitions(branch):
    findings = branch.member("/cluster/why/", "findings")
    return " ".join(each["reason"] for each in findings if each["cause"] == "partition")


@pytest.mark.feature("reachability")
def test_a_branch_behind_a_cut_is_reported_with_a_witness_until_the_cut_ends(start_branch):
    first = start_branch()
    witness = start_branch(name="witness")
    port = two_ports()
    # The others know the far branch by another address, which leads through these links.
    links = [
        Links(("127.0.0.1", each), lambda: {"first": first.process.pid}, at=("127.0.0.2", each))
        for each in (port, port + 1)
    ]
    with ExitStack() as stack:
        for each in links:
            each.start()
            stack.callback(each.stop)
        far = start_branch("--bind", f"127.0.0.1:{port}", "--advertise", "127.0.0.2", name="far")
        know_each_other([first, witness, far], 60)

        for each in links:
            each.refuse("first")
        eventually(lambda: "but witness can" in partitions(first), 90)
        assert witness.states()["far"] == "alive"

        for each in links:
            each.mend("first")
        eventually(lambda: not partitions(first), 90)
