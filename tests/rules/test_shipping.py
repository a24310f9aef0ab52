"""The paths of a bundle, the steps of its release, and which bundles stay."""

import pytest

from cyme.errors import Conflict, InvalidRequest
from cyme.hosting.shipping.rules import progress
from cyme.models import bundles, releases
from cyme.models.application import Application
from cyme.models.branches import BranchInfo
from cyme.models.bundles import Build, CommandRun, Shipment
from cyme.models.parameters import check_changes, check_command
from cyme.models.records import (
    EPOCH_STAMP,
    App,
    Instance,
    Release,
    ReleaseKind,
    ReleaseState,
    Revision,
    WorkerSpec,
)
from cyme.values import replace
from cyme.watching.releases.rules import keeping

CODE = "a" * 16
BUNDLE = bundles.name_of(CODE, "b" * 16)
HERE = f"/here/bundles/{BUNDLE}"
MIGRATE = CommandRun("migrate", "b1")


def release(number=1, before=None, after=BUNDLE, **fields):
    return Release(
        app="shop",
        name=str(number),
        kind=ReleaseKind.DEPLOY,
        by="ann",
        before=Revision(spec=WorkerSpec(bundle=before)),
        after=Revision(spec=WorkerSpec(bundle=after)),
        app_created_at=0.0,
        app_stamp=EPOCH_STAMP,
        stamp=EPOCH_STAMP,
        **fields,
    )


def instance(owner="b2", **spec):
    return Instance(name="w1", app="shop", home=owner, owner=owner, spec=WorkerSpec(**spec))


def test_a_branch_puts_its_own_directory_in_the_place_of_the_bundle():
    env = (("OTHER", "/bundles:/a/bundle"), ("PYTHONPATH", "/bundle/src:/opt:/bundle"))
    spec = WorkerSpec(bundle=BUNDLE, workdir="/bundle/backend", env=env)
    local = bundles.localized(spec, "/here")
    assert (local.workdir, local.python) == (f"{HERE}/backend", f"{HERE}/.venv/bin/python")
    assert local.env[1:] == (env[0], ("PYTHONPATH", f"{HERE}/src:/opt:{HERE}"))
    assert bundles.localized(bundles.localized(spec, "/there"), "/here") == local
    assert (bundles.bundle_in(local.python), bundles.bundle_in("/srv/bundles/a")) == (BUNDLE, None)
    assert list(map(bundles.subdirectory, (spec.workdir, "/srv", None))) == ["backend", "", ""]


def test_an_own_interpreter_stays():
    spec = WorkerSpec(bundle=CODE, python="/opt/python")
    assert bundles.localized(spec, "/here") == replace(spec, workdir=f"/here/bundles/{CODE}")


def test_a_bundle_and_a_directory_of_the_machines_replace_each_other():
    shipped, in_place = WorkerSpec(bundle=BUNDLE), WorkerSpec(workdir="/srv/shop")
    both = shipped.over(in_place)
    assert bundles.with_one_place(in_place, both) == shipped
    assert bundles.with_one_place(shipped, both) == in_place
    assert bundles.with_one_place(shipped, shipped) == shipped
    with pytest.raises(InvalidRequest, match="must be in the shipped code"):
        bundles.with_one_place(WorkerSpec(), both)


def test_a_bundle_is_no_path_and_a_command_has_no_shell():
    check_changes({"bundle": BUNDLE})
    with pytest.raises(InvalidRequest, match="name of a bundle"):
        check_changes({"bundle": f"../{CODE}"})
    check_command("before", "python -c 'a; b'")
    with pytest.raises(InvalidRequest, match=r"before.*no shell runs it"):
        check_command("before", "migrate && seed")


def test_a_release_is_ready_after_all_builds_and_its_command():
    step = release(shipment=Shipment(before=MIGRATE))
    step = progress.with_builds(step, [Build("b1", "done"), Build("b2", "building")])
    assert not progress.is_built(step)
    step = progress.with_builds(step, [Build("b1", "done"), Build("b2", "done")])
    assert progress.is_built(step)
    step = progress.with_command(step, MIGRATE._replace(state="running"))
    assert (progress.is_ready(step), step.reason) == (False, "branch b1 runs 'migrate'")
    assert progress.is_ready(progress.with_command(step, MIGRATE._replace(state="done")))
    assert progress.with_command(step, progress.lost(MIGRATE)).state is ReleaseState.FAILED
    assert "whether the command has begun" in progress.lost(MIGRATE).detail
    assert releases.way_back(step).endswith("A rollback does not undo 'migrate'.")


