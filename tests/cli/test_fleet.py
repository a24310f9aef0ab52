"""A cluster as a file says."""

import io
import json
from types import SimpleNamespace

import pytest

from cyme.cli import releases, waiting
from cyme.cli.exits import Exit
from cyme.controller.application.released import wanted_spec
from cyme.errors import Conflict, Remedy, StorageFull
from cyme.models.releases import RolloutOptions
from tests.api.branch import ADMIN
from tests.cli.conftest import put_in_state, shown
from tests.waiting import eventually

pytestmark = pytest.mark.usefixtures("url")

FLEET = """
[apps.shop]
max_concurrency = 4

[apps.shop.queues.orders]
routing_key = "orders"

[apps.shop.instances.w1]
queues = ["orders"]
"""


@pytest.fixture
def file(tmp_path):
    path = tmp_path / "fleet.toml"
    path.write_text(FLEET)
    return path


def test_a_difference_is_shown_and_made_once(cli, file, branch, monkeypatch):
    ran = cli("diff -f fleet.toml", code=Exit.FAILED)
    assert ran.lines == [
        "+ create app shop", "+     max_concurrency = 4",
        "+ create queue shop/orders", '+     routing_key = "orders"',
        "+ create instance shop/w1", '+     queues = ["orders"]',
    ]  # fmt: skip
    assert ran.err == "3 to create.\n"
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(FLEET.encode())))
    assert cli("apply -f - --dry-run").out == ran.out
    assert shown(branch, "/") == []
    ran = cli("apply -f fleet.toml")
    assert ran.err.endswith("done: create instance shop/w1\n3 changes are made.\n")
    assert cli("diff -f fleet.toml").out == ""
    ran = cli("apply -f fleet.toml")
    assert (ran.out, ran.err) == ("", "Nothing changes: everything matches the file.\n")
    file.write_text(FLEET.replace("= 4", "= 8"))
    assert cli("diff -f fleet.toml -o name", code=1).out == "app/shop\n"
    assert json.loads(cli("diff -f fleet.toml -o json", code=1).out) == {
        "items": [{"action": "update", "kind": "app", "app": "shop", "name": "shop",
                   "fields": [{"name": "max_concurrency", "old": "4", "new": "8"}]}],
        "restarts": [],
    }  # fmt: skip


def test_what_the_file_lacks_goes_only_where_that_is_asked(cli, file, branch):
    cli("apply -f fleet.toml")
    cli("create instance w2 w3 -a shop")
    cli("create app blog")
    assert cli("diff -f fleet.toml").out == ""
    gone = ["- delete instance shop/w2", "- delete instance shop/w3"]
    assert cli("diff -f fleet.toml --prune", code=1).lines == gone
    assert "add --yes" in cli("apply -f fleet.toml --prune", code=Exit.REFUSED).err
    cli("apply -f fleet.toml --prune --yes")
    assert (shown(branch, "/instances/"), shown(branch, "/")) == (["w1"], ["blog", "shop"])
    assert cli("diff -f fleet.toml --prune all", code=1).lines == ["- delete app blog"]


def test_an_empty_file_deletes_nothing(cli, file, branch):
    cli("apply -f fleet.toml")
    file.write_text("# what is left of an export that failed\n")
    for prune in ("", "--prune"):
        assert "Nothing changes" in cli(f"apply -f fleet.toml --yes {prune}").err
    ran = cli("apply -f fleet.toml --yes --prune all", code=Exit.USAGE)
    assert "it is empty; a line [apps] declares that there are no apps" in ran.err
    assert shown(branch, "/") == ["shop"]
    file.write_text("[apps]")
    cli("apply -f fleet.toml --yes --prune all")
    assert shown(branch, "/") == []


def test_a_fault_in_the_file_names_no_http_request(cli, file):
    file.write_text('[apps.shop]\n[apps.shop.instances.w1]\nbranch = "nope"\n')
    ran = cli("diff -f fleet.toml", code=Exit.USAGE)
    assert "There is no branch named 'nope'. Name one of the existing branches." in ran.err


def test_a_failed_change_has_its_remedy_as_a_command(cli, file, branch):
    file.write_text("[apps.shop]\n")
    remedy = Remedy("list", name="branches")

    def refuse(_records):
        raise Conflict(f"The branch has left. {remedy}.").suggesting(remedy)

    branch.store.before_write = refuse
    ran = cli("apply -f fleet.toml", code=Exit.CONFLICT)
    assert "failed: create app shop: The branch has left. 'cyme get branches' lists" in ran.err


