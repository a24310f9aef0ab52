"""Messages are written as the application accepts them."""

import kombu.serialization
import pytest

from cyme.brokers.connection.serializers import written
from cyme.errors import NotSupported

BODY = {"text": 'ä " \\ \n\x7f \U0001f980', "numbers": [1, 2.5, -3], "none": None, "yes": True}


@pytest.mark.parametrize("name", ["json", "msgpack", "yaml", "pickle"])
def test_celery_reads_what_is_written(name):
    message = written(BODY, [name])
    read = kombu.serialization.loads(
        message.body, message.content_type, message.content_encoding, accept=[message.content_type]
    )
    assert read == BODY


@pytest.mark.parametrize(
    ("accepts", "content_type"),
    [
        (["pickle", "json"], "application/json"),
        (["pickle", "application/x-yaml"], "application/x-yaml"),
    ],
)
def test_a_format_without_code_is_preferred(accepts, content_type):
    assert written(BODY, accepts).content_type == content_type


def test_an_application_that_accepts_nothing_of_this_is_refused():
    with pytest.raises(NotSupported, match="only auth"):
        written(BODY, ["auth"])
