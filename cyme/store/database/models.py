"""The peewee models of the tables, which ``migrations`` creates.

No model is bound to a database. Every query names its database, so that several branches can run in
one process.

Only brokers are referenced by foreign key. The app of an instance or queue is a plain name, because
records of other branches arrive in any order.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any

from peewee import (
    BigIntegerField,
    BlobField,
    BooleanField,
    CharField,
    CompositeKey,
    DoubleField,
    Field,
    ForeignKeyField,
    IntegerField,
    Model,
    TextField,
)

from cyme.models.fields import SCALAR_TYPES, Kind
from cyme.models.names import NAME_CHARS_MAX
from cyme.models.worker_spec import WORKER_PARAMETERS

DIGEST_CHARS = 64
TASK_ID_CHARS_MAX = 128


class BaseTable(Model):
    """The base of all tables."""

    class Meta:
        legacy_table_names = False

    @classmethod
    def field_names(cls) -> Sequence[str]:
        """Return the names of the fields, in the order of an insert."""
        return list(cls._meta.sorted_field_names)

    @classmethod
    def key_names(cls) -> Sequence[str]:
        """Return the names of the fields that make up the primary key."""
        keys = cls._meta.get_primary_keys()  # type: ignore[no-untyped-call]  # untyped in peewee
        return [field.name for field in keys]


class AboutTable(BaseTable):
    """The database's metadata: its schema version, its branch, and the Cyme that wrote it."""

    name = CharField(max_length=64, primary_key=True)
    value = TextField()

    class Meta:
        table_name = "cyme_meta"


class BrokerTable(BaseTable):
    """A message broker: its URL, and the parts of the URL in separate columns.

    The key is the SHA-256 of the URL, so a writer knows it without a query.
    """

    digest = CharField(max_length=DIGEST_CHARS, primary_key=True)
    url = TextField()
    hostname = TextField(null=True)
    port = IntegerField(null=True)
    userid = TextField(null=True)
    password = TextField(null=True)
    virtual_host = TextField()

    class Meta:
        table_name = "cyme_broker"


class RecordTable(BaseTable):
    """The columns that all records have."""

    stamp_ms = BigIntegerField()
    stamp_counter = BigIntegerField()
    stamp_origin = CharField(max_length=NAME_CHARS_MAX)
    version = BigIntegerField()
    created_at = DoubleField()
    updated_at = DoubleField()
    deleted = BooleanField()


class ExtensibleTable(RecordTable):
    """A record that keeps the fields of later versions (``cyme.models.unknown``)."""

    unknown_fields = TextField(null=True)  # a JSON list of positions and Base64 values


_SCALAR_COLUMNS = {bool: BooleanField, int: BigIntegerField, float: DoubleField}

#: The column type for each kind of parameter that is not text. Maps are stored as JSON text.
_COLUMNS: Mapping[Kind, Callable[..., Field]] = {
    Kind.BROKER: partial(ForeignKeyField, BrokerTable, column_name="broker_id", backref="+"),
    **{kind: _SCALAR_COLUMNS[of] for kind, of in SCALAR_TYPES.items()},
}

#: The columns of a ``WorkerSpec``; null means that a parameter is not set.
Specified: Any = type(
    "Specified",
    (ExtensibleTable,),
    {
        name: _COLUMNS.get(each.kind, TextField)(null=True)
        for name, each in WORKER_PARAMETERS.items()
    }
    | {"operator_urls": TextField(null=True), "unknown_parameters": TextField(null=True)},
)


class AppTable(Specified):  # type: ignore[misc]
    name = CharField(max_length=NAME_CHARS_MAX, primary_key=True)
    paused_queues = TextField(null=True)  # a JSON list
    follows_beat = BooleanField()

    class Meta:
        table_name = "cyme_app"


class InstanceTable(Specified):  # type: ignore[misc]
    name = CharField(max_length=NAME_CHARS_MAX, primary_key=True)
    app = CharField(max_length=NAME_CHARS_MAX)
    home = CharField(max_length=NAME_CHARS_MAX)
    owner = CharField(max_length=NAME_CHARS_MAX)
    epoch = BigIntegerField()
    generation = BigIntegerField()
    queues = TextField()  # a JSON list
    pinned = BooleanField()

    class Meta:
        table_name = "cyme_instance"


class QueueTable(ExtensibleTable):
    app = CharField(max_length=NAME_CHARS_MAX)
    name = CharField(max_length=NAME_CHARS_MAX)
    exchange = TextField(null=True)
    exchange_type = TextField(null=True)
    routing_key = TextField(null=True)
    options = TextField(null=True)  # a JSON object

    class Meta:
        table_name = "cyme_queue"
        primary_key = CompositeKey("app", "name")


class ScheduleTable(ExtensibleTable):
    app = CharField(max_length=NAME_CHARS_MAX)
    name = CharField(max_length=NAME_CHARS_MAX)
    task = TextField()
    arguments = TextField()  # JSON
    queue = TextField(null=True)
    priority = BigIntegerField(null=True)
    expires_s = DoubleField(null=True)
    cron = TextField(null=True)
    every_s = DoubleField(null=True)
    solar = TextField(null=True)
    at = TextField(null=True)
    timezone = TextField()
    missed = TextField()
    overlap = TextField()
    is_enabled = BooleanField()
    since = DoubleField()
    earlier = TextField()  # a JSON list
    source = TextField()
    message = TextField(null=True)  # JSON

    class Meta:
        table_name = "cyme_schedule"
        primary_key = CompositeKey("app", "name")


class ReleaseTable(RecordTable):
    app = CharField(max_length=NAME_CHARS_MAX)
    name = CharField(max_length=NAME_CHARS_MAX)
    content = TextField()  # a JSON object of its other fields

    class Meta:
        table_name = "cyme_release"
        primary_key = CompositeKey("app", "name")


class PolicyTable(RecordTable):
    app = CharField(max_length=NAME_CHARS_MAX)
    name = CharField(max_length=NAME_CHARS_MAX)
    content = TextField()  # a JSON object
    app_created_at = DoubleField()

    class Meta:
        table_name = "cyme_policy"
        primary_key = CompositeKey("app", "name")


class KeptResult(BaseTable):
    """The result of a task, stored for later requests."""

    task_id = CharField(max_length=TASK_ID_CHARS_MAX, primary_key=True)
    payload = BlobField()
    payload_bytes = BigIntegerField()
    expires_at = DoubleField()

    class Meta:
        table_name = "cyme_result"