def test_what_failed_half_way_is_reported(cli, file, branch):
    file.write_text("[apps.blog]\n[apps.shop]\n[apps.shop.instances.w1]\n")

    def is_full(records):
        if any(record.name == "shop" for record in records):
            raise StorageFull("The disk is full.", 30.0)

    branch.store.before_write = is_full
    ran = cli("apply -f fleet.toml", code=Exit.PARTLY)
    assert ran.err.splitlines()[-5:] == [
        "done: create app blog", "failed: create app shop: The disk is full.",
        "1 of 3 changes are made.", "not made: create app shop",
        "not made: create instance shop/w1",
    ]  # fmt: skip
    assert shown(branch, "/") == ["blog"]


def test_what_the_branch_would_refuse_is_reported_before_anything_is_changed(cli, file, branch):
    file.write_text("""
        [apps.first.instances]
        w1 = { min_concurrency = 3, max_concurrency = 2 }
        [apps.second]
        broker = "amqp://u:s3/cret@h"
        polo = 1
    """)
    ran = cli("apply --yes -f fleet.toml", code=Exit.USAGE)
    for expected in (
        "[apps.first.instances.w1] min_concurrency: 3 is greater than max_concurrency",
        "[apps.second] broker: must be a URL such as",
        "[apps.second] polo: is not a known key; did you mean pool?",
        "3 faults; nothing was changed",
    ):
        assert expected in ran.err
    assert "s3" not in ran.err
    file.write_text('[apps.blog]\n[apps.shop]\ncelery_app = "x"\n')
    assert "celery_app" in cli("diff -f fleet.toml", code=Exit.FAILED).out
    ran = cli("apply -f fleet.toml", code=Exit.NOT_ALLOWED)
    assert "[apps.shop]: To set celery_app" in ran.err, "which takes another role than to compare"
    assert shown(branch, "/") == []


def test_what_is_exported_changes_nothing(cli, file, tmp_path, monkeypatch):
    monkeypatch.setenv("CYME_TOKEN", "cyme_o_operator")
    cli("apply -f fleet.toml")
    cli("set", "app", "shop", "broker=amqp://me:s3cret'x@h:1//")
    for name, mode in (("out.toml", 0o640), ("out.env", 0o666)):
        (tmp_path / name).touch()
        (tmp_path / name).chmod(mode)
    ran = cli("export -f out.toml --env-file out.env")
    assert "s3cret" not in ran.err + ran.out + (tmp_path / "out.toml").read_text()
    assert (tmp_path / "out.toml").stat().st_mode & 0o777 == 0o640
    assert (tmp_path / "out.env").stat().st_mode & 0o777 == 0o600
    name, _, value = (tmp_path / "out.env").read_text().strip().partition("=")
    assert value == "'s3cret%27x'"
    assert cli("diff -f out.toml --env-file out.env").out == ""
    assert "--env-file FILE reads" in cli("diff -f out.toml", code=Exit.USAGE).err
    (tmp_path / "odd.env").write_text("what is this")
    wrong = ["apply", "-f", "out.toml", "--env-file"]
    assert "NAME='value'" in cli(*wrong, "odd.env", code=Exit.USAGE).err
    assert "cannot be read: No such" in cli(*wrong, "no.env", code=Exit.USAGE).err
    monkeypatch.setenv(name, "s3cret%27x")
    assert cli("diff -f out.toml --prune all").out == ""
    assert "--env-file FILE writes them" in cli("export").err
    assert "There is no app named 'nope'" in cli("export nope", code=3).err


@pytest.mark.parametrize("table", ["apps.shop", "apps.shop.instances.w1"])
def test_a_changed_password_is_applied_though_the_branch_masks_it(cli, file, branch, table):
    def write(broker, backend):
        file.write_text(
            f'[{table}]\nbroker = "redis://:{broker}@h/0"\n'
            f'result_backend = "redis://:{backend}@h/1"\n'
        )

    write("old", "old")
    cli("apply -f fleet.toml")
    assert cli("diff -f fleet.toml").out == ""
    write("old", "hush")
    differs = cli("diff -f fleet.toml", code=Exit.FAILED).out
    assert ("result_backend" in differs, "broker" in differs, "hush" in differs) == (1, 0, 0)
    write("hush", "hush")
    cli("apply -f fleet.toml")
    find = branch.service.find
    spec = find.instance("w1").spec if "w1" in table else find.app("shop").spec
    assert (spec.broker.password, spec.result_backend) == ("hush", "redis://:hush@h/1")


