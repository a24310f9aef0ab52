"""A spec notes the URLs that an operator has set, through changes and releases."""

import pytest

from cyme.controller.application.sources import source_of
from cyme.models import releases
from cyme.models.access import Role
from cyme.models.records import Broker, ReleaseState, WorkerSpec
from cyme.models.trust import attributed, unconfirmed
from cyme.values import replace
from cyme.worker_protocol.pickles import has_pickle
from tests.rules.releases.samples import APP, OLD, WRITER, deploy

BROKER = Broker("redis://theirs/0")
NOTED = attributed(replace(OLD, broker=BROKER), ["broker"], Role.OPERATOR)


@pytest.mark.parametrize(
    "name", ["pickle", "application/x-python-serialize", "cloudpickle", "dill"]
)
def test_pickle_is_recognized_by_its_names(name):
    assert has_pickle(["json", name])
    assert not has_pickle(["json", "application/x-msgpack", "yaml", None])


def test_only_an_administrator_who_names_the_url_confirms_it():
    assert unconfirmed(NOTED) == ["broker"]
    assert attributed(NOTED, ["pool", "result_backend"], Role.ADMIN) == NOTED
    assert attributed(NOTED, [], Role.OPERATOR) == NOTED
    assert attributed(NOTED, ["broker"], Role.ADMIN) == replace(OLD, broker=BROKER)


def test_an_instance_has_the_notes_of_the_urls_that_it_uses():
    own = attributed(WorkerSpec(result_backend="redis://r/1"), ["result_backend"], Role.OPERATOR)
    assert unconfirmed(own.over(NOTED)) == ["broker", "result_backend"]
    assert unconfirmed(WorkerSpec(broker=Broker("redis://ours/0")).over(NOTED)) == []


def test_the_application_learns_which_urls_are_not_confirmed():
    source = source_of(replace(NOTED, celery_app="shop"), "python")
    assert dict(source.env)["CYME_UNCONFIRMED"] == "broker"


def test_a_note_stays_with_its_url_through_a_deploy_and_a_rollback():
    release = deploy(NOTED, first="w1")
    assert releases.released(APP, release, "w1").spec == NOTED
    step = replace(release, is_declared=True, state=ReleaseState.DONE)
    app, done = releases.stepping(APP, release, step, WRITER)
    assert app.spec == NOTED
    confirmed = replace(app, spec=attributed(NOTED, ["broker"], Role.ADMIN))
    assert releases.released(confirmed, done, "w1") == confirmed

    away = deploy(OLD, app=app, latest=done, number=44, state=ReleaseState.DONE, is_declared=True)
    _, back = releases.rolled_back(away.after, away, 45)
    assert back.spec == NOTED
