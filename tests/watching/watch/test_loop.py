"""A watch keeps the apps, queues and groups of its workers, and switches their events on."""

from unittest.mock import create_autospec

import pytest

from cyme.errors import BrokerUnavailable, Conflict, Forbidden, NotFound
from cyme.models.access import Caller, Role
from cyme.models.groups import GROUP_KEPT_S
from cyme.models.records import Broker
from cyme.store.groups import stored_groups
from cyme.values import replace
from cyme.watching.watch.loop import ENABLE_EVENTS_PERIOD_S, LISTEN_S
from tests.controller.house import BROKER
from tests.doubles import spy
from tests.support.brokers import FakeControl
from tests.watching.workers.fleet import ATTACHED, NODE, Fleet, watched  # noqa: F401 - a fixture
from tests.watching.workers.test_identity import send, stated

BILLING = replace(ATTACHED, app="billing")
ELSEWHERE = Broker("redis://127.0.0.1:7001/0")
OPERATOR = Caller(Role.OPERATOR, "anna")


@pytest.fixture
def fleet(watched):  # noqa: F811
    return watched


@pytest.fixture
def watching(fleet):
    return fleet.service.watching


@pytest.fixture
def tell_all(monkeypatch):
    method = create_autospec(FakeControl.tell_all)
    monkeypatch.setattr(FakeControl, "tell_all", method)
    return method


def join(fleet, node, *queues, **profile):
    fleet.joins(node, queues=queues, lasting_queues=queues, **profile)


def step(fleet, after_s=60.0):
    fleet.clock.advance(after_s)
    fleet.service.watching.step()


def queues_of(fleet, app):
    return [each.name for each in fleet.records.queues_of(app)]


def groups_of(fleet, app=None):
    reports = fleet.service.running_workers.groups(app)
    return {(each.app, each.group.name): len(each.workers) for each in reports}


def test_the_direct_queue_of_a_branchs_worker_gets_no_warning(fleet, watching, caplog):
    join(fleet, "w1@b9", "dq.w1", "mail")
    step(fleet)
    assert queues_of(fleet, "shop") == ["mail"]
    assert "cannot watch" not in caplog.text


def test_the_lasting_queues_with_valid_names_become_records(fleet, watching, tell_all):
    fleet.joins("a@h", queues=("mail", "own"), lasting_queues=("no name", "mail"))
    join(fleet, "b@h", "orders")
    assert watching.pause_s() == LISTEN_S
    step(fleet)
    assert queues_of(fleet, "shop") == ["mail", "orders"]
    assert tell_all.call_args.args[1:] == ("enable_events", {})
    assert watching.pause_s() == ENABLE_EVENTS_PERIOD_S


def test_an_announced_app_gets_its_own_record_queues_and_groups(fleet):
    join(fleet, "plain@h", "orders")
    join(fleet, "bills@h", "bills", announcement=BILLING)
    step(fleet)
    assert fleet.records.app("billing").spec.broker == BROKER
    assert (queues_of(fleet, "shop"), queues_of(fleet, "billing")) == (["orders"], ["bills"])
    assert groups_of(fleet) == {("shop", "orders"): 1, ("billing", "bills"): 1}
    assert groups_of(fleet, "billing") == {("billing", "bills"): 1}


@pytest.mark.parametrize("is_shown", [True, False])
def test_the_first_tasks_of_an_announced_app_keep_their_arguments_like_later_ones(is_shown):
    fleet = Fleet("shop", watched_parameters={"show_arguments": is_shown})
    telemetry = fleet.service.telemetry
    telemetry.watched_apps.note("", "bills@h", "billing")
    assert fleet.records.app("billing") is None
    assert telemetry.values.shows_arguments("billing") is is_shown
    assert not telemetry.values.shows_arguments("unannounced")
    fleet.stop()


def test_an_announcement_changes_no_app_on_another_broker(fleet):
    fleet.admin.apps.put("billing", {"broker": ELSEWHERE})
    join(fleet, "bills@h", "bills", announcement=BILLING)
    step(fleet)
    assert fleet.records.app("billing").spec.broker == ELSEWHERE
    assert (queues_of(fleet, "shop"), queues_of(fleet, "billing")) == (["bills"], [])


def test_an_announced_app_follows_a_new_password_of_the_watch(fleet, watching):
    join(fleet, "bills@h", "bills", announcement=BILLING)
    step(fleet)
    renewed = Broker(BROKER.url.replace("://", "://:renewed@"))
    watching._parameters = {"broker": renewed}
    step(fleet)
    assert [fleet.records.app(it).spec.broker for it in ("shop", "billing")] == [renewed] * 2