def test_a_changed_variable_is_refused_without_a_token_and_not_passed_over(cli, file, branch):
    branch.client.put("/shop/", json={"env": {"A": "1", "B": "2"}}, headers=ADMIN)
    file.write_text('[apps.shop]\nenv = { A = "1", B = "2" }')
    assert cli("apply -f fleet.toml").out == ""
    file.write_text('[apps.shop]\nenv = { A = "1", B = "3" }')
    differs = cli("diff -f fleet.toml", code=Exit.FAILED).out
    assert ("env.A" in differs, "env.B" in differs) == (False, True)
    cli("apply -f fleet.toml", code=Exit.NOT_ALLOWED)


def test_an_export_without_secrets_leaves_a_file_of_variables_for_diff(cli, file, tmp_path):
    cli("create app plain broker=redis://127.0.0.1:6379/0")
    cli("export plain -f out.toml --env-file out.env")
    assert cli("diff -f out.toml --env-file out.env").out == ""
    (tmp_path / "out.env").write_text("OTHER=kept\n")
    cli("export plain -f out.toml --env-file out.env")
    assert (tmp_path / "out.env").read_text() == "OTHER=kept\n"


def test_a_secret_that_is_not_shown_is_exported_as_no_secret(cli, file, tmp_path):
    """An empty one in its place would be set where the file is applied."""
    cli("apply -f fleet.toml")
    cli("set app shop result_backend=redis://:hush@h/1")
    ran = cli("export -f out.toml --env-file out.env")
    assert "masks SHOP_RESULT_BACKEND_PASSWORD, so set these yourself" in ran.err
    refused = cli("diff -f out.toml --env-file out.env", code=Exit.USAGE)
    assert "SHOP_RESULT_BACKEND_PASSWORD, which is not set" in refused.err
    env = (tmp_path / "out.env").read_text()
    (tmp_path / "out.env").write_text(env.replace("#SHOP", "SHOP").replace("''", "hush"))
    assert cli("diff -f out.toml --env-file out.env").out == ""


ROLLING = """
[apps.shop]
pool = "threads"
max_concurrency = 8
[apps.shop.queues.mails]
[apps.shop.instances.w1]
[apps.shop.instances.w2]
[apps.shop.instances.w3]
arguments = "--loglevel=DEBUG"
[apps.shop.instances.w4]
"""


class Workers:
    """Has workers restart as a supervisor would: when what they are started with has changed.

    Attributes:
        failing: Those that do not come back.
        first: What somebody does just before one of them restarts.
        restarts: How often each of them restarted.
    """

    def __init__(self, branch, names):
        self._branch = branch
        self._with = {name: self._given(name) for name in names}
        self._status = branch.supervisor.status
        self.failing = set()
        self.first = {}
        self.restarts = dict.fromkeys(names, 0)
        for name in names:
            branch.supervisor.runs(name, 1)
        branch.supervisor.status = self.status
        branch.service.hosting.release_driver.start()

    def _given(self, name):
        find = self._branch.service.find
        spec = wanted_spec(self._branch.records, find.instance(name), find.app("shop"))
        return spec.pool, spec.arguments

    def status(self, name):
        if name in self._with and self._given(name) != self._with[name]:
            self._with[name] = self._given(name)
            self.restarts[name] += 1
            self.first.pop(name, lambda: None)()
            self._branch.supervisor.runs(name, 1 + self.restarts[name])
            if name in self.failing and any(self._with[name]):
                put_in_state(self._branch, name, "backoff", "no such pool")
        return self._status(name)


@pytest.fixture
def workers(cli, url, branch, file):
    """Three workers run and one is stopped, and the file wants another pool of them."""
    cli("create app shop max_concurrency=4")
    cli("create instance w1 w2 w3 w4 -a shop")
    cli("stop w4")
    file.write_text(ROLLING.replace("w4]", "w4]\nis_enabled = false"))
    put_in_state(branch, "w4", "stopped", "it is disabled")
    yield Workers(branch, ["w1", "w2", "w3"])
    branch.service.hosting.release_driver.stop(1.0)


@pytest.mark.usefixtures("workers")
def test_whose_worker_restarts_is_reported_before(cli, file):
    restarting = [f"~ restart instance shop/{name}" for name in ("w1", "w2", "w3")]
    for words in (["diff"], ["apply", "--dry-run"], ["apply", "--dry-run", "--rolling"]):
        ran = cli(*words, "-f", "fleet.toml", code=None)
        assert ran.lines[-3:] == restarting
        assert "3 to restart." in ran.err


