"""The lines for the tools of RabbitMQ, run on a node, and the line that finds a beat."""

import shlex
import subprocess
import sys
from contextlib import ExitStack

import kombu
import pytest

from cyme.watching.diagnosis.rules.remedies import ToolLine
from tests import own_servers
from tests.waiting import eventually

pytestmark = [pytest.mark.long, pytest.mark.slow, pytest.mark.timeout(300)]


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    settings = "{consumer_timeout,1000}", "{channel_tick_interval,200}"
    with own_servers.rabbitmq_server(tmp_path_factory.mktemp("node"), *settings) as (url, control):

        def run(line, **values):
            program, *words = shlex.split(line.at(**values))
            return control(*words, program=program)

        yield url, control, run


def holding(connection, queue):
    """Take a message, and do not acknowledge it."""
    simple = connection.SimpleQueue(queue)
    simple.put({})
    return simple.get(timeout=10)


@pytest.mark.cure(ToolLine.RAISE_CONSUMER_TIMEOUT, "consumer-timeout-near")
def test_a_raised_timeout_applies_to_new_channels_and_never_falls(node):
    url, control, run = node
    with kombu.Connection(url) as earlier, kombu.Connection(url) as later:
        opened = earlier.SimpleQueue("earlier")
        run(ToolLine.RAISE_CONSUMER_TIMEOUT, milliseconds=3_000_000)
        held = holding(later, "later")
        opened.put({})
        opened.get(timeout=10)
        with pytest.raises(earlier.channel_errors, match="timed out"):
            earlier.drain_events(timeout=30)
        held.ack()
        assert held.channel.queue_declare("later", passive=True).message_count == 0
    run(ToolLine.RAISE_CONSUMER_TIMEOUT, milliseconds=2_000_000)
    assert control("eval", "application:get_env(rabbit, consumer_timeout).") == "{ok,3000000}"


@pytest.mark.cure(ToolLine.ALARMS, ToolLine.NODES, ToolLine.CONSUMERS, ToolLine.POLICIES)
def test_the_lines_that_show_the_state(node):
    url, control, run = node
    control("set_policy", "short", "^orders$", '{"max-length": 5}')
    assert "max-length" in run(ToolLine.POLICIES, host="/")
    with kombu.Connection(url) as connection:
        holding(connection, "orders").ack()
        assert "orders" in run(ToolLine.CONSUMERS, host="/")
    assert "Running Nodes" in run(ToolLine.NODES)
    assert "no alarms" in run(ToolLine.ALARMS)


@pytest.mark.cure(ToolLine.BEATS)
def test_the_line_finds_each_beat_and_no_other_worker():
    own_servers.program("pgrep")
    beats = ["beat", "beat -l info", "worker -B -c 2", "worker --beat"]
    others = ["worker --without-heartbeat", "worker -Q beats", "worker -n pod-B@box"]
    with ExitStack() as stack:
        waiting = (sys.executable, "-c", "import signal; signal.pause()", "celery", "-A", "shop")
        pids = {
            words: str(stack.enter_context(own_servers.process(*waiting, *words.split())).pid)
            for words in (*beats, *others)
        }

        def found():
            done = subprocess.run(
                ["sh", "-c", ToolLine.BEATS.at()], capture_output=True, check=False
            )
            listed = {line.split()[0] for line in done.stdout.decode().splitlines() if line}
            return [words for words, pid in pids.items() if pid in listed]

        assert eventually(found) == beats
