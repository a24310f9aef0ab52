"""What the pages about the client show is what happens."""

import doctest
import re

import pytest

from cyme.api.http.server import HttpServer
from tests.api.branch import BRANCH_ID
from tests.client.cluster import ADMIN_TOKEN
from tests.house.checkout import ROOT

_FLAGS = doctest.ELLIPSIS | doctest.NORMALIZE_WHITESPACE | doctest.IGNORE_EXCEPTION_DETAIL


#: The pages speak to a branch that knows its administrator; here it asks for a token.
_PAGES_CLIENT = 'Client("http://127.0.0.1:8000")'


@pytest.fixture
def url(branch):
    """Yield where the branch serves its API."""
    server = HttpServer(branch.closed_app, ("127.0.0.1", 0))
    server.start()
    yield f"http://127.0.0.1:{server.address[1]}"
    server.stop(1.0)


def page_text(page):
    return (ROOT / "docs/reference" / page).read_text().replace("machine2", BRANCH_ID)


def played(page, url):
    text = page_text(page).replace(_PAGES_CLIENT, f"Client({url!r}, token={ADMIN_TOKEN!r})")
    runner = doctest.DocTestRunner(optionflags=_FLAGS)
    runner.run(doctest.DocTestParser().get_doctest(text, {}, page, page, 0))
    return runner.summarize()


def test_the_page_about_the_client_shows_what_happens(url):
    result = played("client.rst", url)
    assert (result.failed, result.attempted > 30) == (0, True)


def test_the_page_about_fleets_shows_what_happens(branch, url, tmp_path, monkeypatch):
    branch.members.change(BRANCH_ID, labels=(("disk", "ssd"),))
    block = re.search(r"\.\. code-block:: toml\n\n((?:    .*\n|\n)+)", page_text("fleet-file.rst"))
    assert block is not None
    file = tmp_path / "fleet.toml"
    file.write_text(re.sub(r"^    ", "", block[1], flags=re.MULTILINE))
    monkeypatch.chdir(tmp_path)
    result = played("fleet-file.rst", url)
    assert (result.failed, result.attempted > 10) == (0, True)
