import pytest
from redis import ResponseError

from cyme.inside.worker.error_texts import error_text


@pytest.mark.parametrize(
    ("words", "shown"),
    [
        ("no permissions to run 'eval'", "no permissions to run 'eval'"),
        ("unknown command 'AUTH', with args beginning with: 'secret'", "unknown command 'AUTH'"),
        ("Command # 1 (HSET a (secret)) of pipeline caused error: OOM", "OOM"),
        ("redis://shop:se@cret@box/0 is away", "redis://box/0 is away"),
    ],
)
def test_an_error_has_the_servers_words_and_no_secret(words, shown):
    assert error_text(ResponseError(words)) == f"ResponseError: {shown}"
