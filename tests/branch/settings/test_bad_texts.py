"""A text that is no value of its kind is refused with what to write instead."""

import pytest

from cyme.branch.settings import kinds
from cyme.branch.settings.sources import load


@pytest.mark.parametrize(
    ("kind", "text", "words"),
    [
        (kinds.webhook_target, "10.0.0.1/8", "is not a network"),
        (kinds.words, "", "it is empty"),
        (kinds.words, "two\nlines", "cannot be printed"),
        (kinds.worker_command, "celery 'worker", "quot"),
        (kinds.external_url, "https://ann:hush@cyme.example", "a login or a query"),
        (kinds.external_url, "https://cyme.example/?key=1", "a login or a query"),
        (kinds.database, "sqlite:///my files/cyme.sqlite", "write it as %20"),
        (kinds.database, "postgresql://ann:hu/sh@db/cyme", "must be a URL such as postgresql"),
        (kinds.user, str(2**32 - 1), "not an account id"),
    ],
)
def test_a_bad_text_is_refused(kind, text, words):
    with pytest.raises(ValueError, match=words):
        kind.parse(text)


def test_a_comma_does_not_split_a_single_value(tmp_path):
    loaded = load({}, {"CYME_STATE_DIR": str(tmp_path / "a,b")}, file=None, here=tmp_path)
    assert loaded.settings.state_dir == tmp_path / "a,b"
