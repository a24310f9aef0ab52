"""The service and the container under a real systemd and a real Podman, in a virtual machine.

Run it as root: ``pytest -m soak`` on this file. ``CYME_TEST_GUEST_CACHE`` may name a directory that
keeps the Debian systems for the next run; empty it when Cyme's dependencies change.
"""

import os
import re
from pathlib import Path

import pytest

from tests.system.guest import BROKER, ROOT, Guest, build_disk, build_systems, what_is_missing

pytestmark = [
    pytest.mark.soak,
    pytest.mark.timeout(3600),
    pytest.mark.skipif(bool(what_is_missing()), reason=what_is_missing()),
]

UNIT = "/etc/systemd/system/cyme-branch.service"
PID_FILE = "/var/lib/cyme/branch/workers/*/worker.pid"
INIT = "cyme-branch init --start-timeout 600 --unresponsive-after 600"

#: A task ends well only if its temporary file, the network and its broker are still there.
SHOP = """\
import pathlib, tempfile, time
import celery, redis

app = celery.Celery("shop")

@app.task
def work(name, seconds):
    with tempfile.NamedTemporaryFile() as scratch:
        pathlib.Path(f"/srv/marks/{name}.began").touch()
        time.sleep(seconds)
        pathlib.Path(scratch.name).stat()
    redis.from_url(app.conf.broker_url).ping()
    pathlib.Path(f"/srv/marks/{name}.ended").touch()
"""

#: Writes down its user and all that it reaches, at its import, as a task and as a program.
LOOK = """\
import glob, http.client, os, pathlib, pwd, re, ssl, sys
import celery

app = celery.Celery("look")
PRIVATE = ("/var/lib/cyme/branch/admin.token", "/var/lib/cyme/branch/cluster.secret",
           "/var/lib/cyme/branch/cyme.sqlite", "/var/lib/cyme/shared/branches")

def read(path):
    try:
        return pathlib.Path(path).read_bytes()
    except OSError:
        return b""

@app.task(name="look")
def look(step):
    found = [each for each in PRIVATE if os.access(each, os.R_OK)]
    found += re.findall(r"Cap(?:Inh|Prm|Eff|Amb):.0*[^0\\n]", read("/proc/self/status").decode())
    variables = b"".join(map(read, glob.glob("/proc/*/environ"))).decode(errors="replace")
    found += sorted(set(re.findall(r"key-of-[a-z]+", variables)))
    api = http.client.HTTPSConnection("127.0.0.1", 8443, context=ssl._create_unverified_context())
    api.request("GET", "/")
    user = pwd.getpwuid(os.getuid()).pw_name
    mark = pathlib.Path(f"/srv/marks/{step}-{os.getpid()}.look")
    mark.write_text(f"{step} {user} {api.getresponse().status} {' '.join(found)}\\n")

look(sys.argv[1] if __name__ == "__main__" else "import")
"""

#: The unit of earlier releases, with a user of the administrator's choice.
EARLIER_UNIT = """\
[Unit]
Wants=network-online.target
After=network-online.target
[Service]
Type=notify
User=shop
Group=shop
StateDirectory=cyme
StateDirectoryMode=0700
WorkingDirectory=/var/lib/cyme
EnvironmentFile=-/etc/cyme/environment
ExecStart=/opt/cyme/bin/cyme-branch --instance-dir /var/lib/cyme/branch \
--state-dir /var/lib/cyme/shared
KillMode=process
TimeoutStopSec=90
OOMPolicy=continue
Restart=on-failure
RestartSec=2
RestartPreventExitStatus=2 6
WatchdogSec=60
LimitNOFILE=65536
[Install]
WantedBy=multi-user.target
"""

_RESET = """\
systemctl disable --now cyme-branch || true
rm -rf /etc/systemd/system/cyme-* /etc/cyme
systemctl daemon-reload
systemctl stop cyme-shutdown || true
systemctl reset-failed
podman rm --all --force --time 0
for user in cyme shop cyme-shop cyme-blog; do
    if id $user; then
        while pkill -KILL -u $user; do sleep 1; done
        userdel $user
    fi
done
rm -rf /var/lib/cyme /srv/marks /srv/data
install -d -m 777 /srv/marks
systemctl restart shop-broker
"""


