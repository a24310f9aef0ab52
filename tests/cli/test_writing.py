"""Creating, changing and deleting, in the new spelling and in that of nouns."""

import io
import json
import time
from types import SimpleNamespace

import pytest

from cyme.cli import actions, kinds, waiting
from cyme.cli.exits import Exit
from cyme.cli.given import Given
from cyme.cli.session import CommandSession
from cyme.client.errors import PreconditionFailed
from cyme.errors import OwnerUnreachable
from cyme.models.access import Caller, Role
from cyme.models.branches import BranchState
from cyme.watching.tokens.rules import Purpose
from tests.api.branch import ADMIN
from tests.cli.conftest import served, shown
from tests.waiting import eventually

pytestmark = pytest.mark.usefixtures("url")


def test_creates_changes_and_deletes(cli, branch):
    ran = cli("create app shop max_concurrency=4 labels.zone=a")
    assert (ran.out, ran.err) == ("", "The app shop is created.\n")
    cli("set app shop arguments=-E --rolling")
    assert shown(branch, "/shop/")["arguments"] == "-E"
    cli("create", "queue", "orders", "-a", "shop", 'options={"durable": false}')
    cli("set queue orders -a shop options.max_priority=9 exchange=y")
    queue = shown(branch, "/shop/queues/orders/")
    assert (queue["options"], queue["exchange"]) == ({"durable": False, "max_priority": 9}, "y")
    ran = cli("create instance w1 -a shop --queues orders -o name")
    assert ran.out == "instance/w1\n"
    assert ran.err == "The instance w1 is created on the branch branch1.\n"
    for words, member, value in (
        (["pool=threads"], "pool", "threads"),
        (["pool=", "labels.disk=ssd"], "pool", "prefork"),
        (["labels.zone="], "labels", {"disk": "ssd"}),
        (["pinned=true"], "pinned", True),
    ):
        cli("set", "instance/w1", *words)
        assert shown(branch, "/instances/w1/")[member] == value
    cli("create queue mail -a shop")
    cli("create consumer w1 mail")
    assert shown(branch, "/shop/instances/w1/queues/") == ["orders", "mail"]
    cli("delete consumer w1 mail")
    assert "add --force to" in cli("delete queue orders -a shop", code=5).err
    cli("delete instance w1")
    cli("delete queue orders -a shop")
    names = [
        cli(f"create instance {name} -a shop -o 'jsonpath={{.name}}'").out.strip()
        for name in ("", "''")
    ]
    assert shown(branch, "/instances/") == sorted(names)
    cli("delete app shop --force")
    assert shown(branch, "/") == []


def test_the_old_spelling_does_the_same(cli, branch):
    def data(*words):
        return json.loads(cli("-F", "json", "-a", "shop", *words).out)

    cli("apps.add -- shop redis://h:1/2 --loglevel=INFO worker_prefetch_multiplier=2")
    app = shown(branch, "/shop/")
    assert (app["broker"]["url"], app["arguments"]) == ("redis://h:1/2", "--loglevel=INFO")
    cli("apps add shop")  # once more changes nothing
    assert shown(branch, "/shop/")["extra_config"] == "worker_prefetch_multiplier=2"
    queue = data("queues.add", "orders", "x", "topic", "k", '{"durable": false}')
    assert (queue["exchange"], queue["options"]) == ("x", {"durable": False})
    cli("-a shop instances.add w1")
    cli("-a shop consumers.add w1 orders")
    assert data("consumers", "w1") == ["orders"]
    assert data("apps") == ["shop"]
    assert data("instances.get", "w1")["name"] == "w1"
    assert cli("-F pretty -a shop queues").out == '[\n  "orders"\n]\n'
    assert cli("instances.all").out == cli("instances list").out == cli("instances").out
    assert cli("-a shop instances.autoscale w1").out == "1-1\n"
    assert data("instances.autoscale", "w1", "10", "2") == {"max": 10, "min": 2}
    assert data("consumers.delete", "w1", "orders") == {"ok": "ok"}
    cli("-a shop queues.delete orders")
    cli("apps.delete shop --force")
    assert shown(branch, "/") == []


