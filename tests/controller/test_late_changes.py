"""Changes that meet what other branches or later versions have written."""

import json

import gevent

from cyme.models.records import Broker
from cyme.models.trust import unconfirmed
from cyme.values import replace
from tests.controller.house import ADMIN, BROKER
from tests.doubles import spy
from tests.rules import records

THEIRS = Broker("redis://127.0.0.1:7001/0")


def test_an_instance_that_is_gone_already_does_not_stop_the_deletion_of_its_app(house):
    house.put("w1")
    deleted = house.admin.apps.delete_instances_here("shop", ("gone", "w1"))
    assert [each.name for each in deleted] == ["w1"]


def test_the_cleanup_after_a_deletion_spares_an_app_that_was_created_again(house):
    house.put("w1")
    house.admin.apps.delete_left("shop", by=ADMIN)
    assert house.service.instances.names() == ["w1"]


def test_a_deleted_instance_is_not_taken_for_the_queue_of_its_name(house):
    house.declare()
    house.records.apply([replace(records.instance("w1"), queues=("mails",))])
    house.records.merge([replace(records.instance("mails"), deleted=True)], 5.0)
    gevent.idle()
    assert house.records.instance("w1").queues == ("mails",)


def test_a_branch_that_has_no_record_to_give_does_not_hide_those_of_others(house):
    house.service.context.owners.merge([None, records.app("blog")])
    assert house.service.apps.names() == ["blog"]


def test_a_changed_policy_keeps_its_age_and_the_fields_of_later_versions(house):
    house.declare()
    app, writes = house.records.app("shop"), house.service.context.writes
    first = writes.policy_with(app, "scaling", {"most": 1, "later": True})
    house.records.apply([first])
    house.clock.advance(60)
    second = writes.policy_with(app, "scaling", {"most": 2})
    assert json.loads(second.content) == {"most": 2, "later": True}
    assert second.created_at == first.created_at


def test_an_unconfirmed_url_of_an_app_stays_unconfirmed_on_its_instance(house):
    house.operator.apps.put("shop", {"broker": THEIRS})
    written = house.operator.instances.put("shop", "w1", {"broker": THEIRS})
    assert unconfirmed(written.record.spec) == ["broker"]


def test_an_instance_has_the_broker_of_its_app_unless_it_names_one(house):
    house.admin.apps.put("shop", {"broker": THEIRS})
    instances = house.put("w1"), house.put("w2", broker=BROKER)
    assert list(map(house.service.find.broker_of, instances)) == [THEIRS, BROKER]


def test_each_anonymous_instance_is_a_new_one(house):
    assert house.put(None).name != house.put(None).name


def test_a_trial_judges_an_app_without_the_instance_that_it_has_deleted(house):
    house.put("w1", max_concurrency=4)
    trial = house.service.dry_run(ADMIN)
    trial.delete_instance("w1")
    proposal = trial.app(house.records.app("shop"), {"pool": "solo"}, ADMIN)
    assert proposal.record.spec.pool == "solo"


def test_only_a_deleted_app_of_another_branch_starts_a_cleanup(house):
    clean_up = spy(house.service.apps, "delete_left")
    house.records.merge([records.app("shop"), replace(records.app("blog"), deleted=True)], 5.0)
    gevent.idle()
    assert [each.args[0] for each in clean_up.call_args_list] == ["blog"]
