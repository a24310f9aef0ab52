"""A worker runs from the target of a symbolic link, and from the old target after going back."""

import subprocess
import sys

import pytest

from cyme.controller.application.locations import (
    deployed_spec,
    deployed_targets,
    location_of_worker,
    resolved_launch,
)
from cyme.models.records import DeployedCode, Revision, WorkerSpec
from cyme.models.releases import CodeLocation
from cyme.models.workers import Launch


@pytest.fixture
def srv(tmp_path):
    """Two releases with an environment each, and a link to the second."""
    for release in ("42", "43"):
        (tmp_path / release / "venv/bin").mkdir(parents=True)
        (tmp_path / release / "venv/bin/python").symlink_to(sys.executable)
    (tmp_path / "current").symlink_to("43")
    return tmp_path


def test_a_launch_names_directories_and_keeps_the_link_of_the_interpreter(srv):
    env = {"PYTHONPATH": f"{srv}/current/src:{srv}/current-tools", "LOG": f"{srv}/current/log"}
    python, workdir = f"{srv}/current/venv/bin/python", f"{srv}/current/"
    launch = resolved_launch(
        Launch(instance="w", node="w@b", options=(), python=python, workdir=workdir, env=env)
    )
    assert (launch.workdir, launch.python) == (f"{srv}/43", f"{srv}/43/venv/bin/python")
    assert launch.env["PYTHONPATH"] == f"{srv}/43/src:{srv}/current-tools"
    assert launch.env["LOG"] == env["LOG"]


@pytest.mark.parametrize("python", ["/python", "/opt/python", "/usr/bin/python3"])
def test_an_interpreter_without_a_link_stays_as_it_is(python):
    assert (
        resolved_launch(Launch(instance="w", node="w@b", options=(), python=python)).python
        == python
    )


def linked(srv):
    env = (("PYTHONPATH", f"{srv}/current/venv"),)
    return WorkerSpec(workdir=f"{srv}/current", python=f"{srv}/current/venv/bin/python", env=env)


def test_without_a_deploy_a_rejected_target_is_avoided_only_while_the_link_leads_to_it(srv):
    def with_links(*pair):
        return deployed_spec(spec, Revision(spec=spec, links=(pair,)), "b1")

    spec = linked(srv)
    avoided = with_links(f"{srv}/43", f"{srv}/42")
    assert (avoided.workdir, avoided.python) == (f"{srv}/42", f"{srv}/42/venv/bin/python")
    assert with_links(f"{srv}/44", f"{srv}/42") == with_links(f"{srv}/43", f"{srv}/gone") == spec


def test_a_deployed_target_stays_wherever_the_link_leads(srv):
    def code(name, target):
        pairs = ((f"{srv}/current{end}", f"{srv}/{target}{end}") for end in ("", "/venv"))
        return DeployedCode((name,), tuple(pairs))

    def directory(branch, instance=""):
        found = deployed_spec(spec, revision, branch, instance)
        assert found.python == f"{found.workdir}/venv/bin/python"
        assert found.env == (("PYTHONPATH", f"{found.workdir}/venv"),)
        return found.workdir.removeprefix(f"{srv}/")

    spec, deployed = linked(srv), (code("b1", "elsewhere"), code("b2", "42"), code("b3", "43"))
    revision = Revision(spec=spec, deployed=deployed, restarted=(code("w1", "43"),))
    assert [directory(each) for each in ("b2", "b3", "joined")] == ["42", "43", "42"]
    assert [directory("b2", each) for each in ("w1", "w2")] == ["43", "42"]
    revision = Revision(spec=spec, deployed=deployed[:1])
    assert directory("joined") == "current"
    assert set(deployed_targets(spec, revision, "joined").values()) == {None}


def test_the_location_of_a_worker_is_read_from_its_process(srv):
    launch = resolved_launch(
        Launch(instance="w", node="w@b", options=(), python=f"{srv}/current/venv/bin/python")
    )
    for env, location in (
        (launch.env, CodeLocation(environment=f"{srv}/43/venv")),
        ({}, CodeLocation(workdir=f"{srv}/43")),  # as an earlier Cyme started it
    ):
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "bufsize": 0}
        with subprocess.Popen(["/bin/cat"], env=env, cwd=srv / "current", **pipes) as cat:
            # Linux shows the variables of a process only once its exec has finished.
            cat.stdin.write(b".")
            cat.stdout.read(1)
            assert location_of_worker(cat.pid) == location
    assert location_of_worker(cat.pid) is None