def test_nobody_waits_with_nowait(cli, branch):
    cli("-n create app shop")
    eventually(lambda: shown(branch, "/") == ["shop"])
    ran = cli("create instance w1 -a shop -n -o json")
    assert json.loads(ran.out) == {"name": "w1", "app": "shop"}
    assert ran.err == "The instance w1 is created, or will be soon.\n"
    eventually(lambda: shown(branch, "/instances/") == ["w1"])
    cli("-n autoscale w1 4")
    eventually(lambda: shown(branch, "/instances/w1/")["max_concurrency"] == 4)
    cli("-n -a shop instances.delete w1")
    eventually(lambda: shown(branch, "/instances/") == [])


def test_what_exists_is_not_created_again_unless_that_is_fine(cli):
    cli("create app shop")
    ran = cli("create app shop pool=solo", code=Exit.CONFLICT)
    assert "The app shop exists already. 'cyme set app shop" in ran.err
    ran = cli("create app shop pool=solo --exist-ok")
    assert ran.err == "The app shop is there already, with these parameters.\n"
    assert json.loads(cli("get app shop -o json").out)["pool"] == "solo"


def test_what_is_gone_by_then_is_not_made_by_a_change(branch):
    session = CommandSession(Given())
    with pytest.raises(PreconditionFailed):
        actions.change(session, kinds.APPS, "gone", "gone", {"pool": "solo"})
    session.close()
    assert shown(branch, "/") == []


def test_secrets_come_from_files_and_standard_input(cli, branch, tmp_path, monkeypatch):
    (tmp_path / "password").write_text("s3cret\n")
    cli("create app shop hostname=h userid=me password=@password")
    assert shown(branch, "/shop/")["broker"]["password"] == "s3cret"
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(b"a b/@")))
    cli("set app shop broker=amqp://you:x@host:1// password=@-")
    broker = shown(branch, "/shop/")["broker"]
    assert (broker["userid"], broker["password"], broker["hostname"]) == ("you", "a b/@", "host")
    (tmp_path / "password").write_bytes(b"\xef\xbb\xbfn#w/\r\n")
    cli("set app shop password=@password")
    after = shown(branch, "/shop/")["broker"]
    assert after == {**broker, "password": "n#w/"}


@pytest.mark.parametrize(
    "content", [b'\xef\xbb\xbf# keys\r\nexport KEY="a b"\r\n', b' {"KEY": "a b"}\n']
)
def test_variables_come_from_a_dotenv_or_json_file(cli, branch, tmp_path, monkeypatch, content):
    monkeypatch.setenv("CYME_TOKEN", "cyme_a_admin")
    (tmp_path / "variables").write_bytes(content)
    cli("create app shop env=@variables")
    (tmp_path / "line").write_text("A=b\n")
    cli("set app shop env.LINE=@line")
    assert shown(branch, "/shop/")["env"] == {"KEY": "a b", "LINE": "A=b"}


def test_a_script_that_deletes_many_must_mean_it(cli, branch):
    cli("create app shop")
    for name in ("w1", "w2", "w3"):
        cli("create", "instance", name, "-a", "shop")
    ran = cli("delete instances --all -a shop", code=Exit.REFUSED)
    assert "Delete 3 instances? There is no terminal to ask on; add --yes" in ran.err
    assert len(shown(branch, "/instances/")) == 3
    cli("delete instances w1 w2 --yes")
    assert shown(branch, "/instances/") == ["w3"]
    cli("delete instances --all --yes -a shop")
    assert "no instances to delete" in cli("delete instances --all").err


def test_some_done_and_some_not_is_a_code_of_its_own(cli):
    cli("create app shop")
    cli("create instance w1 -a shop")
    ran = cli("delete instance w1 nope --yes", code=Exit.PARTLY)
    assert "Done: 1 of 2. Not done: 1." in ran.err
    cli("delete instance nope never --yes", code=Exit.NOT_FOUND)
    cli("delete instance nope --missing-ok")


def test_starts_stops_and_restarts(cli, branch):
    cli("create app shop")
    cli("create instance w1 w2 -a shop labels.zone=a")
    cli("stop w1")
    assert shown(branch, "/instances/w1/")["is_enabled"] is False
    cli("start w1")
    assert shown(branch, "/instances/w1/")["is_enabled"] is True
    cli("restart -l zone=a --at-a-time all --yes")
    assert branch.supervisor.restarted == ["w1", "w2"]
    assert cli("stop -a shop --all", code=Exit.REFUSED).err
    cli("shutdown-all --yes")
    assert not any(shown(branch, f"/instances/{name}/")["is_enabled"] for name in ("w1", "w2"))
    cli("start-all")
    assert shown(branch, "/instances/w2/")["is_enabled"] is True
    cli("restart-all --yes")
    assert branch.supervisor.restarted == ["w1", "w2", "w1", "w2"]
    assert "has no instances" in cli("start-all --branch elsewhere").err


