"""The README works whoever drives the release, and wherever the broker is named."""

from types import SimpleNamespace

import pytest

from cyme.models.branches import BranchState
from cyme.peers.ranking import ranking
from tests.system.cluster.test_shipping import readme_lines
from tests.system.shipped import PACE
from tests.system.shipped import company as open_company
from tests.waiting import eventually

pytestmark = [
    pytest.mark.soak,
    pytest.mark.redis,
    pytest.mark.timeout(1200),
]


@pytest.fixture
def company(tmp_path):
    with open_company(tmp_path) as made:
        yield made


def ids_with(driver):
    """Return the ids of three branches in the order of their start. That one drives the shop."""
    branches = [SimpleNamespace(id=f"machine{n}", state=BranchState.ALIVE) for n in (1, 2, 3)]
    first, *others = ranking("releases of shop", branches)
    return [*others[: driver - 1], first, *others[driver - 1 :]]


def brokers(company, named_in):
    """Return the URLs that ``init`` and the project name."""
    url = company.office.broker
    return (
        url if named_in == "both" else "",
        url.removesuffix("0") + "1" if named_in in {"project", "both"} else "",
    )


def check_workers(company, url):
    instances = company.laptop.items("instances")
    if url:
        assert {each["broker"]["url"] for each in instances} == {url}
    else:
        assert len({each["branch"] for each in instances}) == 1


@pytest.mark.parametrize(("named_in", "driver"), [("project", 3), ("both", 1), ("neither", 2)])
def test_the_readme(company, named_in, driver):
    """In the story of ``test_shipping.py``, only ``init`` names the broker."""
    company.default_broker, own = brokers(company, named_in)
    if own:
        with (company.project / "shop/celery.py").open("a") as file:
            file.write(f"app.conf.broker_url = {own!r}\n")
    for name in ids_with(driver):
        company.add_machine(name)
    ship, ship_again, roll_back = readme_lines()

    company.run(*ship, *PACE)
    eventually(lambda: "tick 1 1" in company.lines("notes"), 90)
    check_workers(company, own or company.default_broker)
    company.edit(2)
    company.run(*ship_again, *PACE)
    assert "release 2" in company.versions()
    company.run(*roll_back)
    assert "release 1" in company.versions()
