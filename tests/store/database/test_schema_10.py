"""A database of Cyme 0.2 opens with the same records, variables and launch digests."""

import json

from cyme.controller.application.launch import launch_of
from cyme.controller.application.specs import WorkerDefaults, effective_spec
from cyme.models.records import Broker, WorkerSpec
from cyme.models.records.merging import has_extra_fields
from cyme.models.releases import released
from cyme.store.database.migrations import MIGRATIONS
from cyme.values import replace

T = 10.0
URL = "redis://cache:6379/0"

#: The launch digest that Cyme 0.2 computes for the instance.
DIGEST = "e7f5ff56fb6b04c07e77937ebec34e7553559afffd579c30324893e0d69ab3ec"

OF_APP = {"broker": {"url": URL}, "preload": True}
RELEASE = {
    "kind": "change", "by": "ann", "state": "done", "is_declared": True, "app_created_at": 0.0,
    "before": {"spec": OF_APP, "code": 0, "links": []},
    "after": {"spec": {**OF_APP, "env": [["MODEL", "large"]]}, "code": 0, "links": []},
    "app_stamp": {"time_ms": 1, "counter": 0, "origin": "a"},
}  # fmt: skip

COLUMNS = "stamp_ms, stamp_counter, stamp_origin, version, created_at, updated_at, deleted"
VALUES = "1, 0, 'a', 1, 0, 0, FALSE"
ROWS = (
    f"INSERT INTO cyme_broker (digest, url, virtual_host) VALUES ('d1', '{URL}', '0')",
    f"""
    INSERT INTO cyme_app (name, broker_id, env, preload, {COLUMNS})
    VALUES ('shop', 'd1', '{{"MODEL": "large"}}', TRUE, {VALUES})
    """,
    f"""
    INSERT INTO cyme_instance (
        name, app, home, owner, epoch, queues, pinned, env, max_memory, {COLUMNS}
    ) VALUES (
        'w1', 'shop', 'a', 'a', 1, '["bulk", "urgent"]', FALSE, '{{"GPU": "1"}}', 1073741824,
        {VALUES}
    )
    """,
    f"INSERT INTO cyme_queue (app, name, {COLUMNS}) VALUES ('shop', 'bulk', {VALUES})",
    f"""
    INSERT INTO cyme_schedule (
        app, name, task, arguments, every_s, timezone, missed, overlap, is_enabled, since,
        earlier, source, {COLUMNS}
    ) VALUES (
        'shop', 'often', 'report', '[[], {{}}]', 60, 'UTC', 'once', 'allow', TRUE, 0, '[]', '',
        {VALUES}
    )
    """,
    f"""
    INSERT INTO cyme_release (app, name, content, {COLUMNS})
    VALUES ('shop', '1', '{json.dumps(RELEASE)}', {VALUES})
    """,
    f"""
    INSERT INTO cyme_policy (app, name, content, app_created_at, {COLUMNS})
    VALUES ('shop', 'scaling', '{{"max": 4}}', 0, {VALUES})
    """,
)


def test_the_records_of_schema_10_keep_their_meaning(url, database):
    store = database(url, migrations=MIGRATIONS[:10])
    store.do(lambda session: [session.execute(each) for each in ROWS], T)
    store.close(T)
    store = database(url)
    records = {each.name: each for each in store.load()}
    assert records.keys() == {"shop", "w1", "bulk", "often", "1", "scaling"}
    assert not any(map(has_extra_fields, records.values()))

    instance, app = records["w1"], released(records["shop"], records["1"], "w1")
    assert app.spec == WorkerSpec(broker=Broker(URL), env=(("MODEL", "large"),), preload=True)
    assert (instance.queues, instance.spec.max_memory) == (("bulk", "urgent"), 2**30)
    spec = effective_spec(instance, app, Broker(URL))
    assert spec.env == (("GPU", "1"),)
    assert launch_of(instance, spec, [], WorkerDefaults(branch="a", python="/p")).digest == DIGEST

    spec = replace(instance.spec, unset_env=("A",), unknown=((40, b"\xc3"),))
    changed = replace(instance, spec=spec, queues=("urgent", "bulk"), unknown=((30, b"\x01"),))
    store.write([changed], timeout_s=T)
    assert changed in store.load()
