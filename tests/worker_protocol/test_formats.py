"""What a worker makes of limits, rules and counts that it reads."""

import json
from types import SimpleNamespace

import pytest
from kombu import Connection
from kombu.transport import virtual

from cyme.worker_protocol.depths import depth_of
from cyme.worker_protocol.handles import Journal, line_of
from cyme.worker_protocol.limits import definitions
from cyme.worker_protocol.limits.definitions import Counter, Limit, LimitsFile
from cyme.worker_protocol.storage.budget import Memory
from cyme.worker_protocol.stored_rules.documents import merged_limits, merged_pauses

ONE = Limit("shop", "pay", at_once=1)


def test_a_task_with_a_paused_value_has_no_room():
    limit = ONE._replace(paused_for=("user=ann",))
    assert limit.counters(limit.paused_keys[0]) == (Counter(limit.in_use, 0),)


def test_the_file_of_limits_is_read_again_only_after_a_while(monkeypatch, tmp_path, clock):
    monkeypatch.setattr(definitions, "time", clock)
    limits = LimitsFile(str(tmp_path / "limits"), fresh_s=1)
    assert limits.read() == {}
    (tmp_path / "limits").write_text(json.dumps([ONE._asdict()]))
    assert limits.read() == {}
    clock.sleep(1)
    assert limits.read() == {"pay": ONE}


@pytest.mark.parametrize("entry", [None, {}, {"at": "1"}, {"at": 1, "paused_for": "user=ann"}])
def test_a_damaged_limit_is_skipped(entry):
    assert merged_limits([{"pay": entry, "ship": {"at": 1}}]) == {"ship": {"at": 1}}


@pytest.mark.parametrize("entry", [None, {"is_paused": True, "revision": 1}])
def test_a_damaged_pause_is_skipped(entry):
    assert merged_pauses([{"mail": entry}]) == {}


class Counting:
    def _size(self, _queue):
        return 0


class Uncounting(Counting):
    _size = virtual.Channel._size


@pytest.mark.parametrize(
    ("kind", "driver", "why"),
    [
        (Counting, "mongodb", "the application sets calc_queue_size=False"),
        (Counting, "kafka", "Kombu does not count the messages of kafka"),
        (Uncounting, "new", "Kombu does not count the messages of new"),
    ],
)
def test_a_transport_without_a_count_does_not_look_empty(kind, driver, why):
    channel = kind()
    channel.connection = SimpleNamespace(driver_type=driver)
    channel.calc_queue_size = False
    assert depth_of(channel, "mail") == why


@pytest.mark.filterwarnings("ignore:The ``noload`` loader")  # of Kombu's tables
def test_counting_creates_no_queue_in_a_database(tmp_path):
    with Connection(f"sqla+sqlite:///{tmp_path}/broker") as connection:
        channel = connection.default_channel
        assert depth_of(channel, "mail") == 0
        assert channel.session.query(channel.queue_cls).count() == 0
        channel.session.close()


def test_a_limit_of_the_file_that_lacks_a_number_leaves_the_last_limits(tmp_path):
    limits = LimitsFile(str(tmp_path / "limits"))
    (tmp_path / "limits").write_text(json.dumps([ONE._asdict()]))
    limits.read()
    (tmp_path / "limits").write_text(json.dumps([{"app": "shop", "task": "pay"}]))
    assert limits.read() == {"pay": ONE}


def test_a_limit_without_an_argument_has_one_counter():
    assert ONE.counters("all") == (Counter(ONE.in_use, 1),)


def test_a_message_whose_first_line_a_journal_has_lost_is_skipped():
    assert Journal.from_bytes(line_of(number=1, runs=True)).handles == []


def test_the_budget_shrinks_as_others_use_more_memory():
    budgets = [Memory(1000, used).budget_bytes(own_bytes=100) for used in (100, 500, 1000)]
    assert budgets == [100, 50, 0]
