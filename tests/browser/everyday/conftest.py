"""The six shops, and the person who works with them."""

import pytest

from tests.browser.conftest import opening
from tests.browser.everyday.person import Person
from tests.browser.everyday.shop import KINDS, open_shop

#: The shop of every run. A plain worker can do only some of the jobs.
USUAL = ("attached", "redis")
#: CI also runs the other broker.
IN_CI = ("supervised", "rabbitmq")


def _set_up(kind, broker):
    marks = [getattr(pytest.mark, broker)]
    if (kind, broker) != USUAL:
        marks.append(pytest.mark.long if (kind, broker) == IN_CI else pytest.mark.soak)
    return pytest.param((kind, broker), marks=marks, id=f"{kind}-{broker}")


SET_UPS = [_set_up(kind, broker) for broker in ("redis", "rabbitmq") for kind in KINDS]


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
