import struct
import tracemalloc
from contextlib import suppress
from functools import reduce

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cyme.controller.queues import QUEUES_PAUSED_MAX
from cyme.errors import ProtocolError, TooLarge
from cyme.hosting.cluster.codec import messages as rows
from cyme.hosting.cluster.codec.rows import DEPTH_MAX, MEMBERS_MAX, count_elements
from cyme.hosting.cluster.codec.wire import (
    FRAMES_MAX,
    MESSAGE_BYTES_MAX,
    cluster_tag,
    pack,
    size_of,
    unpack,
)
from cyme.hosting.cluster.protocol.messages import ITEMS_MAX, Hello
from cyme.hosting.cluster.protocol.sync import ITEM_BYTES_MAX, ITEMS_BYTES_MAX
from cyme.models.declarations import OPTIONS_CHARS_MAX
from cyme.models.member import PROTOCOL
from cyme.models.names import NAME_CHARS_MAX
from cyme.models.parameters import (
    ENV_CHARS_MAX,
    ENV_VARIABLES_MAX,
    PATH_CHARS_MAX,
    QUEUES_PER_INSTANCE_MAX,
    URL_CHARS_MAX,
)
from cyme.models.records import (
    App,
    Broker,
    Instance,
    Queue,
    Revision,
    Schedule,
    Stamp,
    WorkerSpec,
)
from cyme.models.worker_options import ARGUMENTS_CHARS_MAX
from cyme.models.worker_settings import EXTRA_CONFIG_CHARS_MAX
from cyme.models.worker_spec import WORKER_PARAMETERS
from cyme.values import replace
from cyme.watching.releases.rules.rollout import EXCUSED_MAX, TRIAL_MAX
from cyme.watching.releases.writer import REASON_CHARS_MAX
from cyme.watching.schedules.rules.changes import (
    ARGUMENTS_CHARS_MAX as SCHEDULE_ARGUMENTS_CHARS_MAX,
)
from cyme.watching.schedules.use_cases import MESSAGE_CHARS_MAX
from tests.hosting.cluster import messages
from tests.hosting.cluster.messages import many
from tests.hosting.cluster.samples import (
    BEAT,
    CALL,
    PROFILE,
    SENDER,
    STATUS_UPDATE,
    TAG,
    body,
    frames_of,
    items,
    only_whole,
    read,
)
from tests.rules import records
from tests.rules.cluster import known


@many
@given(messages.published)
def test_what_is_published_is_understood(message):
    assert read(message, published=True) == message


@many
@given(messages.directed)
def test_what_is_sent_is_understood(message):
    assert read(message) == message


def test_a_message_is_taken_only_in_the_way_it_is_meant_to_travel():
    with pytest.raises(ProtocolError, match="kind"):
        read(BEAT, published=False)
    with pytest.raises(ProtocolError, match="kind"):
        read(CALL, published=True)


def appended(plain):
    """Return a body as a later version might write it: with more at the end of every row."""
    if isinstance(plain, list):
        return [*map(appended, plain), {"later": [None, 1.5]}]
    return plain


@pytest.mark.parametrize(
    "message",
    [BEAT, CALL, Hello(sender=SENDER, profile=PROFILE, checked=True)],
    ids=lambda message: type(message).__name__,
)
def test_what_later_versions_append_is_ignored(message):
    plain = body(message)
    later = [[*plain[0], "more"], *plain[1:], "more", {"and": ["more"]}]
    frames = [*frames_of(message, later), b"\xc1 another frame"]
    assert unpack(frames, cluster=TAG, published=message is BEAT) == message


@pytest.mark.parametrize(
    ("lowest", "highest", "understood"),
    [
        (PROTOCOL[0], PROTOCOL[1], True),
        (0, PROTOCOL[0], True),
        (PROTOCOL[1], 255, True),
        (0, 255, True),
        (PROTOCOL[1] + 1, 255, False),
        (0, PROTOCOL[0] - 1, False),
    ],
)
def test_versions_must_overlap(lowest, highest, understood):
    plain = body(BEAT)
    plain[0][:2] = [lowest, highest]
    frames = frames_of(BEAT, plain)
    if understood:
        assert unpack(frames, cluster=TAG, published=True) == BEAT
        return
    with pytest.raises(ProtocolError, match="upgrade the older"):
        unpack(frames, cluster=TAG, published=True)


def test_messages_of_another_cluster_are_refused():
    frames = pack(BEAT, cluster=cluster_tag("other"))
    with pytest.raises(ProtocolError, match="from another cluster"):
        unpack(frames, cluster=TAG, published=True)
    assert len(TAG) == 8
    assert frames[0].startswith(b"CY1" + cluster_tag("other"))


def test_frames_are_counted_and_measured():
    frames = pack(BEAT, cluster=TAG)
    assert unpack([*frames, *[b""] * (FRAMES_MAX - 2)], cluster=TAG, published=True) == BEAT
    for bad in (
        [],
        frames[:1],
        [*frames, *[b""] * (FRAMES_MAX - 1)],
        [*frames, b"x" * MESSAGE_BYTES_MAX],
        [frames[0][:-1], frames[1]],
        [frames[0] + b"x", frames[1]],
        [b"", frames[1]],
        [frames[0][:-1] + b"?", frames[1]],
    ):
        with pytest.raises(ProtocolError):
            unpack(bad, cluster=TAG, published=True)


def test_what_nobody_would_take_is_not_packed():
    room = MESSAGE_BYTES_MAX - sum(map(len, pack(CALL, cluster=TAG))) - 3
    largest = replace(CALL, arguments=b"x" * room)
    assert read(largest) == largest
    with pytest.raises(TooLarge, match=str(MESSAGE_BYTES_MAX)):
        pack(replace(CALL, arguments=b"x" * (room + 1)), cluster=TAG)