def test_scales_an_app_up_and_down(cli, branch):
    cli("create app shop max_concurrency=4")
    cli("create queue orders -a shop")
    cli("create instance w1 -a shop -q orders pool=threads labels.zone=a")
    cli("scale shop 3")
    assert shown(branch, "/instances/") == ["shop-1", "shop-2", "w1"]
    made = shown(branch, "/instances/shop-2/")
    assert (made["pool"], made["queues"], made["labels"]) == (
        "threads", ["orders"], {"zone": "a"},
    )  # fmt: skip
    assert "has 3 instances already" in cli("scale shop 3").err
    cli("stop shop-2")
    cli("scale shop 1 --prefix of-stopped --like shop-2")
    assert shown(branch, "/instances/of-stopped-1/")["is_enabled"] is True
    cli("delete instance of-stopped-1")
    cli("start shop-2")
    branch.supervisor.runs("w1")
    branch.supervisor.runs("shop-1")
    cli("scale shop 2")
    assert shown(branch, "/instances/") == ["shop-1", "w1"]
    assert cli("scale shop 0", code=Exit.REFUSED).err
    cli("scale shop 1 --prefix shop-fast --like w1")
    assert "shop-fast-1" in shown(branch, "/instances/")
    cli("scale shop 0 --prefix shop-fast")
    cli("scale shop 1 -l disk=ssd")
    assert shown(branch, "/instances/shop-2/")["labels"] == {"disk": "ssd"}
    assert "N" in cli("scale shop -1", code=2).err


def test_an_empty_branch_is_reported_to_leave_the_pin(cli):
    cli("create app shop")
    cli("create instance w1 -a shop branch=branch1")
    assert "pinned=false" in cli("set instance w1 branch=").err
    assert "pinned=false" not in cli("set instance w1 branch= pinned=false").err


def test_moves_drains_and_spreads(cli, branch):
    assert "No instance moves." in cli("rebalance --dry-run").err
    cli("create app shop")
    cli("create instance w1 -a shop")
    assert cli("move w1 elsewhere", code=None).code in {2, 3, 5, 6}
    ran = cli("move w1 branch1")
    assert ran.err == "The instance w1 was on the branch branch1 already, and stays there.\n"
    ran = cli("drain branch1 --dry-run", code=1)
    assert "no other living branch" in ran.out
    assert ran.err == "1 cannot move.\n"
    cli("set instance w1 pinned=true")
    ran = cli("drain branch1", code=1)
    assert "'cyme move INSTANCE BRANCH' moves a pinned instance" in ran.err
    assert "accepts no more instances.\n" in ran.err
    assert "w1" in ran.out
    cli("undrain branch1")


def test_waits_until_a_drained_branch_has_no_worker(cli, branch, monkeypatch):
    branch.supervisor.left = [f"w{number}" for number in range(7)]
    waits = []

    def sleep(seconds):
        waits.append(seconds)
        branch.supervisor.left = branch.supervisor.left[5:]

    monkeypatch.setattr(waiting, "time", SimpleNamespace(sleep=sleep, monotonic=time.monotonic))
    printed = cli("drain branch1 --wait").err.splitlines()
    assert printed[-3:] == [
        "The branch branch1 still has workers of w0, w1, w2, w3, w4 and 2 more.",
        "The branch branch1 still has workers of w5, w6.",
        "The branch branch1 is empty: no worker is left on it.",
    ]
    assert len(waits) == 2
    branch.supervisor.left = ["w1"]
    monkeypatch.setattr(waiting, "DRAIN_WAIT_S", 0.0)
    assert "workers of w1" in cli("drain branch1 --wait", code=Exit.TIMED_OUT).err


def test_a_branch_is_deleted_once_it_is_gone(cli, branch):
    branch.members.change("branch2", state=BranchState.ALIVE)
    assert "Name them" in cli("delete branches --all --yes", code=2).err
    assert "Drain it" in cli("delete branch branch2", code=Exit.CONFLICT).err
    branch.members.change("branch2", state=BranchState.LEFT)
    assert cli("delete branch branch2").err == "The branch branch2 is deleted.\n"
    assert "branch2" not in cli("get branches").out
    assert cli("delete branch branch2", code=Exit.NOT_FOUND).err


