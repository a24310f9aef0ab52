"""What the check of a release's code refuses, and what it finds lost or changed."""

from pathlib import Path

import pytest

from cyme.brokers.embedded.directory import new_rendezvous
from cyme.controller.application.code_digest import code_digest, package_digests
from cyme.hosting.deploys.code_check import CodeChecker
from cyme.hosting.shipping.lost_data import LostData
from cyme.models.application import Application
from cyme.models.limits import TaskLimit
from cyme.models.records import Broker, DeployedCode, ReleaseKind, Revision, WorkerSpec
from cyme.models.releases import LOST_DATA
from cyme.values import replace
from cyme.watching.limits.use_cases import AppLimits
from tests.controller.house import BROKER
from tests.doubles import double
from tests.watching.shop import RABBIT

OLD = WorkerSpec(celery_app="old", broker=BROKER)
NEW = replace(OLD, celery_app="new")


@pytest.fixture
def limits():
    return []


@pytest.fixture
def check(shop, limits):
    """Checks a release. The known code has the tasks pay and mail, and the new one only pay."""
    shop.has_application(Application(tasks=("pay", "mail")))
    shop.code.there["new"] = Application(tasks=("pay",), arguments=(("pay", "user"),))
    checker = CodeChecker(
        shop.context,
        double(AppLimits, all=lambda _app: limits),
        shop.controls,
        shop.machine,
        shop.known,
        double(LostData, objection=lambda *_: "it loses data"),
    )

    def run(after=NEW, before=OLD, **fields):
        before, after = (
            each if isinstance(each, Revision) else Revision(spec=each) for each in (before, after)
        )
        release = shop.release(before=before, after=after, **fields)
        return checker.check(shop.records.app("shop"), release)[0]

    return run


def deployed(spec, *targets, digest="", code=0):
    return Revision(spec=spec, code=code, deployed=(DeployedCode(("b1",), targets, digest),))


def test_a_release_on_the_same_broker_neither_polls_it_nor_reports_a_move(shop, check):
    result = check()
    assert (result.error, result.changes.brokers, shop.controls.calls_of("poll")) == ("", (), [])


def test_the_check_names_the_tasks_that_only_one_code_has(shop, check):
    shop.code.there["new"] = Application(tasks=("pay", "receipt"))
    result = check()
    assert (result.added_tasks, result.removed_tasks) == (("receipt",), ("mail",))


def test_lost_data_counts_only_in_a_deploy_that_has_not_allowed_it(check):
    assert check(kind=ReleaseKind.DEPLOY).lost_data == "it loses data"
    assert not check(kind=ReleaseKind.DEPLOY, waived=(LOST_DATA,)).lost_data
    assert not check(kind=ReleaseKind.ROLLBACK).lost_data


def test_an_instance_that_a_release_does_not_affect_cannot_fail_it(shop, check):
    shop.put("w2", celery_app="broken")
    assert check().error == ""


def test_an_option_that_the_new_code_has_not_added_fails_the_check(check):
    assert "--colour is not an option" in check(replace(NEW, arguments="--colour")).error


@pytest.mark.parametrize(
    ("is_embedded", "own_broker", "is_refused"),
    [(True, None, True), (True, BROKER, False), (False, None, False)],
)
def test_workers_on_several_machines_cannot_move_to_an_embedded_broker(
    shop, check, is_embedded, own_broker, is_refused
):
    for branch, machine in (("b1", "m1"), ("b2", "m2")):
        shop.members.change(branch, address=f"tcp://{machine}:7700")
    shop.admin.instances.put("shop", "w2", {"broker": own_broker}, branch="b1")
    shop.give_away("w2")
    broker = Broker(new_rendezvous(Path("valkey")).url(0)) if is_embedded else RABBIT
    error = check(replace(NEW, broker=broker)).error
    assert error.startswith("its workers are on several machines") if is_refused else error == ""


def test_the_earlier_code_is_the_loaded_one_and_not_what_its_files_have_become(shop, check):
    shop.code.there["old"] = Application(tasks=("pay",))
    assert check().lost_tasks == ("mail",)


def test_a_directory_that_was_overwritten_is_not_loaded_as_the_earlier_code(check, tmp_path):
    spec, link = replace(NEW, workdir="/srv/current"), ("/srv/current", str(tmp_path))
    assert check(deployed(spec, link, code=1), deployed(spec, link)).lost_tasks == ("mail",)


def test_a_task_of_a_limit_is_lost_unless_it_is_built_in(check, limits):
    limits += [TaskLimit(task="fax"), TaskLimit(task="cyme.webhook")]
    assert check().lost_tasks == ("fax", "mail")


def test_a_task_of_a_limit_is_not_lost_if_another_application_may_have_it(shop, check, limits):
    shop.put("w2", celery_app="faxes")
    limits.append(TaskLimit(task="fax"))
    assert check().lost_tasks == ("mail",)


@pytest.mark.parametrize(
    ("task", "per", "lost"),
    [("pay", "shop", (("pay", "shop"),)), ("pay", "user", ()), ("fax", None, ())],
)
def test_an_argument_is_lost_only_if_a_limit_counts_by_it(check, limits, task, per, lost):
    limits.append(TaskLimit(task=task, per=per))
    assert check().lost_arguments == lost


@pytest.fixture
def roll_back(shop, check, tmp_path):
    """Checks a rollback to a directory that is gone. The link leads to v3."""
    (tmp_path / "shop.py").write_text("VERSION = 1")
    application = Application(packages=(("shop", str(tmp_path / "shop.py")),))
    shop.code.there["new"] = application
    shop.machine.links["/srv/current"] = "/srv/v3"

    def run(*, is_same_code):
        digest = code_digest(package_digests(application)) if is_same_code else "other"
        targets = ("/srv/current", str(tmp_path / "gone")), ("/venv", str(tmp_path))
        after = deployed(replace(NEW, workdir="/srv/current"), *targets, digest=digest)
        return check(after, kind=ReleaseKind.ROLLBACK)

    return run


def test_a_rollback_follows_a_link_to_the_same_code_if_its_directory_is_gone(roll_back):
    result = roll_back(is_same_code=True)
    assert (result.error, result.targets) == ("", (("/srv/current", "/srv/v3"),))


def test_a_rollback_names_the_directory_that_is_gone(roll_back, tmp_path):
    assert roll_back(is_same_code=False).error == f"its directory {tmp_path / 'gone'} is gone"
