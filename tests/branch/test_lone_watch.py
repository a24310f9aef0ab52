"""A watch runs without the hosting half, and starts it for an instance or another branch."""

import re
import time

import psutil
import pytest

from cyme.branch.cluster_memory import ClusterMemory
from cyme.branch.lone_watch import records_need_hosting, settings_need_hosting
from cyme.branch.settings import Settings, read_settings
from cyme.client import Client
from cyme.errors import Conflict, Unavailable
from cyme.store.records import RecordStore
from cyme.values import replace
from cyme.version import __version__
from tests.branch.running import Program
from tests.rules.cluster import known
from tests.support import FakeClock, MemoryStore
from tests.system.branches import LACKS_HOSTING, WITHOUT_HOSTING
from tests.waiting import eventually

STARTED = "the watch can now run instances"


@pytest.mark.parametrize(
    "given",
    [
        {"bind": "127.0.0.1:7700"},
        {"join": ("other",)},
        {"cluster-secret": "cyme.secret"},
        {"auto-tls": True},
    ],
)
def test_a_watch_that_is_set_up_for_a_cluster_needs_the_hosting_half(given):
    assert settings_need_hosting(replace(read_settings(given, None).settings, watch=True))


def test_only_a_watch_does_without_it():
    assert settings_need_hosting(Settings())
    assert not settings_need_hosting(Settings(watch=True))


@pytest.mark.parametrize("needs", ["instance", "bundle"])
def test_an_instance_or_shipped_code_needs_it(needs):
    records = RecordStore(MemoryStore(), FakeClock(), "me")
    records.load()
    app = known.app("shop")
    records.commit([app], 1.0)
    assert not records_need_hosting(records)

    shipped = replace(known.app("mail"), spec=replace(app.spec, bundle="0123456789abcdef"))
    records.commit([known.instance("w1") if needs == "instance" else shipped], 1.0)
    assert records_need_hosting(records)


@pytest.fixture
def watch(program, home):
    """Return a function that starts the watch, and returns its client."""

    def start(change=""):
        program.change = change
        program.start("--watch", "--cluster", home.name, "-i", "first")
        return client_of(program)

    return start


def client_of(program):
    return Client(f"http://127.0.0.1:{program.port}", token=program.admin_token, retries=0)


def ports_of(program):
    sockets = psutil.Process(program.pid).net_connections("inet")
    return {each.laddr.port for each in sockets if each.status in {"LISTEN", "NONE"}} - {0}


def add_instance(client):
    return client.add("shop").instances.add("w1", is_enabled=False)


@pytest.mark.processes
def test_no_read_of_an_operator_needs_the_hosting_half_or_a_further_port(program, watch):
    client = watch(WITHOUT_HOSTING)
    token = client.tokens().add("otto", role="operator").token
    paths = client.openapi()["paths"]
    reads = [path for path, verbs in paths.items() if "get" in verbs and "/queue/" not in path]
    assert {"/cluster/adoptions/", "/{app}/releases/", "/cluster/backup/"} <= set(reads)

    for template in reads:
        path = template.replace("{app}", "watched").replace("{branch}", "first")
        assert program.get(re.sub("{.*?}", "1", path), token) != 500, path

    assert LACKS_HOSTING not in program.text
    assert ports_of(program) == {program.port}


@pytest.mark.processes
def test_the_first_instance_starts_it_and_so_does_the_next_start(program, watch):
    instance = add_instance(watch())
    assert program.has_logged(STARTED)
    assert len(ports_of(program)) >= 3
    eventually(
        lambda: client_of(program).get("shop").instances.get(instance.name).state == "stopped"
    )

    assert program.stop() == 0
    watch()
    assert len(ports_of(program)) >= 3
    assert program.text.count(STARTED) == 1


@pytest.mark.processes
def test_after_an_upgrade_it_asks_for_a_restart_and_goes_on_watching(program, watch, home):
    installed = home / "package" / "version.py"
    installed.parent.mkdir()
    installed.write_text(f'__version__ = "{__version__}"')
    client = watch(
        "import pathlib, cyme.base.runtime.build as build\n"
        f"build._PACKAGE = pathlib.Path({str(installed.parent)!r})"
    )
    installed.write_text('__version__ = "99.0.0"')

    with pytest.raises(Conflict, match=r"99\.0\.0 is installed now\. Restart the watch"):
        add_instance(client)
    assert list(client.get("shop").instances) == []
    assert ports_of(program) == {program.port}

    installed.write_text(f'__version__ = "{__version__}"')
    client.get("shop").instances.add("w1", is_enabled=False)


@pytest.mark.processes
def test_a_half_that_cannot_open_its_files_leaves_the_watch_running(program, watch, home):
    client = watch()
    (secret,) = (each / f"{home.name}.secret" for each in home.glob("**/state/cyme"))
    secret.mkdir()

    with pytest.raises(Unavailable, match="cannot start its supervisor"):
        add_instance(client)

    secret.rmdir()
    client.get("shop").instances.add("w1", is_enabled=False)


@pytest.mark.processes
def test_a_long_time_as_a_lone_watch_does_not_fence_its_first_instance(program, watch):
    program.directory.mkdir(mode=0o700)
    ClusterMemory(program.directory).keep_running(time.time() - 30 * 86_400)
    client = watch()
    add_instance(client)
    assert not client.cluster().fenced


def _wake_ups_per_s(program):
    """Count those of the main thread, which do not depend on the speed of the machine."""
    process = psutil.Process(program.pid)
    began, before = time.monotonic(), process.num_ctx_switches().voluntary
    time.sleep(4.0)  # the window of the measurement
    return (process.num_ctx_switches().voluntary - before) / (time.monotonic() - began)


@pytest.mark.processes
def test_a_lone_watch_seldom_wakes_up_and_another_branch_can_join_it(program, watch, home):
    watch()
    # The ticks of a cluster alone would be four.
    eventually(lambda: _wake_ups_per_s(program) < 4, 60)

    other = Program(home)
    other.directory = home / "other"
    try:
        other.start("--watch", "--cluster", home.name, "-i", "second")
        for each in (program, other):
            eventually(lambda each=each: len(client_of(each).branches) == 2, 60)
    finally:
        other.clean_up()
