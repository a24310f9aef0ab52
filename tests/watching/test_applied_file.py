"""What a branch remembers of its fleet file, and how it reports differences from that."""

import pytest

from cyme.models.policies import Declaration
from cyme.watching.applying.declarations import Declarations
from cyme.watching.applying.entries import Entry, EntryKey, EntryKind
from cyme.watching.applying.use_cases import AppliedFile
from tests.watching.shop import made_shop  # noqa: F401 - the fixture "shop"

PAY = EntryKey("shop", EntryKind.LIMIT, "pay")
DECLARED = Declaration(declared="digest", declared_by="fleet.toml")


@pytest.fixture
def declarations(shop):
    return Declarations(shop.context)


def test_a_limit_stays_when_its_declaration_is_forgotten(shop, declarations):
    shop.admin.limits.put("shop", "pay", {"at_once": 1})
    declarations.remember(PAY, DECLARED)
    assert declarations.all() == {PAY: DECLARED}
    declarations.forget(PAY)
    assert declarations.all() == {}
    assert shop.service.limits.stored("shop", "pay").at_once == 1


def test_the_same_declaration_does_not_change_a_limit_again(shop, declarations):
    shop.admin.limits.put("shop", "pay", {"at_once": 1})
    declarations.remember(PAY, DECLARED)
    before = shop.service.limits.get("shop", "pay")
    declarations.remember(PAY, DECLARED)
    assert shop.service.limits.get("shop", "pay") == before


def differences(shop, declarations, key):
    applied = AppliedFile(shop.context, declarations)
    applied.note_applied("fleet.toml", {key: Entry(digest="d", is_paused=True)}, ())
    return [each.text for each in applied.differences()]


def test_the_entry_of_a_deleted_app_is_no_difference(shop, declarations):
    assert differences(shop, declarations, EntryKey("gone", EntryKind.QUEUE, "orders")) == []


def test_scaling_that_was_resumed_by_hand_is_named_by_its_app(shop, declarations):
    assert differences(shop, declarations, EntryKey("shop", EntryKind.SCALING, "shop")) == [
        "The scaling of shop was resumed by hand; fleet.toml pauses it."
    ]
