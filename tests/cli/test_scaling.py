"""``cyme scale`` with a policy, and changes for a limited time."""

import pytest

from cyme.cli.exits import Exit
from cyme.models.branches import BranchState
from tests.cli.conftest import shown

pytestmark = pytest.mark.usefixtures("url")


@pytest.fixture(autouse=True)
def shop(cli, url):
    cli("create app shop")
    cli("create queue orders -a shop")
    cli("create instance w1 -a shop -q orders")


@pytest.mark.parametrize(("size", "text"), [(1, "has 1 worker,"), (2, "has 2 workers,")])
def test_equal_bounds_are_one_number(cli, size, text):
    assert text in cli(f"scale shop --min {size} --max {size}").err


def test_sets_shows_and_ends_a_policy(cli, branch):
    assert "no scaling policy" in cli("scale shop").out
    printed = cli("scale shop --wait-under 1m --min 0 --max 12").err
    assert "0 to 12 workers, for a wait under 1m." in printed
    assert "these stay: w1" in printed
    assert "; then 0 to 12 workers" in cli("scale shop --min 3 --for 1h").err
    branch.service.scaler.scale("shop")
    assert "orders: workers 1, wanted 3, waiting 0" in cli("scale shop").out
    assert "3 to 12 workers" in cli("describe app shop").out
    assert "added by the scaler" in cli("describe instance shop-auto-1").out
    assert "does not include 2 workers that" in cli("scale shop 1").err
    cli("scale shop --off")
    assert shown(branch, "/cluster/scaling/") == []
    assert len(shown(branch, "/instances/")) == 3


def test_adds_and_stops_instances_for_an_hour(cli, branch):
    assert "finish their tasks and are deleted" in cli("scale shop 2 --for 1h").err
    assert shown(branch, "/instances/shop-1/")["scaling"]["until"]
    assert "for 1h" in cli("stop w1 --for 1h").err
    assert shown(branch, "/instances/w1/")["scaling"]["stopped_until"]


@pytest.mark.parametrize(
    "words",
    [
        "--min 2", "3 --max 4", "--max 4 --like w1", "--off --max 4", "--for 1h", "0 --for 1h",
        "-q orders --min 2", "-q '' --max 2", "--pause --resume", "--pause -q orders", "2 --pause",
        "--resume --for 1h",
    ],
)  # fmt: skip
def test_refuses_options_that_do_not_go_together(cli, branch, words):
    assert cli(f"scale shop {words}", code=Exit.USAGE).err
    assert (shown(branch, "/instances/"), shown(branch, "/cluster/scaling/")) == (["w1"], [])


@pytest.mark.parametrize(
    ("of_app", "own", "copied"),
    [("", "-EB", "-E"), ("-E -B", "", "-E"), ("-B", "", "--no-color"), ("-B", "-B", "--no-color")],
)
def test_a_copy_neither_has_nor_inherits_a_beat(cli, branch, of_app, own, copied):
    cli("create", "app", "blog", f"arguments={of_app}")
    cli("create", "instance", "b1", "-a", "blog", f"arguments={own}")
    cli("scale blog 2")
    assert shown(branch, "/instances/blog-1/")["arguments"] == copied


def test_only_the_first_instance_of_an_app_inherits_its_beat(cli, branch):
    cli("create app blog arguments=-B")
    cli("scale blog 2")
    cli("scale blog 1 --prefix more")
    options = [row["arguments"] for row in shown(branch, "/blog/instances/?details=1")]
    assert options == ["-B", "--no-color", "--no-color"]


def test_sets_shows_and_ends_the_policy_of_a_group(cli, branch):
    cli("create queue mails -a shop")
    printed = cli("scale shop --queues mails --wait-under 10s --min 1 --max 4").err
    assert "The group mails has 1 to 4 workers, for a wait under 10s." in printed
    assert "No instance consumes from exactly mails" in printed
    assert "only groups with a policy scale" in cli("scale shop").out
    cli("scale shop --max 3")
    assert "only 3 workers in all" in cli("scale shop -q mails --calm 1m").err
    assert "; then the app's policy" in cli("scale shop -q orders --min 2 --for 1h").err
    assert "orders" not in cli("scale shop -q mails").out
    assert "The group mails has" in cli("describe app shop").out
    assert "Its groups: " in cli("scale shop -q sms", code=Exit.NOT_FOUND).err
    assert "follows the policy of the app" in cli("scale shop -q mails --off").err
    assert "no policy of its own" in cli("scale shop -q mails --off").err
    assert "deleted too: orders" in cli("scale shop --off").err
    assert shown(branch, "/cluster/scaling/queues/") == []


def is_paused(branch):
    return shown(branch, "/shop/scaling/")["is_paused"]


@pytest.mark.parametrize(
    ("stop", "start"),
    [("stop --all", "start --all"), ("stop -a shop --all", "start -a shop --all")],
)
def test_stopping_all_pauses_the_scaler_and_starting_all_resumes_it(cli, branch, stop, start):
    cli("scale shop --min 3 --max 3")
    branch.service.scaler.scale("shop")
    assert "The scaling of shop is paused" in cli(f"{stop} --yes").err
    for _ in range(3):
        branch.service.scaler.scale("shop")
    assert shown(branch, "/instances/") == ["w1"]
    assert "is paused" in cli("start w1").err
    assert "is paused" in cli("scale shop --max 4").err
    assert "continues" in cli(start).err
    branch.service.scaler.scale("shop")
    assert len(shown(branch, "/instances/")) == 3


def test_stopping_all_pauses_an_app_without_instances_for_as_long_as_it_lasts(cli, branch):
    cli("delete instance w1")
    cli("scale shop --min 0 --max 3")
    cli("stop --all --for 1h")
    assert is_paused(branch)
    branch.clock.advance(3600)
    assert not is_paused(branch)


@pytest.mark.parametrize("words", ["stop w1", "delete instances --all", "scale shop 0"])
def test_other_stops_name_the_scaler_and_leave_it_on(cli, branch, words):
    cli("scale shop --max 3")
    assert "'cyme scale shop --pause'" in cli(words).err
    assert not is_paused(branch)


def test_shutting_down_a_branch_pauses_the_scaler_if_there_is_no_other(cli, branch):
    cli("scale shop --max 3")
    branch.members.change("b2", instances_max=0)
    cli("shutdown-all")
    assert not is_paused(branch)
    branch.members.change("b2", state=BranchState.LEFT)
    cli("shutdown-all")
    assert is_paused(branch)
    cli("start-all")
    assert not is_paused(branch)