def test_an_announced_app_gets_the_key_prefix_back_that_a_caller_has_reset(fleet, watching):
    prefix = """'broker_transport_options={"global_keyprefix": "acme:"}'"""
    watching._parameters = {"extra_config": prefix}
    join(fleet, "bills@h", "bills", announcement=BILLING)
    step(fleet)
    for app in ("shop", "billing"):
        fleet.admin.apps.put(app, {"extra_config": None})
    watching.keep_app()
    assert fleet.records.app("billing").spec.extra_config == prefix
    assert fleet.running_workers.app_of("bills@h") == "billing"


def test_a_deleted_app_returns_only_with_a_worker(fleet):
    join(fleet, "bills@h", "bills", announcement=BILLING)
    step(fleet)
    fleet.leaves("bills@h")
    fleet.admin.apps.delete("billing")
    step(fleet)
    assert fleet.records.app("billing") is None


def test_a_group_outlives_its_workers_until_its_time_is_over(fleet):
    join(fleet, "a@h", "mail", slots=4, pool="thread", announcement=replace(ATTACHED, group="post"))
    step(fleet)
    fleet.leaves("a@h")
    step(fleet)
    [report] = fleet.service.running_workers.groups()
    group = report.group
    assert (group.name, group.queues, group.slots, group.pool) == ("post", ("mail",), 4, "threads")
    assert (group.release, group.last_workers, report.workers) == ("v7", ("a@h",), [])
    step(fleet, GROUP_KEPT_S)
    assert stored_groups(fleet.records, "shop") == {}


def test_only_a_group_without_workers_is_forgotten_on_request(fleet):
    join(fleet, "a@h", "mail")
    join(fleet, "b@h", "orders")
    step(fleet)
    fleet.leaves("a@h")
    forget = fleet.service.groups.forget
    with pytest.raises(Conflict, match="has workers: b@h"):
        forget("shop", "orders", caller=OPERATOR)
    with pytest.raises(Forbidden):
        forget("shop", "mail", caller=Caller(Role.VIEWER, "ben"))
    forget("shop", "mail", caller=OPERATOR)
    with pytest.raises(NotFound):
        forget("shop", "mail", caller=OPERATOR)
    assert groups_of(fleet) == {("shop", "orders"): 1}


def test_the_app_follows_the_options_of_the_branch(fleet, watching):
    fleet.admin.apps.put("shop", {"broker": ELSEWHERE})
    watching.keep_app()
    kept = fleet.records.app("shop")
    watching.keep_app()
    assert (kept.spec.broker, fleet.records.app("shop")) == (BROKER, kept)


@pytest.mark.parametrize("case", ["fenced", "no watch", "not leading", "deaf", "attached"])
def test_no_command_is_sent_without_the_loop_or_the_need(
    fleet, watching, tell_all, monkeypatch, case
):
    join(fleet, NODE, "orders")
    fleet.members.fenced = case == "fenced"
    watching.app = None if case == "no watch" else watching.app
    leaders = type(fleet.service.context.leaders)
    monkeypatch.setattr(leaders, "is_here", lambda *_: case != "not leading")
    monkeypatch.setattr(type(fleet.running_workers.coverage), "is_complete", case == "attached")
    if case == "deaf":
        fleet.beats("deaf@pod")
    step(fleet)
    tell_all.assert_not_called()


def test_a_fenced_branch_creates_no_app(fleet, watching):
    fleet.admin.apps.delete("shop")
    fleet.members.fenced = True
    watching.keep_app()
    assert fleet.records.app("shop") is None


@pytest.mark.parametrize("refused", ["shop", "billing"])
def test_an_app_that_cannot_be_created_is_logged(fleet, monkeypatch, caplog, refused):
    if refused == "shop":
        fleet.admin.apps.delete("shop")
    apps = fleet.service.apps
    monkeypatch.setattr(apps, "put", create_autospec(apps.put, side_effect=Conflict("No room.")))
    join(fleet, "bills@h", "bills", announcement=BILLING)
    join(fleet, "plain@h", "orders")
    step(fleet)
    assert "No room." in caplog.text
    assert queues_of(fleet, "shop") == (["orders"] if refused == "billing" else [])


@pytest.mark.parametrize(("error", "is_logged"), [(Conflict, True), (BrokerUnavailable, False)])
def test_blind_spots_and_errors_are_logged_except_an_outage(
    fleet, tell_all, monkeypatch, caplog, error, is_logged
):
    join(fleet, NODE, "orders")
    monkeypatch.setattr(fleet.running_workers, "blind_spots", lambda: ["another mailbox"])
    tell_all.side_effect = error("It failed.")
    step(fleet)
    assert ("another mailbox" in caplog.text, "It failed." in caplog.text) == (True, is_logged)


