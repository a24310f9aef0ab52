"""A watching branch keeps an app with the workers' queues, and switches their events on."""

from unittest.mock import Mock

import pytest

from cyme.errors import BrokerUnavailable, Conflict
from cyme.features.watching.duty import ENABLE_EVENTS_PERIOD_S, LISTEN_S, Watching
from cyme.models.running_workers import Announcement, Presence, WorkerProfile
from tests.controller.house import BROKER, RESULTS
from tests.features.shop import RABBIT, stranger


@pytest.fixture
def workers():
    profiles = {
        "a@h": WorkerProfile(queues=("mail", "own"), lasting_queues=("", "mail")),
        "b@h": WorkerProfile(queues=("orders",), lasting_queues=("orders",)),
        "idle@h": WorkerProfile(),
    }
    return Mock(
        watched_broker=BROKER,
        watched_profiles=lambda: profiles,
        blind_spots=list,
        are_all_attached=bool,
    )


@pytest.fixture
def control():
    return Mock()


@pytest.fixture
def watching(shop, workers, control):
    it, brokers = shop.service, Mock(control=lambda _broker: control)
    return Watching(
        shop.context, it.apps, it.queues, workers, brokers, "seen", {"result_backend": RESULTS}
    )


def test_the_lasting_queues_with_valid_names_become_records(shop, watching, control):
    assert watching.pause_s() == LISTEN_S
    watching.step()
    assert [each.name for each in shop.records.queues_of("seen")] == ["mail", "orders"]
    assert control.tell_all.call_args.args == ("enable_events", {})
    assert watching.pause_s() == ENABLE_EVENTS_PERIOD_S


def test_the_app_follows_the_options_of_the_branch(shop, watching):
    shop.admin.apps.put("seen", {"broker": RABBIT})
    shop.service.apps.put = put = Mock(wraps=shop.service.apps.put)
    for _ in range(2):
        watching.keep_app()
    spec = shop.records.app("seen").spec
    assert (spec.broker, spec.result_backend, put.call_count) == (BROKER, RESULTS, 1)


@pytest.mark.parametrize("case", ["fenced", "no watch", "not leading", "deaf", "attached"])
def test_no_command_is_sent_without_the_duty_or_the_need(shop, watching, workers, control, case):
    watching.keep_app()
    shop.members.fenced = case == "fenced"
    watching.app = None if case == "no watch" else watching.app
    shop.set_leaders(is_here=lambda _broker: case != "not leading")
    workers.may_broadcast = lambda: case != "deaf"
    workers.are_all_attached = lambda: case == "attached"
    watching.step()
    control.tell_all.assert_not_called()


def test_a_fenced_branch_creates_no_app(shop, watching):
    shop.members.fenced, shop.service.apps.put = True, Mock()
    watching.keep_app()
    shop.service.apps.put.assert_not_called()


def test_an_app_that_cannot_be_created_is_logged(shop, watching, workers, caplog):
    shop.service.apps.put = Mock(side_effect=Conflict("No room."))
    watching.step()
    assert ("No room." in caplog.text, workers.refresh.called) == (True, False)


@pytest.mark.parametrize(("error", "is_logged"), [(Conflict, True), (BrokerUnavailable, False)])
def test_blind_spots_and_errors_are_logged_except_an_outage(
    watching, workers, control, caplog, error, is_logged
):
    workers.blind_spots = lambda: ["another mailbox"]
    control.tell_all.side_effect = error("It failed.")
    watching.step()
    assert ("another mailbox" in caplog.text, "It failed." in caplog.text) == (True, is_logged)


def test_the_workers_of_a_queue_are_listed(watching):
    assert (watching.nodes(), watching.nodes("mail")) == (["a@h", "b@h"], ["a@h"])


def test_a_limit_is_refused_only_if_workers_run_and_none_applies_it(watching, workers):
    plain = stranger("plain@h", is_watched=True)
    others = [stranger("gone@h", is_watched=True, state=Presence.GONE), stranger("foreign@h")]
    for surveyed in (others, [plain, stranger("new@h", is_watched=True, additions=("limits",))]):
        workers.list.return_value = surveyed
        watching.check_can_limit()
    workers.list.return_value = [plain, *others]
    with pytest.raises(Conflict, match="only watches plain@h, and"):
        watching.check_can_limit()
    attached = WorkerProfile(announcement=Announcement(additions=frozenset({"limits"})))
    workers.watched_profiles()["new@h"] = attached
    watching.check_can_limit()
