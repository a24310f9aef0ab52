"""The shops, and the person who works with them."""

import pytest

from tests.browser.conftest import opening
from tests.browser.everyday.person import Person
from tests.browser.everyday.shop import open_shop


def _set_up(kind, broker, *marks):
    marks = [getattr(pytest.mark, broker), *marks]
    return pytest.param((kind, broker), marks=marks, id=f"{kind}-{broker}")


#: Each kind of shop and each broker occurs. A plain worker can do only some of the jobs.
SET_UPS = [
    _set_up("attached", "redis"),
    _set_up("supervised", "rabbitmq", pytest.mark.long),
    _set_up("plain", "redis", pytest.mark.soak),
]


@pytest.fixture(scope="module", params=SET_UPS)
def shop(request, browser):
    with open_shop(*request.param) as running:
        yield running


@pytest.fixture
def recording(shop):
    """Let the shop show arguments and results for one job."""
    shop.branch.put(f"/{shop.app}/", show_arguments=True)
    yield
    shop.branch.put(f"/{shop.app}/", show_arguments=False)


@pytest.fixture
def person(shop, browser):
    """Yield a person at the Overview. ``person.start()`` returns there, and counts anew."""
    with opening(browser, {}) as open_page:
        yield Person(open_page(shop.branch, alone=True))