@pytest.fixture(scope="module")
def booted(tmp_path_factory):
    room = tmp_path_factory.mktemp("guest")
    cache = Path(os.environ.get("CYME_TEST_GUEST_CACHE", room))
    build_systems(cache)
    guest = Guest(*build_disk(cache, room))
    try:
        guest.boot()
        yield guest
    finally:
        guest.close()
        (room / "disk").unlink()


@pytest.fixture
def guest(booted):
    """Return the guest without a trace of an earlier test."""
    reset(booted)
    return booted


def reset(guest):
    guest.run(_RESET)
    guest.write("/srv/shop/shop.py", SHOP)


def start_worker(guest):
    guest.run("cyme create app shop celery_app=shop workdir=/srv/shop; cyme scale shop 1")


def begin_task(guest, name, seconds=30):
    """Send a task, and return when a worker runs it."""
    guest.until(f"systemctl is-active cyme-shutdown && test -e {PID_FILE}")
    guest.run(f"cyme send shop shop.work {name} {seconds}")
    guest.until(f"test -e /srv/marks/{name}.began")


def has_ended(guest, name):
    return guest.attempt(f"test -e /srv/marks/{name}.ended").returncode == 0


def worker(guest):
    guest.until(f"test -s {PID_FILE}")
    return guest.run(f"cat {PID_FILE}")


def branch(guest):
    return guest.run("systemctl show --value -p MainPID cyme-branch")


def traces(guest):
    """Return what an installation has left on the machine."""
    return guest.run(
        "getent passwd cyme || true; getent group cyme || true; pgrep -af '[/]cyme/' || true\n"
        "find /etc/systemd/system /var/lib -maxdepth 2 -name 'cyme*'\n"
        "systemctl list-units --plain --no-legend 'cyme*'"
    )


def refusal(guest, script):
    done = guest.attempt(script)
    assert done.returncode != 0
    assert len(done.stderr.splitlines()) == 1, done.stderr
    return done.stderr


def test_the_service_from_init_to_leave(guest):
    assert "cyme-branch join" in guest.run(f"CYME_BROKER={BROKER} {INIT}")
    first = branch(guest)
    assert guest.run(f"ps -o user= {first}") == "cyme"
    assert guest.run("systemd-analyze verify /etc/systemd/system/cyme-*.service 2>&1") == ""
    digest = "cd /var/lib/cyme/branch; sha256sum cyme.toml cluster.secret /etc/systemd/system/cyme*"
    before = guest.run(digest)
    assert "set up already" in guest.run(INIT)
    assert (branch(guest), guest.run(digest)) == (first, before)
    assert guest.run("cat /var/lib/cyme/branch/branch.id") in guest.run("cyme get branches")

    start_worker(guest)
    begin_task(guest, "restart")
    kept = worker(guest)
    guest.run("systemctl restart cyme-branch")
    second = branch(guest)
    guest.run(f"kill -KILL {second}")
    guest.until("systemctl show -p NRestarts cyme-branch | grep -x NRestarts=1")
    guest.until("systemctl is-active cyme-branch && test -e /srv/marks/restart.ended")
    assert len({first, second, branch(guest)}) == 3

    begin_task(guest, "reboot")
    assert worker(guest) == kept
    assert not has_ended(guest, "reboot")
    guest.cycle("systemctl reboot")
    assert has_ended(guest, "reboot")

    begin_task(guest, "leave")
    assert "has left" in guest.run("cyme-branch leave --force --yes")
    assert has_ended(guest, "leave")
    # The users stay, because they own the logs and the database.
    guest.run("rm -r /var/lib/cyme/branch.left-* /var/lib/cyme; userdel cyme; userdel cyme-shop")
    assert traces(guest) == ""


