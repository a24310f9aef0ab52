"""What the diagnosis knows of clusters and versions of RabbitMQ."""

import pytest

from cyme.errors import FailureKind
from cyme.watching.diagnosis.rules.diagnose import diagnose
from cyme.watching.diagnosis.rules.findings import Cause
from tests.rules.diagnosis.builders import HOUR_S, active, facts, worker


def causes(found):
    return [each.cause for each in diagnose(found).findings]


def test_a_queue_whose_node_is_down_is_the_first_cause():
    queue = {"error": "home node 'rabbit@b' is down", "error_kind": FailureKind.NODE_DOWN}
    assert causes(facts(worker(), depth=None, queue=queue))[0] is Cause.BROKER_AWAY


@pytest.mark.parametrize(("version", "is_suspected"), [((4, 2), True), ((4, 3), False)])
def test_a_long_task_suggests_a_consumer_timeout_only_before_4_3(version, is_suspected):
    found = facts(worker("w1", active(HOUR_S)), depth=0, rabbitmq_version=version)
    assert (Cause.CONSUMER_TIMEOUT in causes(found)) is is_suspected
