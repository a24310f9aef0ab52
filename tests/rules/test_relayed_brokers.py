"""The launch of a worker on a broker that the branch does not open."""

import pytest

from cyme.brokers.keys import channel_name, shares_queues
from cyme.controller.application.launch import launch_of
from cyme.controller.application.settings import doubts
from cyme.controller.application.specs import WorkerDefaults, broker_of, effective_spec
from cyme.errors import InvalidRequest
from cyme.models.application import Application
from cyme.models.figures.vitals import QueueVitals
from cyme.models.parameters import check_spec
from cyme.models.records import Broker
from cyme.values import replace
from tests.rules import records

SQS = Broker("sqs://key:hush@")
DEFAULTS = WorkerDefaults(branch="b1", python="/venv/bin/python", channels="/b1/channels")


def launched(application=None, defaults=DEFAULTS, **spec):
    instance, app = records.instance(**spec), records.app(broker=SQS)
    return launch_of(instance, effective_spec(instance, app, None), (), defaults, application)


def test_each_app_has_its_own_queues_because_its_credentials_may_differ():
    shop, blog = (broker_of(None, records.app(name, broker=SQS), SQS) for name in ("shop", "blog"))
    assert not shares_queues(shop, blog)
    assert channel_name(shop) != channel_name(blog)
    assert channel_name(shop) == channel_name(replace(shop, url="sqs://key:rotated@"))
    assert broker_of(records.instance(), None, SQS) == shop


def test_the_results_of_queued_urls_go_to_the_channel_unless_a_backend_is_set():
    env = launched().env
    assert env["CYME_LOCAL_CHANNEL"].startswith("/b1/channels/shop-")
    assert env["CYME_RESULT_BACKEND"] == f"file://{env['CYME_LOCAL_CHANNEL']}/results"
    assert env["CELERY_RESULT_BACKEND"] == "disabled://"
    assert "CELERY_RESULT_BACKEND" not in launched(celery_app="shop").env
    assert launched(result_backend="redis://h/1").env["CYME_RESULT_BACKEND"] == "redis://h/1"


def test_a_branch_that_moves_its_directory_restarts_no_worker():
    assert launched(defaults=replace(DEFAULTS, channels="/other")).digest == launched().digest


def test_remote_control_stays_as_the_application_sets_it():
    application = Application(said=("worker_enable_remote_control",))
    assert "worker_enable_remote_control" not in dict(launched(application, celery_app="a").config)


def test_another_user_is_refused_because_it_could_not_use_the_channel():
    app = records.app(broker=SQS, arguments="--uid=shop")
    with pytest.raises(InvalidRequest, match="--uid cannot be used on Amazon SQS"):
        check_spec(app.spec, effective_spec(None, app, None))


def test_the_user_learns_what_the_broker_does_not_allow():
    app = records.app(broker=None, celery_app="shop")
    (doubt,) = doubts(app, Application(broker_url="sqs://"), Broker("redis://h"))
    assert "Amazon SQS" in doubt
    assert "limits are refused" in doubt


@pytest.mark.parametrize(("url", "is_direct"), [("sqs://", False), ("redis://host", True)])
def test_only_a_direct_broker_carries_commands_and_events(url, is_direct):
    broker = Broker(url)
    assert broker.kind.has_remote_control is broker.kind.carries_events is is_direct


@pytest.mark.parametrize(("is_relayed", "place"), [(True, "url?app=shop"), (False, "url")])
def test_each_app_has_its_own_queues_on_a_relayed_broker(is_relayed, place):
    assert QueueVitals(app="shop", name="q", broker="", is_relayed=is_relayed).place("url") == place