def test_a_new_service_keeps_its_apps_apart(guest):
    guest.write("/srv/shop/look.py", LOOK)
    assert "Each app runs as a user of its own" in guest.run(f"CYME_BROKER={BROKER} {INIT}")
    guest.run(
        "cyme --timeout 600 create app blog celery_app=look workdir=/srv/shop env.KEY=key-of-blog"
        f" broker={BROKER.removesuffix('0')}1; cyme --timeout 600 scale blog 1\n"
        "cd /srv/shop; cyme --timeout 600 deploy shop --from . celery_app=look env.KEY=key-of-shop"
        " python=/opt/cyme/bin/python --start-timeout 600 --watch 1"
        " --build 'python look.py build' --before 'python look.py before'"
    )
    for app in ("blog", "shop"):
        guest.until(f"cyme send {app} look task")  # an emulated sender may answer too late
        guest.run(
            f"cyme --timeout 600 exec {app} -- python look.py exec\n"
            f"cyme-branch exec {app} -- python look.py terminal"
        )
    guest.until("test $(ls /srv/marks/task-* | wc -l) = 2")
    steps = {"blog": ["import", "task", "exec", "terminal"]}
    steps["shop"] = [*steps["blog"], "build", "before"]
    expected = {f"{it} cyme-{app} 401 key-of-{app}" for app in steps for it in steps[app]}
    assert set(guest.run("cat /srv/marks/*.look").splitlines()) == expected
    assert guest.run(f"ps -o user= {branch(guest)}") == "cyme"

    assert "has left" in guest.run("cyme-branch leave --force --yes")
    assert guest.attempt("pgrep -a -u cyme,cyme-blog,cyme-shop").stdout == ""
    assert guest.run("find /etc/systemd/system -name 'cyme*'") == ""


def test_only_a_command_converts_an_earlier_service(guest):
    guest.run(
        f"CYME_BROKER={BROKER} {INIT}; install -d -o cyme /srv/data\n"
        "rm /etc/systemd/system/cyme-*.d/isolation.conf\n"
        "cyme-branch upgrade --timeout 600"
    )
    start_worker(guest)
    begin_task(guest, "before", 90)
    assert "/srv/data" in guest.attempt("cyme-branch isolate").stdout
    assert guest.run(f"ps -o user= {worker(guest)}") == "cyme"

    guest.run("cyme-branch isolate --yes")
    guest.until(f"ps -o user:20= $(cat {PID_FILE}) | grep -x cyme-shop")
    guest.until("test -e /srv/marks/before.ended")
    begin_task(guest, "after")
    guest.cycle("systemctl reboot")
    assert guest.run("stat -c %U /srv/marks/after.ended") == "cyme-shop"


def test_workers_finish_with_the_embedded_broker_and_without_their_branch(guest):
    docs = (ROOT / "docs/reference/branch.rst").read_text()
    stricter = re.search(r"\[Service\]\n(    \w+=.*\n)+", docs)[0]
    guest.write(f"{UNIT}.d/stricter.conf", stricter)
    guest.run(INIT)
    start_worker(guest)
    guest.run(f"grep 'NoNewPrivs:.1' /proc/{worker(guest)}/status")
    begin_task(guest, "stopped", 45)
    guest.run("systemctl stop cyme-branch")
    assert not has_ended(guest, "stopped")
    guest.cycle("systemctl poweroff")
    assert has_ended(guest, "stopped")

    begin_task(guest, "dead")
    guest.cycle(f"kill -KILL {branch(guest)}; systemctl reboot")
    assert has_ended(guest, "dead")

    # After QUIT, systemd neither kills the waiting branch nor starts it again.
    guest.write(f"{UNIT}.d/short.conf", "[Service]\nTimeoutStopSec=10\n")
    guest.run("systemctl daemon-reload")
    begin_task(guest, "quit")
    guest.run(f"kill -QUIT {branch(guest)}")
    guest.until("systemctl show -p SubState cyme-branch | grep -E 'dead|failed|start'")
    assert has_ended(guest, "quit")
    assert guest.attempt("systemctl is-active cyme-branch").stdout == "inactive\n"
    guest.run("cyme-branch leave --force --yes")
    assert guest.attempt("pgrep -a -u cyme,cyme-shop").stdout == ""