def test_tokens_are_made_listed_and_revoked(cli, branch):
    token = ADMIN["Authorization"].removeprefix("Bearer ")
    with served(branch.closed_app) as closed, pytest.MonkeyPatch.context() as patch:
        patch.setenv("CYME_URL", closed)
        assert cli("get apps", code=Exit.NOT_ALLOWED).err
        patch.setenv("CYME_TOKEN", token)
        made = cli("token create grafana --role viewer")
        assert len(made.lines) == 1
        assert made.lines[0] not in made.err
        assert "grafana" in cli("token list").out
        assert "not a name" in cli("token create 'x?role=admin'", code=Exit.USAGE).err
        cli("token revoke grafana")
        assert "Did you mean" not in cli("get token grafana", code=3).err


def test_the_tokens_of_the_cluster_are_listed_and_revoked_with_those_of_the_branch(
    cli, branch, monkeypatch
):
    monkeypatch.setenv("CYME_TOKEN", ADMIN["Authorization"].removeprefix("Bearer "))
    branch.clock.advance(time.time() - branch.clock.wall())
    issue, admin = branch.service.cluster_tokens.issue, Caller(Role.ADMIN, "anna")
    issue("bob", Role.VIEWER, Purpose.LOGIN, life_s=1, caller=admin)
    issue("m2", Role.VIEWER, Purpose.JOIN, life_s=None, caller=admin)
    branch.clock.advance(3600)
    branch.kept_tokens.put("own", Role.VIEWER, None)
    assert cli("token create ann --expires 30d").out.startswith("cyme_o_")
    rows = [line.split() for line in cli("token list").lines]
    assert [" ".join([row[0], *row[3:]]) for row in rows] == [
        "NAME SCOPE PURPOSE EXPIRES MADE BY",
        "ann cluster access in 30d anna",
        "bob cluster login expired anna",
        "m2 cluster join never anna",
        "own branch:branch1 access never -",
    ]
    assert "stays valid" in cli("token revoke ann --branch branch1", code=Exit.NOT_FOUND).err
    for name in ("ann", "bob", "m2", "own"):
        assert "is revoked everywhere" in cli(f"token revoke {name}").err
    assert json.loads(cli("token list -o json").out)["items"] == []


def test_only_an_explicit_app_limits_a_token_and_a_revocation_names_what_was_made(
    cli, branch, monkeypatch
):
    monkeypatch.setenv("CYME_TOKEN", ADMIN["Authorization"].removeprefix("Bearer "))
    monkeypatch.setenv("CYME_APP", "shop")
    cli("token create ann")
    assert "can read the cluster's secret" in cli("token create ci -a shop").err
    cli("token create unset -a ''", code=Exit.USAGE)
    assert [it["app"] for it in json.loads(cli("token list -o json").out)["items"]] == [
        None,
        "shop",
    ]
    issue = branch.service.cluster_tokens.issue
    issue("spare", Role.ADMIN, Purpose.JOIN, life_s=None, caller=Caller(Role.ADMIN, "ann"))
    assert "stay valid: spare" in cli("token revoke ann --yes").err
    assert "that it has made: spare" in cli("token revoke ann --cascade").err


def test_a_token_for_all_branches_is_shown_where_one_of_them_cannot_be_reached(
    cli, branch, monkeypatch
):
    def away(*_):
        raise OwnerUnreachable("The branch 'branch2' does not answer.")

    branch.members.change("branch2")
    branch.members.answer = away
    with served(branch.closed_app) as closed:
        monkeypatch.setenv("CYME_URL", closed)
        monkeypatch.setenv("CYME_TOKEN", ADMIN["Authorization"].removeprefix("Bearer "))
        assert "not reached branch2" in cli("token create ann").err
        revoked = cli("token revoke ann --all-branches --yes", code=Exit.PARTLY).err
        assert ("not reached branch2" in revoked, "whole cluster" in revoked) == (True, False)
        assert "check the name" in cli("token revoke anne", code=Exit.NOT_FOUND).err


@pytest.mark.parametrize("command", ["restart-all", "restart --all --at-a-time all"])
def test_a_restart_of_all_leaves_stopped_instances_alone(cli, branch, command):
    cli("create app shop")
    cli("create instance w1 w2 -a shop")
    cli("stop w1")
    assert "Left stopped: w1." in cli(f"{command} --yes").err
    assert branch.supervisor.restarted == ["w2"]
