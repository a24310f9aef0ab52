"""The wire format of messages between branches: the order of the fields, and their limits.

A value is the list of its fields, in the order of its class. That order never changes: later
versions append fields, and must cope when an older branch omits them. Everything that a branch may
store or send must fit the limits here, or other branches would refuse it. So these limits are wider
than those of ``models.parameters`` and ``models.declarations``.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from operator import attrgetter
from typing import Annotated, Any, Literal

import msgspec
from msgspec import Meta
from msgspec.structs import astuple

from cyme.errors import ProtocolError
from cyme.hosting.cluster.codec.rows import (
    DURATION_S_MAX,
    FIELD_CHARS_MAX,
    MOMENT_S_MAX,
    TYPES,
    RowFormat,
    decoded,
    listed,
    made_of,
    pair,
    real,
    shape,
    text,
    whole,
)
from cyme.hosting.cluster.protocol.messages import (
    GOSSIP_ITEMS_MAX,
    ITEMS_MAX,
    STATEMENTS_MAX,
    SUMMARIES_MAX,
    Answer,
    Buckets,
    Call,
    Digest,
    Farewell,
    Gossip,
    GossipItem,
    Heartbeat,
    Hello,
    Items,
    Message,
    Ping,
    PingRequest,
    Pong,
    Sender,
    Summaries,
    Welcome,
)
from cyme.models.branches import BranchState
from cyme.models.bundles import Build, CommandRun, Shipment
from cyme.models.fields import Kind
from cyme.models.member import PROTOCOL, Profile, Statement
from cyme.models.names import (
    DIRECT_QUEUE_PREFIX,
    NAME_CHARS_MAX,
    RESERVED_APP_NAMES,
    RESERVED_SCHEDULE_NAMES,
)
from cyme.models.records import (
    App,
    AppName,
    BranchId,
    Broker,
    DeployedCode,
    Instance,
    InstanceName,
    Policy,
    Queue,
    QueueName,
    Release,
    ReleaseKind,
    ReleaseState,
    Revision,
    Schedule,
    ScheduleName,
    Stamp,
    WorkerSpec,
)
from cyme.models.records.sync_items import (
    ALL_BUCKETS,
    BUCKETS,
    EXTRA_BUCKETS,
    NEWER_BUCKETS,
    PIDS_MAX,
    RELEASE_BUCKETS,
    Item,
    StatusUpdate,
)
from cyme.models.status import ChangeState, InstanceState
from cyme.models.unknown import known_fields
from cyme.models.worker_spec import WORKER_PARAMETERS

#: The maximum length of a message for people, a label's key or value, a URL or a path.
WORDS_CHARS_MAX = 8_192

#: The maximum length of a short string: a log level, a version, a nonce or the name of a call.
SHORT_CHARS_MAX = 128

#: The maximum length of a socket's endpoint.
ENDPOINT_CHARS_MAX = 300

#: The most pairs in an environment or in labels, queues of an instance, and earlier runs of a
#: schedule.
PAIRS_MAX = 1_000
QUEUES_MAX = 1_000
EARLIER_MAX = 100


def _name(but: str = "") -> Any:
    """Return the type of names as in ``cyme.models.names``; ``but`` is a negative lookahead."""
    return text(NAME_CHARS_MAX, _pattern(but))


def _pattern(but: str) -> str:
    return rf"\A{but}[A-Za-z0-9_][A-Za-z0-9._-]{{,{NAME_CHARS_MAX - 1}}}\Z"


def _none_of(names: frozenset[str]) -> str:
    return rf"(?!(?:{'|'.join(map(re.escape, sorted(names)))})\Z)"


_bits = Annotated[int, Meta(ge=0)]
_octet = whole(255)
_duration = real(DURATION_S_MAX)
_short, _words, _field = map(text, (SHORT_CHARS_MAX, WORDS_CHARS_MAX, FIELD_CHARS_MAX))
_pairs = listed(pair(_field, _field), PAIRS_MAX)
_branch = _name()
_declared = f"(?!{re.escape(DIRECT_QUEUE_PREFIX)})"
_queues = listed(_field, QUEUES_MAX)
_call_id = text(32, r"\A[0-9a-f]{32}\Z")
_endpoint = text(
    ENDPOINT_CHARS_MAX,
    r"\Atcp://([A-Za-z0-9_][A-Za-z0-9._-]*|\[[0-9A-Fa-f:.]+(%[A-Za-z0-9._-]+)?\]):[1-9][0-9]{0,4}\Z",
)

_OWN_TYPES: Mapping[object, Any] = {
    AppName: _name(_none_of(RESERVED_APP_NAMES)),
    BranchId: _branch,
    InstanceName: _name(),
    QueueName: _field,  # applications may use any queue name
    ScheduleName: _name(_none_of(RESERVED_SCHEDULE_NAMES)),
    Broker: _field,
    BranchState: BranchState,
    InstanceState: InstanceState,
    ChangeState: ChangeState,
    ReleaseKind: ReleaseKind,
    ReleaseState: ReleaseState,
}
TYPES.update(_OWN_TYPES)

# --- records and other items ---------------------------------------------------------------------


class _SpecRow(RowFormat[WorkerSpec]):
    def made(self, read: Any) -> WorkerSpec:
        if read.broker is not None:
            read.broker = Broker(read.broker)
        return super().made(read)


STAMP = RowFormat(
    Stamp, time_ms=whole(MOMENT_S_MAX * 1000), origin=text(NAME_CHARS_MAX, r"\A[A-Za-z0-9._-]*\Z")
)
#: The first release sent this many fields of a spec. A branch may omit the later ones.
_FIRST_SPEC_FIELDS = 13
_KINDS = {
    Kind.ENV: _pairs,
    Kind.LABELS: _pairs,
    Kind.LINKS: _pairs,
    Kind.DURATION: _duration,
    Kind.CHOICES: listed(_short, PAIRS_MAX),
    Kind.NAMES: listed(_field, PAIRS_MAX),
}
SPEC = _SpecRow(
    WorkerSpec,
    appended=len(known_fields(WorkerSpec)) - _FIRST_SPEC_FIELDS,
    operator_urls=listed(_field, PAIRS_MAX) | None,
    **{
        name: _KINDS[each.kind] | None
        for name, each in WORKER_PARAMETERS.items()
        if each.kind in _KINDS
    },
)
APP = RowFormat(App, appended=2, paused_queues=_queues)
QUEUE = RowFormat(Queue, name=_name(_declared))
SCHEDULE = RowFormat(
    Schedule,
    every_s=_duration | None,
    expires_s=_duration | None,
    earlier=listed(TYPES[float], EARLIER_MAX),
)
INSTANCE = RowFormat(Instance, queues=_queues)
_names = listed(_branch, PAIRS_MAX)
CODE = RowFormat(DeployedCode, names=_names, targets=_pairs, digest=_short)
_code = listed(CODE.type, PAIRS_MAX)
REVISION = RowFormat(
    Revision, appended=2, links=_pairs, deployed=_code | None, restarted=_code | None
)
BUILD = RowFormat(Build)
COMMAND_RUN = RowFormat(CommandRun)
SHIPMENT = RowFormat(Shipment, builds=listed(BUILD.type, PAIRS_MAX))
RELEASE = RowFormat(
    Release,
    appended=15,
    name=text(15, r"\A[1-9][0-9]*\Z"),
    at_a_time=text(8, r"\A[1-9][0-9]*%?\Z"),
    watch_s=_duration,
    start_timeout_s=_duration | None,
    excused=_names,
    tried=_names,
    trial=_names | None,
    waived=listed(_short, PAIRS_MAX) | None,
    warnings=listed(_field, PAIRS_MAX) | None,
    known_findings=listed(_words, PAIRS_MAX) | None,
    behind=_names | None,
    doubts=listed(_field, PAIRS_MAX) | None,
    unseen=listed(_words, PAIRS_MAX) | None,
    failed_once=_names | None,
    recovered=_names | None,
    added_tasks=listed(_words, PAIRS_MAX) | None,
    removed_tasks=listed(_words, PAIRS_MAX) | None,
)
POLICY = RowFormat(Policy, name=_name())
STATUS_UPDATE = RowFormat(
    StatusUpdate, appended=3, reason=_words, pids=listed(TYPES[int], PIDS_MAX)
)
PROFILE = RowFormat(
    Profile,
    calls_at=_endpoint,
    heartbeats_at=_endpoint,
    nonce=_short,
    protocol=pair(_octet, _octet),
    url=_words | None,
    port=whole(65_535) | None,
    loglevel=_short,
    logfile=_words | None,
    sup_interval_s=_duration,
    version=_short,
    labels=listed(pair(_words, _words), PAIRS_MAX),
)
STATEMENT = RowFormat(Statement, appended=2, gone_s=_duration | None)

#: A letter identifies the kind of an item in every message.
LETTERS: Mapping[str, RowFormat[Item]] = {
    "a": APP,
    "q": QUEUE,
    "c": SCHEDULE,
    "i": INSTANCE,
    "r": RELEASE,
    "p": POLICY,
    "n": STATUS_UPDATE,
    "s": STATEMENT,
}


ITEM = shape(
    "Item",
    [("letter", Literal["a", "q", "c", "i", "r", "p", "n", "s"]), ("fields", msgspec.Raw)],
    lambda read: decoded(read.fields, LETTERS[read.letter].type),
)
TYPES[Statement] = shape(
    "Statement",
    [("letter", Literal["s"]), ("fields", STATEMENT.type)],
    lambda read: made_of(read.fields),
)

#: The kind of an item, and its name; an item inside an app has the app's name first.
KEY = shape(
    "Key",
    [
        (
            "kind",
            Literal["app", "queue", "schedule", "instance", "release", "policy", "news", "branch"],
        ),
        ("name", _branch),
        ("last_name", _branch | None, None),
    ],
    lambda read: tuple(part for part in astuple(read) if part is not None),
)

# --- messages ------------------------------------------------------------------------------------


def _sender(read: Any) -> Sender:
    if read.lowest > PROTOCOL[1] or read.highest < PROTOCOL[0]:
        raise ProtocolError(
            f"supports protocol versions {read.lowest} to {read.highest}, and this branch "
            f"{PROTOCOL[0]} to {PROTOCOL[1]}; upgrade the older of the two"
        )
    return Sender(read.branch, read.boot, read.incarnation)


#: Every message begins with the sender's range of protocol versions, and then its identity.
TYPES[Sender] = shape(
    "Sender",
    [
        ("lowest", _octet),
        ("highest", _octet),
        ("branch", _branch),
        ("boot", TYPES[int]),
        ("incarnation", TYPES[int]),
    ],
    _sender,
)
SENDER_ALONE = shape("Message", [("sender", TYPES[Sender])], lambda read: made_of(read.sender))


GOSSIP_ITEM = RowFormat(GossipItem, item=ITEM)

# Cyme 0.7 sends some kinds of items in trailing fields. It reads all kinds in the first one too.


class _GossipRow(RowFormat[Gossip]):
    def __init__(self) -> None:
        items = listed(GOSSIP_ITEM.type, GOSSIP_ITEMS_MAX)
        super().__init__(Gossip, gossip_items=items)
        first_fields = [("sender", TYPES[Sender]), ("number", TYPES[int]), ("gossip_items", items)]
        newer = [("schedules", items, ()), ("oddly_named", items, ()), ("releases", items, ())]
        self.type = shape("Gossip", [*first_fields, *newer], self.made)

    def made(self, read: Any) -> Gossip:
        read.gossip_items += read.schedules + read.oddly_named + read.releases
        return super().made(read)


class _ItemsRow(RowFormat[Items]):
    def __init__(self) -> None:
        items = listed(ITEM, ITEMS_MAX)
        wanted_keys = listed(KEY, SUMMARIES_MAX)
        super().__init__(Items, items=items, wanted=wanted_keys)
        first_fields = [("sender", TYPES[Sender]), ("items", items), ("wanted", wanted_keys)]
        self.type = shape("Items", [*first_fields, ("oddly_named", items, ())], self.made)

    def made(self, read: Any) -> Items:
        read.items += read.oddly_named
        return super().made(read)


#: The format of each message, by the byte that identifies its kind.
MESSAGES: Mapping[bytes, RowFormat[Message]] = {
    b"b": RowFormat(
        Heartbeat,
        appended=4,
        digest=_bits,
        newer_digest=_bits | None,
        release_digest=_bits | None,
        extra_digest=_bits | None,
    ),
    b"r": _GossipRow(),
    b"h": RowFormat(Hello),
    b"w": RowFormat(Welcome, statements=listed(TYPES[Statement], STATEMENTS_MAX)),
    b"p": RowFormat(Ping),
    b"o": RowFormat(Pong, appended=1),
    b"f": RowFormat(Farewell, nonce=_short),
    b"q": RowFormat(PingRequest),
    b"d": RowFormat(
        Digest,
        appended=3,
        digest=_bits,
        ages_s=listed(pair(_branch, _duration), STATEMENTS_MAX),
        newer_digest=_bits | None,
        release_digest=_bits | None,
        extra_digest=_bits | None,
    ),
    b"u": RowFormat(
        Buckets,
        appended=3,
        digests=listed(_bits, BUCKETS, BUCKETS),
        newer_digests=listed(_bits, NEWER_BUCKETS),
        release_digests=listed(_bits, RELEASE_BUCKETS),
        extra_digests=listed(_bits, EXTRA_BUCKETS),
    ),
    b"s": RowFormat(
        Summaries,
        buckets=listed(whole(ALL_BUCKETS - 1), ALL_BUCKETS),
        summaries=listed(pair(KEY, _bits), SUMMARIES_MAX),
    ),
    b"i": _ItemsRow(),
    b"c": RowFormat(Call, id=_call_id, method=_short, budget_s=_duration, hops=_octet),
    b"a": RowFormat(Answer, id=_call_id),
}


# --- encoding ------------------------------------------------------------------------------------


def plain(value: object) -> object:
    """Convert one level of a message's value to plain types; nested values stay as they are.

    Raises:
        TypeError: Messages cannot contain a value of this type.
    """
    writer = _WRITERS.get(type(value))
    if writer is None:
        raise TypeError(f"{type(value).__name__} cannot be part of a message")
    return writer(value)


def _lettered(letter: str) -> Callable[[Item], object]:
    return lambda item: (letter, LETTERS[letter].plain(item))


_WRITERS: Mapping[type, Callable[[Any], object]] = {
    Broker: attrgetter("url"),
    Sender: lambda sender: (*PROTOCOL, sender.branch, sender.boot, sender.incarnation),
    **{
        row.cls: row.plain
        for row in (STAMP, SPEC, REVISION, PROFILE, GOSSIP_ITEM, *MESSAGES.values())
    },
    **{row.cls: _lettered(letter) for letter, row in LETTERS.items()},
}
