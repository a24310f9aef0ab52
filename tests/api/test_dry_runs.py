"""Changes that are only tried."""

import random

import gevent

from cyme.base.greenlets import cooperation
from tests.api.branch import ADMIN, OPERATOR, VIEWER


def tried(client, *changes, **headers):
    """Try changes (kind, name, parameters); return the errors of those refused, by name."""
    given = [
        {"kind": kind, "app": name if kind == "app" else "shop", "name": name, "parameters": more}
        for kind, name, more in changes
    ]
    reply = client.post("/cluster/trial/", json={"changes": given}, **headers)
    assert reply.status_code == 200, reply.text
    assert "s3" not in reply.text
    return {
        each["name"]: [(error["parameter"], error["detail"]) for error in each["errors"]]
        for each in reply.json
    }


def test_all_that_would_be_refused_is_reported_and_nothing_is_changed(branch, client):
    for kind, parameters, faults in (
        ("app", {}, {}),
        ("app", {"broker": "amqp://u:s3/cret@h", "polo": 1},
         {"broker": "must be a URL such as", "polo": "is not known; did you mean pool?"}),
        ("queue", {"exchange_type": "odd"}, {"exchange_type": "must be one of"}),
        ("instance", {"min_concurrency": 3, "max_concurrency": 2},
         {"min_concurrency": "3 is greater than max_concurrency"}),
        ("instance", {"queues": "nope"}, {"queues": "the app 'shop' has no queue 'nope'"}),
        ("schedule", {"task": "t", "cron": "0 25 * * *"}, {"cron": "hour takes 0 to 23"}),
        ("schedule", {"cron": "0 3 * * mon"}, {"task": "is missing"}),
        ("schedule", {"task": "t", "every": 60}, {"queue": "is required"}),
        ("schedule", {"task": "t", "every": 60, "queue": "nope"},
         {"queue": "There is no queue named 'nope'"}),
    ):  # fmt: skip
        reported = dict(tried(client, (kind, "new", parameters)).get("new", ()))
        assert reported.keys() == faults.keys()
        assert all(text in reported[name] for name, text in faults.items()), reported
    assert not branch.writes


def test_a_trial_refuses_what_a_write_refuses_in_the_same_words(client):
    chance = random.Random(24)
    workers = {
        "pool": ["solo", "threads", "prefork", None],
        "min_concurrency": [1, 3, None],
        "max_concurrency": [1, 2, 5000, None],
        "celery_app": ["shop"],
        "arguments": ["--time-limit=5", "--nonsense"],
    }
    kinds = {
        "app": ("/shop/", workers),
        "instance": ("/shop/instances/{}/", workers | {"queues": ["a", "a,b", None]}),
        "queue": ("/shop/queues/{}/", {"exchange_type": ["topic", "odd"], "routing_key": ["k"]}),
    }
    client.put("/shop/")
    refusals = 0
    for _ in range(200):
        kind = chance.choice(list(kinds))
        path, values = kinds[kind]
        name = "shop" if kind == "app" else chance.choice("ab")
        given = {key: chance.choice(values[key]) for key in chance.sample(list(values), 2)}
        faults = tried(client, (kind, name, given)).get(name, [])
        written = client.put(path.format(name), json=given)
        assert bool(faults) == (written.status_code >= 400), (kind, given)
        if faults:
            refusals += 1
            first = written.json.get("errors", [written.json])[0]
            assert faults[0][1] == first["detail"]
    assert 40 < refusals < 160


def test_a_refusal_has_its_remedy_as_data(client):
    refused = client.put("/shop/instances/w1/", json={"queues": "mails"}).json
    text = "PUT /shop/queues/mails/ declares it"
    remedy = {"action": "declare-queue", "app": "shop", "name": "mails", "text": text}
    assert (refused["remedies"], text in refused["detail"]) == ([remedy], True)


def test_changes_are_tried_one_upon_the_other(client):
    client.put("/other/instances/taken/")
    refused = tried(
        client,
        ("queue", "mails", {}),
        ("instance", "w1", {"queues": "mails"}),
        ("instance", "taken", {}),
    )
    ((parameter, detail),) = refused.pop("taken")
    assert (parameter, refused) == ("", {})
    assert (
        "The app 'other' already has an instance 'taken', and instance names are unique in the "
        "cluster" in detail
    )


def test_a_schedule_needs_no_queue_where_an_instance_runs_an_application(client):
    instance = ("instance", "w1", {"celery_app": "shop"})
    schedule = ("schedule", "often", {"task": "t", "every": 60})
    assert "often" not in tried(client, instance, schedule)


def test_others_have_their_turn_while_many_changes_are_tried(client, monkeypatch):
    monkeypatch.setattr(cooperation, "TURN_S", 0.0)
    monkeypatch.setattr(cooperation, "_turn_ends_at", 0.0)
    rounds = []

    def count_rounds():
        while True:
            rounds.append(1)
            gevent.sleep(0)

    other = gevent.spawn(count_rounds)
    tried(client, *(("queue", f"q{number}", {}) for number in range(4)))
    other.kill()
    assert len(rounds) >= 4


def test_what_takes_another_role_is_no_fault_of_a_viewer(branch):
    change = ("app", "shop", {"celery_app": "x"})
    assert tried(branch.closed, change, headers=VIEWER) == {}
    ((_, detail),) = tried(branch.closed, change, headers=OPERATOR)["shop"]
    assert "To set celery_app" in detail


def test_a_deletion_in_a_trial_frees_the_name_of_an_instance(client):
    client.put("/other/instances/taken/")
    changes = [
        {"kind": "instance", "app": "other", "name": "taken", "deleted": True},
        {"kind": "instance", "app": "shop", "name": "taken"},
    ]
    assert client.post("/cluster/trial/", json={"changes": changes}).json == []


def test_a_comparison_names_each_variable_and_not_the_whole_environment(client):
    client.put("/shop/", json={"env": {"A": "1", "B": "2"}}, headers=ADMIN)
    parameters = {"env": {"A": "1", "B": "3"}, "pool": "solo"}
    record = {"kind": "app", "app": "shop", "name": "shop", "parameters": parameters}
    [difference] = client.post("/cluster/comparison/", json={"records": [record]}).json
    assert difference["parameters"] == ["pool", "env.B"]


def test_a_viewer_may_not_guess_a_secret_by_a_comparison(branch):
    reply = branch.closed.post("/cluster/comparison/", json={"records": []}, headers=VIEWER)
    assert reply.status_code == 403
