"""A correction changes only what it names, and never sends a mask."""

import pytest

from cyme.base.text.corrections import Correction
from cyme.base.text.urls import MASK
from cyme.errors import InvalidRequest

ARGS = [2**70, "USD", {"login": "ann", "password": "hush"}]
KWARGS = {"card": "4000", "emial": "ann"}


def corrected(**changes):
    correction = Correction.of("t", **changes)
    return correction.positional(ARGS), correction.keywords(KWARGS)


def test_only_the_named_arguments_change():
    assert corrected() == (ARGS, KWARGS)
    args, kwargs = corrected(positions={"2": "EUR"}, kwargs={"email": 10.0}, drop=["emial"])
    assert (args, repr(kwargs)) == ([2**70, "EUR", ARGS[2]], "{'card': '4000', 'email': 10.0}")
    assert corrected(args=[])[0] == []


def test_a_mask_keeps_the_value_at_its_place():
    args, kwargs = corrected(
        args=[MASK, 1, {"login": "bob", "password": MASK}], kwargs={"card": MASK}
    )
    assert (args, kwargs) == ([2**70, 1, {"login": "bob", "password": "hush"}], KWARGS)


@pytest.mark.parametrize(
    ("changes", "why"),
    [
        ({"args": [MASK]}, "stands for no whole value"),
        ({"kwargs": {"new": MASK}}, "stands for no whole value"),
        ({"kwargs": {"card": {"cvv": MASK}}}, "stands for no whole value"),
        ({"kwargs": {"card": f"https://ann:{MASK}@bank"}}, "stands for no whole value"),
        ({"positions": {"4": 1}}, "has no argument 4"),
        ({"positions": {"0": 1}}, "has no argument 0"),
        ({"drop": ["cvv"]}, "no keyword argument 'cvv'"),
    ],
)
def test_a_correction_that_does_not_fit_is_refused(changes, why):
    with pytest.raises(InvalidRequest, match=why):
        corrected(**changes)


def test_its_text_has_no_secret():
    assert "4000" not in repr(Correction.of("t", kwargs=KWARGS))
