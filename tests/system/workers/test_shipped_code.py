"""The client ships code alone, to an app that ran in place and has other features on."""

import sys

import pytest

from cyme.client import Client
from cyme.client.errors import Forbidden, ReleaseFailed
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(400)]

SHOP = """
import pathlib, celery
app = celery.Celery("shop")

@app.task(name="check")
def check():
    pathlib.Path({out!r}).write_text({version!r})
    assert {version!r} != "bad"
"""


@pytest.mark.long
@pytest.mark.feature("shipping")
def test_shipped_code_has_a_gate_and_a_way_back(start_branch, redis_url, tmp_path):
    out, branch = tmp_path / "out", start_branch()

    def project(version):
        (tmp_path / version).mkdir()
        (tmp_path / version / "shop.py").write_text(SHOP.format(out=str(out), version=version))
        return str(tmp_path / version)

    def runs(version):
        out.write_text("")
        assert branch.ask("POST", "/shop/tasks/?name=check").status == 202
        return eventually(out.read_text, 60) == version

    with Client(branch.url, token=branch.admin_token) as client:
        code = {"celery_app": "shop", "workdir": project("placed"), "python": sys.executable}
        app = client.add(
            "shop", broker=redis_url, preload=True, arguments="--without-mingle", **code
        )
        app.instances.add("w1")
        branch.running("shop", "w1")
        options = {"gate": "check", "watch": 1, "start_timeout": 120}

        migrate = """python -c 'print(42); open("db.sqlite3", "w")'"""
        release = app.releases.ship(project("good"), before=migrate, **options).wait()
        assert out.read_text() == "good"
        printed = release.shipment["before"]["output"]
        assert printed.startswith("42\ncyme: the command has written 'db.sqlite3' into the shipped")
        with Client(branch.url) as operator, pytest.raises(Forbidden):
            operator.get("shop").releases.add(before="true")

        with pytest.raises(ReleaseFailed, match="failed the gate"):
            app.releases.ship(project("bad"), **options).wait()
        assert app.releases.all()[0].state == "reverted"
        assert runs("good")

        app.releases.rollback(release.number).wait()
        assert runs("placed")