def test_a_release_without_a_command_loads_after_its_builds():
    step = progress.with_builds(release(reason=releases.BUILDING), [Build("b1", "done")])
    assert (progress.is_ready(step), step.reason) == (True, releases.LOADING)


def test_failed_builds_fail_the_release_which_keeps_a_few_logs():
    step = progress.with_builds(
        release(), [Build(name, "failed", "full", "log") for name in "dcba"]
    )
    assert step.state is ReleaseState.FAILED
    assert step.reason.endswith("on branch a: full")
    assert [each.log for each in step.shipment.builds] == ["log", "log", "log", ""]


def test_the_first_shipped_code_cannot_be_rolled_back():
    first = release(state=ReleaseState.DONE)
    assert not releases.can_go_back(first)
    assert releases.can_go_back(release(before=CODE, state=ReleaseState.DONE))
    with pytest.raises(Conflict, match="first code"):
        releases.rolled_back(first.after, first, 2)


def test_a_branch_builds_what_it_runs_or_may_get():
    gpu, zone = (("gpu", "yes"),), (("zone", "a"),)
    branch, spec = BranchInfo(id="b1", labels=gpu), WorkerSpec(labels=zone)
    assert keeping.could_run(branch, WorkerSpec(), [])
    assert not keeping.could_run(branch, spec, [instance()])
    assert keeping.could_run(branch, spec, [instance(labels=gpu)])
    assert not keeping.could_run(replace(branch, drained=True), WorkerSpec(), [])
    assert keeping.could_run(replace(branch, drained=True), spec, [instance("b1")])


def test_failed_releases_do_not_push_the_last_five_good_ones_out():
    good = [release(n, f"v{n - 1}", f"v{n}", state=ReleaseState.DONE) for n in range(7, 0, -1)]
    bad = [release(n, "v7", f"v{n}", state=ReleaseState.FAILED) for n in range(15, 7, -1)]
    app = App(name="shop", spec=WorkerSpec(bundle="v7"), stamp=EPOCH_STAMP)
    own = [instance(bundle="v1")]
    assert {each.bundle for each in keeping.needed(app, bad + good, own)} == {"v7", "v6", "v1"}
    assert keeping.kept(app, bad + good, own) == {"v15", "v7", "v6", "v5", "v4", "v3", "v1"}
    assert keeping.needed(app, [release(8, "v7", "v8"), *good], [])[0].bundle == "v8"


def test_an_instance_of_shipped_code_keeps_the_user_of_its_app():
    shipped, own = WorkerSpec(bundle=CODE, arguments="--uid shop"), WorkerSpec(arguments="-B")
    assert own.over(shipped).user == ("shop", "")
    assert WorkerSpec(arguments="--uid=mail").over(shipped).user == ("mail", "")
    assert own.over(WorkerSpec(bundle=CODE)).env is None
    assert own.over(replace(shipped, bundle=None)).user == ("", "")
    assert WorkerSpec(arguments="'").user == ("", "")


def test_each_user_gets_a_build_in_its_home():
    app = App(name="shop", spec=WorkerSpec(bundle=CODE, arguments="--uid=shop"), stamp=EPOCH_STAMP)
    needed = keeping.needed(app, [], [instance(), instance(arguments="--uid=mail")])
    assert [each.user[0] for each in needed] == ["shop", "mail"]
    local = bundles.localized(app.spec, "/here", "/home")
    assert (local.workdir, local.env) == (f"/home/bundles/{CODE}", (("CYME_USER_HOME", "/home"),))


def test_only_the_data_inside_a_bundle_is_shipped_data():
    inside = f"/var/lib/cyme/bundles/{'1' * 16}/backend/db.sqlite3"
    application = Application(data_paths=(("DATABASES", inside), ("MEDIA_ROOT", "/srv/media")))
    assert application.shipped_data == {"DATABASES": "backend/db.sqlite3"}