def test_a_file_is_taken_up_by_a_release_and_then_instance_by_instance(cli, file, branch, workers):
    printed = cli("apply -f fleet.toml --rolling").err.splitlines()
    assert [line for line in printed if line.startswith("done: ")] == [
        "done: w1 answers, but received no task during the check",
        "done: update app shop", "done: create queue shop/mails", "done: update instance shop/w3",
    ]  # fmt: skip
    assert workers.restarts == {"w1": 1, "w2": 1, "w3": 2}
    assert printed[-1] == "3 changes are made."
    assert shown(branch, "/shop/")["max_concurrency"] == 8
    assert shown(branch, "/instances/w1/")["own"] == []
    assert cli("diff -f fleet.toml").out == ""


def test_a_rollback_after_a_failed_deploy_names_the_way_to_undo_more(cli, branch, workers):
    cli("deploy shop pool=threads --watch 0")
    workers.failing.add("w1")
    cli("deploy shop pool=gevent --skip-comparison", code=Exit.FAILED)
    printed = cli("rollback shop").err.splitlines()
    assert printed[0].startswith("Nothing is left to take back. Release 2 has ended: ")
    assert printed[1:] == ["'cyme rollback shop --release 1' undoes the one before it."]
    assert shown(branch, "/shop/")["pool"] == "threads"


@pytest.mark.parametrize(("failing", "code"), [("w1", Exit.FAILED), ("w2", Exit.PARTLY)])
def test_a_file_is_taken_up_no_further_than_it_works(cli, branch, workers, failing, code):
    workers.failing.add(failing)
    printed = cli("apply -f fleet.toml --rolling", code=code).err.splitlines()
    assert (
        f"reverted: release 1 failed on {failing}: no such pool. The earlier code runs again"
        in printed
    )
    assert printed[-5:] == [
        "The app is not changed.", "0 of 3 changes are made.", "not made: update app shop",
        "not made: create queue shop/mails", "not made: update instance shop/w3",
    ]  # fmt: skip
    assert shown(branch, "/shop/")["pool"] is None
    assert (workers.restarts[failing], workers.restarts["w3"]) == (2, 0)
    assert shown(branch, "/shop/queues/") == []


def test_instances_that_do_not_run_with_their_own_stop_it_too(cli, file, branch, workers):
    workers.failing |= {"w1", "w2"}
    one = '[apps.shop.instances.{}]\narguments = "--loglevel=DEBUG"\n'
    off = '[apps.shop.instances.w4]\narguments = "-l INFO"\nis_enabled = false\n'
    file.write_text(
        "[apps.shop]\nmax_concurrency = 4\n" + one.format("w1") + one.format("w2") + off
    )
    ran = cli("apply -f fleet.toml --at-a-time 1", code=Exit.PARTLY)
    assert "done: update instance shop/w1" in ran.err, "it is told that its worker has it"
    assert "not made: update instance shop/w2" in ran.err
    assert shown(branch, "/instances/w2/")["own"] == []


def test_what_somebody_else_changed_meanwhile_is_left(cli, branch, workers):
    workers.first["w3"] = lambda: branch.client.simulate_put("/shop/?max_concurrency=3")
    cli("apply -f fleet.toml --rolling")
    assert [shown(branch, "/shop/")[name] for name in ("pool", "max_concurrency")] == ["threads", 3]


def test_a_rolling_change_that_stalls_is_taken_back(cli, branch, workers, monkeypatch):
    monkeypatch.setattr(releases, "ROLLING_WATCH_S", 0.0)
    put_in_state(branch, "w2", "starting")
    branch.supervisor.status = lambda name: branch.supervisor.statuses["w2"]
    cli("set app shop pool=threads --rolling --wait-timeout 0.5", code=Exit.TIMED_OUT)
    assert shown(branch, "/shop/releases/1/")["state"] == "reverting"


def test_a_rolling_change_to_the_same_value_restarts_nothing(cli, branch, workers):
    for _ in range(2):
        cli("set app shop pool=threads --rolling")
    assert workers.restarts == {"w1": 1, "w2": 1, "w3": 1}
    assert len(shown(branch, "/shop/releases/")) == 1


