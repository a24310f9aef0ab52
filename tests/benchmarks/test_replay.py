import json

from benchmarks.replay.player import as_worker
from benchmarks.replay.recording import Message


def test_each_round_of_a_replay_has_new_tasks_at_later_times():
    task = {"uuid": "u", "hostname": "w@b"}
    recording = [
        Message("task.multi", [task | {"type": "task-received", "root_id": "u", "timestamp": 7}]),
        Message("task.succeeded", task | {"type": "task-succeeded", "timestamp": 8}),
    ]
    played = [json.loads(body) for _, _, body in as_worker(recording, 3, 100.0, 2.0, rounds=2)]
    (first,), its_end, (second,), last = played
    assert first["uuid"] == first["root_id"] == its_end["uuid"] != second["uuid"] == last["uuid"]
    assert (first["timestamp"], last["timestamp"], last["hostname"]) == (100.0, 104.0, "w@b-3")
