import pytest


@pytest.fixture(
    params=[pytest.param(each, marks=getattr(pytest.mark, each)) for each in ("redis", "rabbitmq")]
)
def url(request):
    return request.getfixturevalue(f"{request.param}_url")