def test_wait_fails_when_the_release_of_a_change_goes_back(cli, branch, workers, monkeypatch):
    def go_back(_seconds):
        branch.service.hosting.release_driver.start()
        eventually(lambda: shown(branch, "/shop/releases/1/")["state"] in {"reverting", "reverted"})

    # The command pauses once, so that the instances can show the change.
    monkeypatch.setattr("cyme.cli.commands.wait.time", SimpleNamespace(sleep=go_back))
    workers.failing.add("w1")
    branch.service.hosting.release_driver.stop(1.0)
    assert "Release 1 is under way" in cli("set app shop pool=threads").err
    assert "release 1 failed on w1" in cli("wait app shop", code=Exit.FAILED).err


def test_a_release_that_ends_another_names_it(cli, branch, workers):
    branch.service.hosting.release_driver.stop(1.0)
    branch.admin.hosting.releases.deploy("shop", {}, RolloutOptions())
    assert "the option --replace 1." in cli("deploy shop --nowait", code=Exit.CONFLICT).err
    assert "It ends release 1 by" in cli("deploy shop --nowait --replace 1").err
    assert "It ends release 2 by" in cli("deploy shop --nowait").err
    assert "The change ends release 3 by" in cli("set app shop pool=threads").err


def test_deploy_and_rollback_report_each_step(cli, branch, workers):
    printed = cli("deploy shop pool=threads --at-a-time 100%").err.splitlines()
    assert printed[:3] == [
        "Release 1 of shop begins.", "~ pool: (not set) -> threads", "A rollback restores pool.",
    ]  # fmt: skip
    assert printed[-1].startswith("done: w1 answers")
    assert "Release 2 of shop would begin, to undo release 1." in cli("rollback shop --dry-run").err
    assert shown(branch, "/shop/")["pool"] == "threads"
    cli("rollback shop --release 7", code=Exit.CONFLICT)
    cli("rollback shop")
    assert shown(branch, "/shop/")["pool"] is None
    workers.failing.add("w1")
    assert "failed on w1: no such pool" in cli("deploy shop pool=gevent", code=Exit.FAILED).err
    rows = [line.split()[:3] for line in cli("get releases").lines[1:] if line.startswith("shop")]
    assert rows == [["shop", "3", "reverted"], ["shop", "2", "done"], ["shop", "1", "done"]]
    assert cli("get release 1 -a shop -o jsonpath={.changes[0].after}").out.strip() == "threads"


@pytest.mark.usefixtures("workers")
def test_a_release_prints_no_secret_of_the_environment(cli, monkeypatch):
    monkeypatch.setenv("CYME_TOKEN", ADMIN["Authorization"].removeprefix("Bearer "))
    env = "env.DATABASE_URL=postgres://u:s3cret1@db/shop env.API_KEY=s3cret2 env.MODE=fast"
    begun = cli(f"deploy shop {env}").err
    assert "~ env.DATABASE_URL: (not set) -> ********" in begun
    assert "~ env.API_KEY: (not set) -> ********" in begun
    assert "~ env.MODE: (not set) -> ********" in begun
    listed = cli("get releases -o wide").out
    assert "env.MODE" in listed
    assert "s3cret" not in begun + listed + cli("rollback shop").err


@pytest.mark.usefixtures("workers")
def test_whom_a_change_of_the_app_does_not_reach_is_reported(cli):
    cli("set instance w1 w2 pool=threads")
    expected = (
        "This does not apply to w1, w2, where pool is set on the instance; 'cyme set instance w1 "
        "w2 pool=' resets it."
    )
    for words in ("", "--rolling"):
        assert expected in cli(f"set app shop pool=gevent {words}").err
    cli("set instance w1 w2 pool=")
    assert "Not for" not in cli("set app shop pool=prefork").err


@pytest.mark.usefixtures("workers")
def test_a_release_goes_on_when_the_command_is_interrupted(cli, monkeypatch):
    def interrupted(*_, **__):
        raise KeyboardInterrupt

    monkeypatch.setattr(waiting, "until", interrupted)
    ran = cli("set app shop pool=threads --rolling", code=Exit.INTERRUPTED)
    assert "The cluster continues release 1." in ran.err


@pytest.mark.usefixtures("workers")
def test_what_no_instance_can_be_given_is_not_taken_up_in_turn(cli, file):
    cli("set app shop pool=threads")
    file.write_text("[apps.shop]\nmax_concurrency = 4\n[apps.shop.instances.w1]\n")
    ran = cli("apply -f fleet.toml --rolling", code=Exit.USAGE)
    assert "The file resets pool of the app shop" in ran.err
    assert ran.out == ""
    cli("apply -f fleet.toml")
