import logging
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cyme import errors
from cyme.errors import (
    Conflict,
    CymeError,
    Fault,
    InvalidRequest,
    NotFound,
    NotOwner,
    OwnerUnreachable,
    ProtocolError,
    Remedy,
)
from cyme.hosting.cluster.codec.call_errors import (
    FAULT_CHARS_MAX,
    FAULTS_MAX,
    decode_error,
    encode_error,
)
from cyme.hosting.cluster.codec.calls import VALUE_BYTES_MAX
from cyme.hosting.cluster.codec.rows import DURATION_S_MAX
from cyme.hosting.cluster.codec.wire import packed
from tests.hosting.cluster.messages import many

SECRET = "hunter2"


def arrived(error):
    return decode_error(encode_error(error))


def classes():
    return [
        cls for cls in vars(errors).values() if isinstance(cls, type) and issubclass(cls, CymeError)
    ]


SPECIAL = {
    NotFound: NotFound.of("app", "shop", "PUT /shop/ creates it."),
    InvalidRequest: InvalidRequest("two", [Fault("pool", "is odd"), Fault("env", "is too long")]),
    Conflict: Conflict("it is in use").suggesting(Remedy("force")),
    NotOwner: NotOwner("branch2", 7),
    OwnerUnreachable: OwnerUnreachable("it is away", retry_after_s=2.5),
}


@pytest.mark.parametrize("cls", classes(), ids=lambda cls: cls.__name__)
def test_an_error_arrives_with_all_its_details(cls):
    error = SPECIAL.get(cls) or cls("what to do about it")
    decoded = arrived(error)
    assert type(decoded) is cls
    assert str(decoded) == str(error)
    assert vars(decoded) == vars(error)
    with pytest.raises(cls):
        raise decoded


def test_a_very_long_error_is_cut():
    fault = Fault("env" * 1_000, "x" * 10_000)
    decoded = arrived(InvalidRequest("y" * 100_000, [fault] * 1_000))
    assert len(decoded.faults) == FAULTS_MAX
    assert len(decoded.faults[0].detail) == len(decoded.faults[0].parameter) == FAULT_CHARS_MAX
    assert len(decoded.detail) == 8_192
    assert (
        len(encode_error(InvalidRequest("\N{PILE OF POO}" * 9_000, [fault] * 999)))
        < VALUE_BYTES_MAX
    )
    assert len(str(arrived(NotFound.of("app", "x" * 100_000)))) == 8_192


def test_an_error_that_only_later_versions_know_is_what_it_is_a_case_of():
    later = ["TooSoon", "StorageFull", "StorageUnavailable", "Unavailable", "CymeError"]
    decoded = decode_error(packed([later, "x", {"retry_after_s": 1, "more": [1]}, "more"]))
    assert type(decoded) is errors.StorageFull
    assert type(decode_error(packed([["TooSoon"], "x", {}]))) is CymeError


def test_an_error_that_nobody_foresaw_is_an_incident(caplog):
    with caplog.at_level(logging.ERROR):
        decoded = arrived(RuntimeError(SECRET))
    assert type(decoded) is CymeError
    assert SECRET not in decoded.detail
    (logged,) = caplog.records
    assert str(logged.args[0]) in decoded.detail
    assert logged.exc_info
    assert isinstance(logged.exc_info[1], RuntimeError)


@pytest.mark.parametrize(
    "plain",
    [
        None,
        [],
        ["CymeError", "x", {}],
        [["CymeError"], 1, {}],
        [["CymeError"], "x"],
        [["CymeError"], "x", []],
        [["NotFound"], "x", {"kind": "app"}],
        [["NotFound"], "x", {"kind": "app", "name": 1}],
        [["NotOwner"], "x", {"retry_after_s": 1, "owner": "b1", "epoch": -1}],
        [["Unavailable"], "x", {"retry_after_s": float("inf")}],
        [["Unavailable"], "x", {"retry_after_s": -1}],
        [["Unavailable"], "x", {"retry_after_s": DURATION_S_MAX * 2}],
        [["InvalidRequest"], "x", {"faults": [["pool"]]}],
        [["InvalidRequest"], "x", {"faults": [["a", "b"]] * (FAULTS_MAX + 1)}],
        [["CymeError"] * 100, "x", {}],
        [["CymeError"], "x" * 9_000, {}],
    ],
)
def test_what_is_no_error_is_refused(plain):
    with pytest.raises(ProtocolError):
        decode_error(packed(plain))


@many
@given(st.binary(max_size=100))
def test_any_bytes_are_an_error_or_a_protocol_error(data):
    with suppress(ProtocolError):
        assert isinstance(decode_error(data), CymeError)


def test_nothing_outside_the_errors_can_be_named():
    for name in ("Sequence", "dataclass", "annotations", "__builtins__", "Fault", "Exception"):
        assert type(decode_error(packed([[name], "x", {}]))) is CymeError
