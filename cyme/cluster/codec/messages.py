"""What branches tell each other: the order on the wire, and what may be there.

A value is the list of its fields, in the order of its class. That order is for ever: later versions
append fields, and know what to make of it when an older branch leaves them out. Whatever a branch
may store or say by itself must be within the limits that stand here, else its neighbours would
refuse it: they are wider than those of ``models.parameters`` and ``models.declarations``.

msgspec checks types, lengths and ranges as it reads, before it makes anything: four bytes may say
that four billion elements follow. A fault tells where it is, and nothing of what is there, as
records carry passwords.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from operator import attrgetter
from types import NoneType
from typing import Annotated, Any, Generic, Literal, TypeVar, get_args, get_type_hints

import msgspec
from msgspec import Meta
from msgspec.structs import astuple

from cyme.cluster.protocol.messages import (
    GOSSIP_ITEMS_MAX,
    ITEMS_MAX,
    STATEMENTS_MAX,
    SUMMARIES_MAX,
    Answer,
    Buckets,
    Call,
    Digest,
    Gossip,
    GossipItem,
    Heartbeat,
    Hello,
    Items,
    Message,
    Missed,
    Ping,
    PingRequest,
    Pong,
    Sender,
    Summaries,
    Welcome,
)
from cyme.errors import ProtocolError
from cyme.models.branches import BranchState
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
    Instance,
    InstanceName,
    Queue,
    QueueName,
    Schedule,
    ScheduleName,
    Stamp,
    WorkerSpec,
)
from cyme.models.status import InstanceState
from cyme.models.sync_items import (
    ALL_BUCKETS,
    BUCKETS,
    NEWER_BUCKETS,
    PIDS_MAX,
    Item,
    StatusUpdate,
)

T_co = TypeVar("T_co", covariant=True)

#: The greatest whole number that every language reads as it is.
WHOLE_MAX = 2**53 - 1

#: The end of the year 9999: the last moment that has a date, in seconds since 1970 UTC.
MOMENT_S_MAX = 253_402_300_799

#: Seconds of a call's budget, of a period and of an age.
DURATION_S_MAX = 1e9

#: Characters of what is told in words, of a label's key or value, and of a URL or a path.
WORDS_CHARS_MAX = 8_192

#: Characters of one field of a record, and of the value of one variable.
FIELD_CHARS_MAX = 65_536

#: Characters of what is short by nature: a level, a version, a nonce, the name of a call.
SHORT_CHARS_MAX = 128

#: Characters of the endpoint of a socket.
ENDPOINT_CHARS_MAX = 300

#: Pairs of an environment, and of labels; queues of one instance; earlier runs of one schedule.
PAIRS_MAX = 1_000
QUEUES_MAX = 1_000
EARLIER_MAX = 100


def whole(highest: int) -> Any:
    return Annotated[int, Meta(ge=0, le=highest)]


def real(highest: float) -> Any:
    return Annotated[float, Meta(ge=0, le=highest)]


def text(chars_max: int, pattern: str | None = None) -> Any:
    return Annotated[str, Meta(max_length=chars_max, pattern=pattern)]


def listed(of: Any, most: int, least: int = 0) -> Any:
    return Annotated[tuple[of, ...], Meta(min_length=least, max_length=most)]


def pair(one: Any, other: Any) -> Any:
    return tuple[one, other]


def _name(but: str = "") -> Any:
    """Return the type of names, as ``cyme.models.names`` has them; ``but`` are others."""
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

#: What a field is on the wire, by its type; where that may be None, so may the field.
TYPES: dict[object, Any] = {
    bool: bool,
    int: whole(WHOLE_MAX),
    float: real(MOMENT_S_MAX),
    str: _field,
    bytes: bytes,
    AppName: _name(_none_of(RESERVED_APP_NAMES)),
    BranchId: _branch,
    InstanceName: _name(),
    QueueName: _field,  # applications name theirs as they like
    ScheduleName: _name(_none_of(RESERVED_SCHEDULE_NAMES)),
    Broker: _field,
    BranchState: BranchState,
    InstanceState: InstanceState,
}

#: What makes values of ours of those that msgspec makes, by their class.
_MAKERS: dict[type, Callable[[Any], object]] = {}


class RowFormat(Generic[T_co]):
    """The shape of a class on the wire: the list of its fields, each of its type or a special one.

    What follows the known fields is not read: later versions append. Older branches leave out the
    last ``appended`` fields, which have their defaults then.
    """

    def __init__(self, cls: type[T_co], *, appended: int = 0, **special: Any) -> None:
        self.cls = cls
        hints = get_type_hints(cls)
        self.names = tuple(hints)
        self.plain: Callable[[Any], object] = attrgetter(*hints)
        types: list[Any] = [
            (name, special.get(name) or _type_of(hint)) for name, hint in hints.items()
        ]
        for place in range(len(types) - appended, len(types)):
            types[place] += (cls.__dataclass_fields__[self.names[place]].default,)  # type: ignore[attr-defined]
        self.type = TYPES[cls] = _shape(cls.__name__, types, self.made)

    def made(self, read: Any) -> T_co:
        return self.cls(**{name: _made(getattr(read, name)) for name in self.names})


def _shape(name: str, fields: list[Any], maker: Callable[[Any], object]) -> Any:
    """Return the type of lists of some fields, and have values of ours made of them."""
    shape = msgspec.defstruct(name, fields, array_like=True)
    _MAKERS[shape] = maker
    return shape


def _type_of(hint: object) -> Any:
    if hint in TYPES:
        return TYPES[hint]
    kind, none = get_args(hint)
    assert none is NoneType
    return TYPES[kind] | None


def _made(read: object) -> Any:
    if type(read) is tuple:
        return tuple(map(_made, read))
    maker = _MAKERS.get(type(read))
    return read if maker is None else maker(read)


def _read(read: Callable[[], object]) -> Any:
    try:
        return _made(read())
    except (msgspec.DecodeError, RecursionError) as exc:
        # The cause may tell of the content.
        where = str(exc).partition(" - at ")[2] or "its beginning"
        raise ProtocolError(f"It is not as it must be at {where}.") from None


def decoded(data: bytes, type_: Any) -> Any:
    """Return the value of a type of the wire that bytes stand for.

    Raises:
        ProtocolError: They do not, or exceed a limit.
    """
    return _read(lambda: msgspec.msgpack.decode(data, type=type_))


def converted(plain: object, type_: Any) -> Any:
    """Return the same of a value that was made of plain types already."""
    return _read(lambda: msgspec.convert(plain, type_, builtin_types=(bytes,)))


# --- records and other items ---------------------------------------------------------------------


class _SpecRow(RowFormat[WorkerSpec]):
    def made(self, read: Any) -> WorkerSpec:
        if read.broker is not None:
            read.broker = Broker(read.broker)
        return super().made(read)


STAMP = RowFormat(
    Stamp, time_ms=whole(MOMENT_S_MAX * 1000), origin=text(NAME_CHARS_MAX, r"\A[A-Za-z0-9._-]*\Z")
)
SPEC = _SpecRow(
    WorkerSpec,
    appended=3,
    env=_pairs | None,
    labels=_pairs | None,
    stop_timeout=_duration | None,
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
STATUS_UPDATE = RowFormat(StatusUpdate, reason=_words, pids=listed(TYPES[int], PIDS_MAX))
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
STATEMENT = RowFormat(Statement)

#: Items are told apart by a letter, wherever they stand.
LETTERS: Mapping[str, RowFormat[Item]] = {
    "a": APP,
    "q": QUEUE,
    "c": SCHEDULE,
    "i": INSTANCE,
    "n": STATUS_UPDATE,
    "s": STATEMENT,
}


ITEM = _shape(
    "Item",
    [("letter", Literal["a", "q", "c", "i", "n", "s"]), ("fields", msgspec.Raw)],
    lambda read: decoded(read.fields, LETTERS[read.letter].type),
)
TYPES[Statement] = _shape(
    "Statement",
    [("letter", Literal["s"]), ("fields", STATEMENT.type)],
    lambda read: _made(read.fields),
)

#: The kind of an item, and its name; that of a queue or a schedule is its app's first.
KEY = _shape(
    "Key",
    [
        ("kind", Literal["app", "queue", "schedule", "instance", "news", "branch"]),
        ("name", _branch),
        ("last_name", _branch | None, None),
    ],
    lambda read: tuple(part for part in astuple(read) if part is not None),
)

# --- messages ------------------------------------------------------------------------------------


def _sender(read: Any) -> Sender:
    if read.lowest > PROTOCOL[1] or read.highest < PROTOCOL[0]:
        raise ProtocolError(
            f"speaks the versions {read.lowest} to {read.highest} of the protocol, and this branch "
            f"{PROTOCOL[0]} to {PROTOCOL[1]}; upgrade the older of the two"
        )
    return Sender(read.branch, read.boot, read.incarnation)


#: Who sends a message stands first in it, after the versions of the protocol that it speaks.
TYPES[Sender] = _shape(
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
SENDER_ALONE = _shape("Message", [("sender", TYPES[Sender])], lambda read: _made(read.sender))


GOSSIP_ITEM = RowFormat(GossipItem, item=ITEM)

# Older branches drop a message with an item that they do not know. So such items stand in fields
# behind the others, which these branches do not read.


class _GossipRow(RowFormat[Gossip]):
    def __init__(self) -> None:
        items = listed(GOSSIP_ITEM.type, GOSSIP_ITEMS_MAX)
        super().__init__(Gossip, gossip_items=items)
        known = [("sender", TYPES[Sender]), ("number", TYPES[int]), ("gossip_items", items)]
        newer = [("schedules", items, ()), ("oddly_named", items, ())]
        self.type = _shape("Gossip", [*known, *newer], self.made)
        self.plain = _plain_gossip

    def made(self, read: Any) -> Gossip:
        read.gossip_items += read.schedules + read.oddly_named
        return super().made(read)


def _plain_gossip(gossip: Gossip) -> object:
    kinds: tuple[list[GossipItem], ...] = ([], [], [])
    for each in gossip.gossip_items:
        kind = 2 if _is_oddly_named(each.item) else int(isinstance(each.item, Schedule))
        kinds[kind].append(each)
    others, schedules, odd = kinds
    return (gossip.sender, gossip.number, others, *_without_end(schedules, odd))


class _ItemsRow(RowFormat[Items]):
    def __init__(self) -> None:
        items, wanted = listed(ITEM, ITEMS_MAX), listed(KEY, SUMMARIES_MAX)
        super().__init__(Items, items=items, wanted=wanted)
        known = [("sender", TYPES[Sender]), ("items", items), ("wanted", wanted)]
        self.type = _shape("Items", [*known, ("oddly_named", items, ())], self.made)
        self.plain = _plain_items

    def made(self, read: Any) -> Items:
        read.items += read.oddly_named
        return super().made(read)


def _plain_items(message: Items) -> object:
    odd = [each for each in message.items if _is_oddly_named(each)]
    others = [each for each in message.items if not _is_oddly_named(each)]
    return (message.sender, others, message.wanted, *_without_end(odd))


def _is_oddly_named(item: Item) -> bool:
    """Tell whether an item names a queue that Cyme would not declare under that name."""
    match item:
        case Instance():
            names = item.queues
        case App():
            names = item.paused_queues
        case Schedule(queue=str(name)):
            names = (name,)
        case _:
            return False
    return not all(re.match(_pattern(_declared), name) for name in names)


def _without_end(*fields: Sequence[object]) -> Sequence[object]:
    """Return fields without those at the end that are empty."""
    while fields and not fields[-1]:
        fields = fields[:-1]
    return fields


#: The row of every message, by the byte that tells its kind.
MESSAGES: Mapping[bytes, RowFormat[Message]] = {
    b"b": RowFormat(Heartbeat, appended=2, digest=_bits, newer_digest=_bits | None),
    b"r": _GossipRow(),
    b"h": RowFormat(Hello),
    b"w": RowFormat(Welcome, statements=listed(TYPES[Statement], STATEMENTS_MAX)),
    b"p": RowFormat(Ping),
    b"o": RowFormat(Pong),
    b"q": RowFormat(PingRequest),
    b"m": RowFormat(Missed),
    b"d": RowFormat(
        Digest,
        appended=1,
        digest=_bits,
        ages_s=listed(pair(_branch, _duration), STATEMENTS_MAX),
        newer_digest=_bits | None,
    ),
    b"u": RowFormat(
        Buckets,
        appended=1,
        digests=listed(_bits, BUCKETS, BUCKETS),
        newer_digests=listed(_bits, NEWER_BUCKETS),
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


# --- how values of ours become plain ones --------------------------------------------------------


def plain(value: object) -> object:
    """Return a value that has a place in messages as plain values, of which some may be ours.

    Raises:
        TypeError: It has none.
    """
    writer = _WRITERS.get(type(value))
    if writer is None:
        raise TypeError(f"{type(value).__name__} has no place in a message")
    return writer(value)


def _lettered(letter: str) -> Callable[[Item], object]:
    return lambda item: (letter, LETTERS[letter].plain(item))


_WRITERS: Mapping[type, Callable[[Any], object]] = {
    Broker: attrgetter("url"),
    Sender: lambda sender: (*PROTOCOL, sender.branch, sender.boot, sender.incarnation),
    **{row.cls: row.plain for row in (STAMP, SPEC, PROFILE, GOSSIP_ITEM, *MESSAGES.values())},
    **{row.cls: _lettered(letter) for letter, row in LETTERS.items()},
}
