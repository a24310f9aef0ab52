"""Docker Compose runs the compose files on Podman, and Podman runs the lines of the Procfile."""

import json
import os
import shutil
import signal
from functools import partial

import pytest

from tests.system.guest import build_wheels
from tests.system.platforms.sites import SLOW_S
from tests.waiting import eventually

pytestmark = [pytest.mark.soak, pytest.mark.redis, pytest.mark.timeout(1800)]
needs_compose = pytest.mark.skipif(
    not shutil.which("docker-compose"), reason="docker-compose is not installed (conda-forge)"
)


def compose_of(site, **targets):
    """Return Compose's command. Podman builds each service's target, as it has no BuildKit."""
    site.start_broker("redis")
    site.env["DOCKER_HOST"] = "tcp://127.0.0.1:2375"  # in the site's own network namespace
    site.serve("podman", "podman", "system", "service", "--time=0", site.env["DOCKER_HOST"])
    site.await_port("127.0.0.1", 2375)
    added = {
        service: {"image": site.build(target, "v1"), "volumes": [site.ledger.volume]}
        for service, target in targets.items()
    }
    (site.project / "compose.override.yaml").write_text(json.dumps({"services": added}))
    return partial(site.run, "docker-compose")


def is_healthy(site, container):
    """Run the file's check. Podman needs systemd to do that by itself."""
    site.attempt("podman", "healthcheck", "run", container)
    return site.run("podman", "inspect", "-f", "{{.State.Health.Status}}", container) == "healthy"


def terminate_every_process(site, container):
    for pid in site.run("podman", "top", container, "hpid").split()[1:]:
        os.kill(int(pid), signal.SIGTERM)


@needs_compose
def test_three_replicas_share_a_limit_and_a_schedule_and_finish_their_tasks(site):
    compose = compose_of(site, default="workers", mail="workers", reports="workers", watch="watch")
    compose("up", "--detach", "--no-build")
    replicas = compose("ps", "--quiet", "default").split()
    assert len(replicas) == 3
    eventually(lambda: all(is_healthy(site, each) for each in replicas), SLOW_S)
    eventually(lambda: len(site.ledger.runs(task="shop.report")) >= 2, SLOW_S)
    assert site.get("127.0.0.1", 8000, "/readyz")[0] == 200
    workers = partial(compose, "exec", "-T", "watch", "cyme", "get", "workers")
    eventually(lambda: workers().count("celery@") == 5, SLOW_S)

    sent = site.send("call_api", 1, times=20)
    eventually(lambda: site.ledger.ended() >= set(sent), SLOW_S)
    assert site.ledger.most_at_once("shop.call_api", {}) == 2
    first, second, *_ = site.ledger.runs(task="shop.report")
    assert second.start - first.start > 10

    run = site.begin_task(20)  # longer than the default grace period
    compose("down", "--volumes")
    assert site.ledger.ended(id=run.id)


@needs_compose
def test_a_branch_is_healthy_with_a_worker_and_survives_term_to_every_process(site):
    shutil.copytree(site.project / "branch", site.project, dirs_exist_ok=True)
    build_wheels(site.room / "source", site.project)
    compose = compose_of(site, workers="workers")
    compose("up", "--detach", "--no-build")
    eventually(lambda: site.get("127.0.0.1", 8000, "/readyz")[0] == 503, SLOW_S)
    container = compose("ps", "--quiet")
    eventually(lambda: is_healthy(site, container), SLOW_S)
    run = site.begin_task(15)
    terminate_every_process(site, container)
    eventually(lambda: site.ledger.ended(id=run.id), SLOW_S)
    assert len(site.ledger.runs(id=run.id)) == 1


def test_a_worker_of_the_procfile_survives_term_to_every_process(site):
    site.start_broker("redis")
    lines = dict(it.split(": ", 1) for it in (site.project / "Procfile").read_text().splitlines())
    start = ("podman", "run", "--detach", "--network=host", "--env=CELERY_BROKER_URL")
    site.run(*start, "-w/srv", site.build("watch", "v1"), "sh", "-c", f"exec {lines['watch']}")
    image = site.build("workers", "v1")
    dyno = site.run(*start, "-v", site.ledger.volume, image, "sh", "-c", f"exec {lines['worker']}")
    eventually(lambda: site.ledger.ended(task="shop.report"), SLOW_S)
    run = site.begin_task(15)
    terminate_every_process(site, dyno)
    site.run("podman", "wait", dyno)
    assert site.ledger.ended(id=run.id)