def largest_instance(letter):
    """Return the largest instance that the API accepts, made of one letter."""

    def filled(chars):
        return letter * chars

    variables = tuple(
        (f"V{i:03}", filled(ENV_CHARS_MAX // ENV_VARIABLES_MAX - 4))
        for i in range(ENV_VARIABLES_MAX)
    )
    spec = WorkerSpec(
        broker=Broker(filled(URL_CHARS_MAX)),
        result_backend=filled(URL_CHARS_MAX),
        pool="prefork",
        min_concurrency=1,
        max_concurrency=10_000,
        arguments=filled(ARGUMENTS_CHARS_MAX),
        extra_config=filled(EXTRA_CONFIG_CHARS_MAX),
        is_enabled=True,
        celery_app=filled(WORKER_PARAMETERS["celery_app"].limit),
        workdir=filled(PATH_CHARS_MAX),
        python=filled(PATH_CHARS_MAX),
        env=variables,
        labels=(("zone", "a"),),
    )
    name = "x" * NAME_CHARS_MAX
    return Instance(
        name=name,
        app=name,
        home=name,
        owner=name,
        stamp=Stamp(1_700_000_000_000, 1, name),
        spec=spec,
        queues=tuple(f"{i:0{NAME_CHARS_MAX}}" for i in range(QUEUES_PER_INSTANCE_MAX)),
    )


@pytest.mark.parametrize("letter", ["x", "\N{PILE OF POO}"])
def test_the_largest_record_that_the_api_takes_is_taken_and_synced(letter):
    instance = largest_instance(letter)
    app = App(
        name=instance.app,
        spec=instance.spec,
        stamp=instance.stamp,
        paused_queues=tuple(f"{i:0{NAME_CHARS_MAX}}" for i in range(QUEUES_PAUSED_MAX)),
    )
    schedule = Schedule(
        app=instance.app,
        name=instance.name,
        task="t",
        arguments="x" * SCHEDULE_ARGUMENTS_CHARS_MAX,
        message="x" * MESSAGE_CHARS_MAX,  # JSON in ASCII, as the arguments are
        stamp=instance.stamp,
    )
    queue = Queue(
        app=instance.app,
        name=instance.name,
        options=letter * OPTIONS_CHARS_MAX,
        stamp=instance.stamp,
    )
    revision = Revision(spec=instance.spec)
    release = replace(
        known.release(),
        before=revision,
        after=revision,
        reason=letter * REASON_CHARS_MAX,
        excused=(instance.name,) * EXCUSED_MAX,
        trial=(instance.name,) * TRIAL_MAX,
    )
    for item in (instance, app, queue, schedule, release):
        assert read(items(item)) == items(item)
        assert size_of(item) <= (ITEM_BYTES_MAX if item is release else ITEMS_BYTES_MAX)


@many
@given(st.lists(messages.items, max_size=5))
def test_items_take_no_more_than_their_sizes(message):
    alone = sum(map(len, pack(items(), cluster=TAG)))
    together = sum(map(len, pack(items(*message), cluster=TAG)))
    assert (
        together - alone <= sum(map(size_of, message)) + 1
    )  # for the field of the oddly named ones


def test_many_small_elements_count_for_more_than_their_bytes():
    env = tuple((f"{i:x}", "") for i in range(256))
    crumbs = records.instance(env=env)
    fitting = ITEMS_BYTES_MAX // size_of(crumbs)
    message = items(*[crumbs] * fitting)
    assert fitting < ITEMS_MAX
    assert read(message) == message


@many
@given(st.lists(st.binary(max_size=60), max_size=4), st.booleans(), st.data())
def test_any_bytes_are_a_message_or_a_protocol_error(frames, published, data):
    only_whole(frames, published)
    kind = data.draw(st.sampled_from(sorted(rows.MESSAGES)))
    only_whole([b"CY1" + TAG + kind, *frames], published)


def array(members):
    return struct.pack(">BI", 0xDD, members)


MIB = 1024 * 1024
BOMBS = {
    "deep": b"\x91" * MIB,
    "deep maps": b"\x81\xa1x" * (MIB // 3),
    "empty maps": array(MIB - 5) + b"\x80" * (MIB - 5),
    "4 billion elements": array(2**32 - 1),
    "4 billion pairs": b"\xdf\xff\xff\xff\xff",
    "a text of 4 GB": b"\xdb\xff\xff\xff\xff",
    "an extension of 4 GB": b"\xc9\xff\xff\xff\xff\x01",
}


@pytest.mark.parametrize("bomb", BOMBS.values(), ids=BOMBS)
def test_what_claims_to_be_much_costs_nothing(bomb):
    head, data = pack(items(), cluster=TAG)
    before = data[1:-2]  # the sender; two empty lists follow
    bodies = [bomb, b"\x93" + before + bomb, b"\x94" + data[1:] + bomb]
    tracemalloc.start()
    try:
        for each in bodies:
            with suppress(ProtocolError):
                unpack([head, each[: MIB - 12]], cluster=TAG, published=False)
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < MIB + 64 * 1024, "a copy of the bytes, and little else"


def test_what_no_branch_would_take_is_not_counted():
    assert count_elements([1, {"a": [2, "b"]}]) == 7
    for value in (
        [0] * (MEMBERS_MAX + 1),
        reduce(lambda inner, _: [inner], range(DEPTH_MAX + 1), 0),
    ):
        with pytest.raises(TooLarge):
            count_elements(value)


def test_half_a_character_does_not_stop_a_message():
    message = items(replace(STATUS_UPDATE, reason="caf\udce9"))
    assert read(message) == items(replace(STATUS_UPDATE, reason="caf?"))