def test_init_keeps_a_service_that_was_installed_by_hand(guest):
    guest.write(UNIT, EARLIER_UNIT)
    guest.write(
        "/etc/cyme/environment",
        f"CYME_BROKER={BROKER}\nCYME_CLUSTER_SECRET=/etc/cyme/secret\nCYME_START_TIMEOUT=600\n",
    )
    guest.run(
        "useradd --system shop; cyme-branch secret /etc/cyme/secret; chown shop /etc/cyme/secret\n"
        "systemctl daemon-reload; systemctl enable --now cyme-branch"
    )
    start_worker(guest)
    state = f"cat {UNIT} /etc/cyme/* /var/lib/cyme/branch/branch.id {PID_FILE}"
    worker(guest)
    before = guest.run(state)

    assert "CYME_START_TIMEOUT" in refusal(guest, "cyme-branch init --start-timeout 5")
    # The broker has this port, so the branch cannot start. The earlier service then runs again.
    assert "6379" in refusal(guest, f"{INIT} --address 0.0.0.0:6379")
    assert guest.run("ls /etc/systemd/system | grep cyme") == "cyme-branch.service"
    guest.run("systemctl is-active cyme-branch; systemctl is-enabled cyme-branch")

    assert "under the user shop" in guest.run(INIT)
    assert guest.run(state) == before
    guest.run("test ! -e /var/lib/cyme/branch/cluster.secret; ! id cyme")
    begin_task(guest, "reboot")
    guest.cycle("systemctl reboot")
    assert has_ended(guest, "reboot")

    guest.run("cyme-branch leave --force --yes")
    assert guest.run("find /etc/systemd/system -name 'cyme*'") == UNIT
    guest.run("sed -i 's/^ExecStart=.*/& --drain/' " + UNIT)
    assert "options that would be lost" in refusal(guest, INIT)


def test_an_init_that_fails_leaves_nothing(guest):
    unreadable = f"chmod 700 /opt/cyme; trap 'chmod 755 /opt/cyme' EXIT; {INIT}"
    assert "cannot run Cyme from /opt/cyme" in refusal(guest, unreadable)
    assert traces(guest) == ""
    assert "6379" in refusal(guest, f"{INIT} --address 0.0.0.0:6379")
    assert traces(guest) == ""


def test_the_container_lets_its_task_finish(guest):
    guest.run(
        "cd /opt/project; cp /srv/shop/shop.py .; echo celery > requirements.txt\n"
        "podman import --change ENV=PATH=/usr/local/bin:/usr/sbin:/usr/bin /opt/base.tar "
        "$(awk '/^FROM/ {print $2; exit}' Dockerfile)\n"
        "podman build --network none --pull=never --target workers --tag shop .\n"
        f"podman run --detach --name shop --network host --env CYME_BROKER={BROKER} "
        "--env CYME_START_TIMEOUT=600 --volume /srv/marks:/srv/marks shop"
    )
    guest.until("podman logs shop 2>&1 | grep 'is ready'")
    guest.run("podman exec shop cyme send shop shop.work stop 30")
    guest.until("test -e /srv/marks/stop.began")
    assert not has_ended(guest, "stop")
    guest.run("podman stop --time 600 shop")
    assert has_ended(guest, "stop")
    assert guest.run("podman inspect --format '{{.State.ExitCode}}' shop") == "0"


def test_a_service_of_root_keeps_shipped_code_from_its_secrets(guest):
    guest.run(f"useradd --system shop; CYME_BROKER={BROKER} {INIT} --as-root")
    guest.run(
        "cd /srv/shop; cyme --timeout 600 deploy shop --from . celery_app=shop arguments=--uid=shop"
        " python=/opt/cyme/bin/python --start-timeout 600"
        " --build 'touch /srv/marks/build' --before 'touch /srv/marks/before'"
    )
    begin_task(guest, "first", 1)
    assert guest.run("stat -c %U /srv/marks/* | sort -u") == "shop"
    assert "denied" in guest.attempt("cyme exec shop -- ls /var/lib/cyme/branch").stderr
    earlier = worker(guest)
    guest.run("cyme-branch upgrade --timeout 600")
    begin_task(guest, "second")
    assert worker(guest) == earlier
    guest.cycle("systemctl reboot")
    assert has_ended(guest, "second")


def test_a_backup_is_restored_as_a_service(guest):
    guest.run(f"CYME_BROKER={BROKER} {INIT}; cyme create app shop; cyme backup /root/backup")
    reset(guest)
    assert "under the user cyme" in guest.run("cyme-branch restore /root/backup")
    assert "shop" in guest.run("cyme get apps")
