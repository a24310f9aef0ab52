"""A database of Cyme 0.3 opens whole, with a worker command that it kept for a later version."""

import msgspec

from cyme.models.records import WorkerSpec
from cyme.store.database.migrations import MIGRATIONS
from tests.store.database.test_schema_10 import COLUMNS, ROWS, VALUES, T

COMMAND = "airflow celery worker"
KEPT = msgspec.json.encode([(21, msgspec.msgpack.encode(COMMAND))]).decode()
LATER = (
    f"INSERT INTO cyme_app (name, unknown_parameters, {COLUMNS}) VALUES ('air', '{KEPT}', {VALUES})"
)


def test_the_records_of_schema_11_keep_their_meaning(url, database):
    store = database(url, migrations=MIGRATIONS[:11])
    store.do(lambda session: [session.execute(each) for each in (*ROWS, LATER)], T)
    store.close(T)
    store = database(url)
    records = {each.name: each for each in store.load()}
    assert records.keys() == {"shop", "w1", "bulk", "often", "1", "scaling", "air"}
    assert (records["shop"].spec.preload, records["shop"].spec.worker_command) == (True, None)
    assert records["air"].spec == WorkerSpec(worker_command=COMMAND)
    store.write([records["air"]], timeout_s=T)
    assert records["air"] in store.load()
