"""When the rows of lists are compared and built; the tests take each step themselves."""

import pytest

from cyme.api.http.stream_client import StreamClient
from cyme.api.streaming import rows
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.models.access import Clearance
from tests.doubles import double, recorder, spy


@pytest.fixture
def timer(monkeypatch):
    made = recorder(PeriodicTask, return_value=double(PeriodicTask, is_running=True))
    monkeypatch.setattr(rows, "PeriodicTask", made)
    return made


@pytest.fixture
def caster(branch, timer):
    branch.client.put("/shop/instances/w1/")
    return rows.RowCaster(branch.service)


@pytest.fixture
def step(caster, timer):
    return timer.call_args.args[0]


def subscribed(caster):
    client = double(StreamClient)
    caster.expect()
    caster.add(client, Clearance.NONE, vitals=False)
    return client


def test_without_a_client_no_rows_are_compared(branch, caster, step):
    leave = caster.expect()
    leave()
    read = spy(branch.service.instances, "all")
    step()
    read.assert_not_called()


def test_rows_are_compared_once_a_second_while_a_client_is_there(caster, timer):
    period_s = timer.call_args.kwargs["period_s"]
    assert period_s() is None
    subscribed(caster)
    assert period_s() == 1.0


def test_an_unchanged_row_is_not_built(caster, step, monkeypatch):
    built = recorder(rows.instance_reply, wraps=rows.instance_reply)
    monkeypatch.setattr(rows, "instance_reply", built)
    subscribed(caster)
    step()
    built.assert_not_called()


def test_a_new_client_takes_no_change_away_from_an_earlier_one(branch, caster, step):
    first = subscribed(caster)
    branch.client.put("/shop/queues/mails/")
    subscribed(caster)
    step()
    assert b'"name":"mails"' in first.push.call_args.args[0]