def test_a_limit_is_refused_only_if_workers_of_its_app_run_and_none_applies_it(fleet, watching):
    watching.check_can_limit("shop")
    join(fleet, "plain@h", "orders")
    join(fleet, "bills@h", "bills", announcement=BILLING)
    step(fleet)
    watching.check_can_limit("billing")
    with pytest.raises(Conflict, match="only watches plain@h, and"):
        watching.check_can_limit("shop")
    join(fleet, "new@h", "orders", announcement=ATTACHED)
    watching.check_can_limit("shop")


def test_an_app_is_only_watched_while_others_start_all_its_workers(fleet, watching):
    assert watching.only_watches("shop")
    assert not watching.only_watches("unknown")
    join(fleet, "bills@h", "bills", announcement=BILLING)
    step(fleet)
    assert watching.only_watches("billing")
    fleet.admin.apps.put("billing", {"broker": ELSEWHERE})
    watching.keep_app()
    assert not watching.only_watches("billing")


def test_a_worker_without_queues_is_not_among_the_known_ones(fleet, watching):
    join(fleet, "a@h", "mail")
    join(fleet, "idle@h")
    step(fleet)
    assert watching.nodes("shop") == ["a@h"]


def test_a_limit_needs_no_survey_if_a_known_worker_applies_it(fleet, watching):
    join(fleet, "a@h", "mail", announcement=ATTACHED)
    step(fleet)
    pings = fleet.surveys.pings
    watching.check_can_limit("shop")
    assert fleet.surveys.pings == pings


def test_an_attached_worker_that_has_not_answered_yet_prevents_no_limit(fleet, watching):
    step(fleet)
    send(fleet, "worker-online", stated=stated("a1"))
    watching.check_can_limit("shop")
    assert [(each.app, each.has_answered) for each in fleet.listed().values()] == [("shop", False)]


def test_a_plain_worker_that_has_left_prevents_no_limit(fleet, watching):
    join(fleet, NODE, "orders")
    step(fleet)
    fleet.reports("failed", exception="KeyError()")
    fleet.leaves()
    watching.check_can_limit("shop")
    assert [each.runs for each in fleet.listed().values()] == [False]


def test_an_instance_takes_a_watched_queue_only_with_code_of_its_own(fleet, watching):
    join(fleet, "a@h", "mail")
    step(fleet)
    watching.check_can_consume("shop", {"queues": ("mail",), "celery_app": "shop"})
    watching.check_can_consume("shop", {"queues": ("mail",), "worker_command": "bin/worker"})
    with pytest.raises(Conflict, match="only watches the workers of mail"):
        watching.check_can_consume("shop", {"queues": ("mail",)})


def test_the_groups_are_followed_once_for_each_survey(fleet):
    join(fleet, "a@h", "mail")
    follow = spy(fleet.service.groups, "follow")
    step(fleet)
    step(fleet, 0.0)
    assert follow.call_count == 1


def test_a_worker_that_has_answered_and_left_brings_no_deleted_queue_back(fleet):
    join(fleet, "a@h", "mail")
    step(fleet)
    fleet.leaves("a@h")
    fleet.service.groups.forget("shop", "mail", caller=OPERATOR)
    fleet.admin.queues.delete("shop", "mail")
    step(fleet, 5.0)
    assert queues_of(fleet, "shop") == []


def test_an_app_that_a_caller_has_created_keeps_its_own_login(fleet, watching):
    own = Broker(BROKER.url.replace(":hush@", "billing:own@"))
    fleet.admin.apps.put("billing", {"broker": own})
    step(fleet)
    assert fleet.running_workers.is_watched_app("billing")
    assert fleet.records.app("billing").spec.broker == own


def test_an_app_with_instances_keeps_its_own_login_although_workers_announce_it(fleet):
    own = Broker(BROKER.url.replace(":hush@", "billing:own@"))
    fleet.admin.apps.put("billing", {"broker": own})
    fleet.put("w1", app="billing")
    join(fleet, "bills@h", "bills", announcement=BILLING)
    step(fleet)
    assert fleet.records.app("billing").spec.broker == own


def test_a_group_is_forgotten_although_tasks_failed_on_its_last_worker(fleet):
    join(fleet, NODE, "orders")
    step(fleet)
    fleet.reports("failed", exception="KeyError()")
    fleet.leaves()
    fleet.service.groups.forget("shop", "orders", caller=OPERATOR)
    assert stored_groups(fleet.records, "shop") == {}
