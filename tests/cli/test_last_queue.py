"""An instance that loses its last queue takes those of its application, and never silently."""

import pytest

from cyme.cli.exits import Exit
from cyme.models.application import Application, Declaration
from tests.api.branch import ADMIN

pytestmark = pytest.mark.usefixtures("url")

WARNING = "w1 consumes from the queues of the application: usual."


@pytest.fixture(autouse=True)
def shop(cli, url, branch):
    application = Application(
        queues=(
            Declaration(
                name="usual", exchange="usual", exchange_type="direct", routing_key="usual"
            ),
        ),
        consumed=("usual",),
    )
    branch.find_application.answer_with(lambda *_: application)
    branch.client.put("/shop/", json={"celery_app": "shop"}, headers=ADMIN)
    cli("create queue mails -a shop")
    cli("create instance w1 -a shop -q mails")
    cli("create instance w2 -a shop -q mails,usual")


@pytest.mark.parametrize(
    "words",
    [
        "delete queue mails -a shop --force",
        "-a shop queues.delete mails --force",
        "delete consumer w1 mails",
        "consumers.delete w1 mails",
        "set instance w1 queues=",
        "diff -f fleet.toml",
    ],
)
def test_a_command_warns(cli, tmp_path, words):
    (tmp_path / "fleet.toml").write_text('[apps.shop]\ncelery_app = "shop"\ninstances.w1 = {}')
    assert WARNING in cli(words, code=None).err


def test_the_refusal_of_a_deletion_warns_too(cli):
    assert WARNING in cli("delete queue mails -a shop", code=Exit.CONFLICT).err


@pytest.mark.parametrize("path", ["queues/mails/?force=true", "instances/w1/queues/mails/"])
def test_the_reply_and_the_event_warn(branch, path):
    assert WARNING in branch.client.delete(f"/shop/{path}").json["warning"]
    (event,) = (each for each in branch.journal.recent(9) if "its last" in each.reason)
    assert event.instance == "w1"


def test_an_instance_that_keeps_a_queue_needs_no_warning(cli):
    assert "application" not in cli("delete consumer w2 mails").err
