"""Which entries a fleet file may drop."""

from cyme.branch.fleet_entries import Declaration, EntryKey, EntryKind, dropped


def test_only_the_file_that_has_declared_an_entry_drops_it():
    own, other = (EntryKey("shop", EntryKind.LIMIT, name) for name in ("pay", "mail"))
    declared = {own: Declaration(declared_by="watch a"), other: Declaration(declared_by="watch b")}
    assert dropped({}, declared, "watch a") == [own]
