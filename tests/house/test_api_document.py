"""The description of the API is one that other programs can read."""

import pytest

from tests.api.branch import FakeBranch


@pytest.mark.slow
@pytest.mark.long
def test_the_description_is_valid_openapi():
    from openapi_spec_validator import OpenAPIV31SpecValidator  # noqa: PLC0415 - slow to import

    branch = FakeBranch()
    document = branch.client.get("/openapi.json").json
    branch.stop()
    assert list(OpenAPIV31SpecValidator(document).iter_errors()) == []
