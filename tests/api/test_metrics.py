"""Metrics of a branch: what is told, within which bounds, and a dashboard that asks for it."""

import re

import pytest
from falcon import testing
from prometheus_client.openmetrics.parser import text_string_to_metric_families as openmetrics
from prometheus_client.parser import text_string_to_metric_families

from cyme.api.metering import collector
from cyme.api.metering.dashboard import PANELS, dashboard
from cyme.api.metering.table import METRICS, MetricKind
from cyme.base.greenlets import cooperation
from cyme.brokers.measures import BrokerMeasures
from cyme.models.access import Caller, Role
from cyme.models.figures.vitals import InstanceVitals, QueueVitals
from cyme.models.limits import LimitUsage
from cyme.models.records import Broker
from cyme.models.status import InstanceState, InstanceStatus
from cyme.models.task_events import TaskEvent, TaskEventKind, Usage, WorkerEvent
from cyme.values import replace
from cyme.watching.ledger.task_metrics import QUEUE_NAME_WAIT_S
from cyme.watching.ledger.task_stats import TaskLedger
from cyme.watching.vitals.measures import BranchMeasures, DatabaseMeasures, ScheduleMeasures
from tests.api.branch import TOKENS, client_of
from tests.api.routing import quick_app
from tests.controller.house import service_of
from tests.doubles import stub
from tests.promql import TARGET_LABELS, named
from tests.waiting import calls_in, replace_own_sleep

BROKER = Broker("redis://:hush@127.0.0.1:7000/0")
KEY = "redis://127.0.0.1:7000/0"
TASK = {"name": "shop.add", "queue_name": "", "hostname": "w1@b1"}


def samples(client):
    return {
        (sample.name, frozenset(sample.labels.items())): sample.value
        for family in text_string_to_metric_families(client.get("/metrics").text)
        for sample in family.samples
    }


def value(scraped, metric, /, **labels):
    return scraped[metric, frozenset(labels.items())]


def up(client, name="celery_worker_up"):
    """Return a metric of one label by that."""
    scraped = samples(client)
    return {
        next(iter(labels))[1]: figure for (each, labels), figure in scraped.items() if each == name
    }


@pytest.fixture
def ledger(branch, monkeypatch):
    ledger = TaskLedger()
    monkeypatch.setattr(branch.service.telemetry.collecting, "ledgers", lambda: {KEY: ledger})
    monkeypatch.setattr(branch.service.telemetry.collecting, "listening", lambda: {KEY})
    return ledger


@pytest.fixture
def filled(branch, ledger, monkeypatch):
    """A client of a branch that has something to tell of everything."""
    branch.client.put("/shop/instances/w1/")
    branch.supervisor.runs("w1")
    branch.client.put("/shop/queues/mails/")
    branch.client.get("/shop/wanted/")
    branch.client.put("/shop/limits/shop.add/?at_once=2")
    usage = LimitUsage(task="shop.add", in_use=2, waiting={"mails": 5})
    monkeypatch.setattr(branch.service.limits, "usage", lambda *_, **__: [usage])
    monkeypatch.setattr(branch.service, "leads_events_of", lambda _: True)
    worker = InstanceVitals(
        name="w1", cpu=0.5, memory_bytes=100_000_000, proportional_bytes=60_000_000, processes=2
    )
    branch.supervisor.instance_vitals = [worker]
    branch.queue_monitor.queue_vitals = (
        QueueVitals(
            app="shop", name="mails", broker=BROKER.masked_url, depth=3, consumers=1, oldest_s=9.0
        ),
    )
    now = branch.clock.wall()
    for number, kind in enumerate(TaskEventKind):
        more = {"exception": "ValueError('x')"} if kind == "failed" else {}
        more |= {"runtime_s": 0.3, "usage": Usage(0.25, 4096, -1024)} if kind == "succeeded" else {}
        ledger.take(event(kind, f"u{number}", **more), now - QUEUE_NAME_WAIT_S)
    ledger.take(event(TaskEventKind.SENT, "waited", "shop@b1"), now - QUEUE_NAME_WAIT_S)
    ledger.take(event(TaskEventKind.STARTED, "waited", at=3.0), now - QUEUE_NAME_WAIT_S)
    ledger.take(WorkerEvent("w1@b1", now, online=True), now)
    measures = BranchMeasures(
        schedules=[
            ScheduleMeasures(app="shop", name="nightly", due=60.0, delay_s=0.5, next_at=120.0)
        ],
        restarts=3,
        brokers={KEY: BrokerMeasures(is_up=True, polls=5, failures=1)},
        database=DatabaseMeasures(waiting=2, writes=9, commits=4, busy_s=0.5),
        sockets={"sent": 7},
        faults=1,
    )
    client = client_of(
        quick_app(
            branch.service, authenticate=TOKENS.get, open_access=True, measures=lambda: measures
        )
    )
    client.get("/ping")
    return client


def event(kind, uuid="u1", node="w1@b1", at=1.0, **more):
    return TaskEvent(kind, uuid, node, at, name="shop.add", **more)


def silent(ledger, now, *nodes):
    """Let workers say that they end."""
    for node in nodes:
        ledger.take(WorkerEvent(node, now, online=False), now)


def test_what_is_reported_is_in_the_table_with_its_type_help_and_labels(filled):
    text = filled.get("/metrics").text
    assert "hush" not in text
    families = {family.name: family for family in text_string_to_metric_families(text)}
    scraped = {name for name in families if not name.startswith("process_")}
    assert scraped == {metric.family for metric in METRICS.values()}
    for metric in METRICS.values():
        family = families[metric.family]
        assert (family.type, family.documentation) == (str(metric.kind), metric.help)
        assert family.samples, f"{metric.name} is not told"
        for sample in family.samples:
            assert sample.name in metric.samples
            extra = {"le"} if sample.name.endswith("_bucket") else set()
            assert set(sample.labels) == set(metric.labels) | extra, sample
    accept = "application/openmetrics-text; version=1.0.0"
    reply = filled.get("/metrics", headers={"Accept": accept})
    assert reply.headers["content-type"].startswith("application/openmetrics-text")
    assert {family.name for family in openmetrics(reply.text) if family.samples} >= scraped


def test_reports_what_it_is_given(filled):
    scraped = samples(filled)
    runtime = {"name": "shop.add", "queue_name": ""}
    for name, labels, expected in (
        ("cyme_instances", {"state": "running"}, 1),
        ("cyme_instances", {"state": "disabled"}, 0),
        ("cyme_instance_cpu_cores", {"app": "shop", "instance_name": "w1"}, 0.5),
        ("celery_queue_length", {"queue_name": "mails", "broker": KEY}, 3),
        ("cyme_queue_waiting", {"queue_name": "mails", "broker": KEY}, 3),
        ("cyme_queue_oldest_seconds", {"queue_name": "mails", "broker": KEY}, 9),
        ("celery_task_succeeded_total", TASK, 1),
        ("cyme_task_cpu_seconds_sum", {"name": "shop.add"}, 0.25),
        ("cyme_task_kept_memory_bytes", {"name": "shop.add"}, -1024),
        ("celery_task_failed_total", TASK | {"exception": "ValueError"}, 1),
        ("celery_task_runtime_bucket", runtime | {"le": "0.25"}, 0),
        ("celery_task_runtime_bucket", runtime | {"le": "0.5"}, 1),
        ("celery_task_runtime_sum", runtime, pytest.approx(0.3)),
        ("celery_task_queue_wait_time_sum", runtime, 2),
        ("celery_worker_up", {"hostname": "w1@b1"}, 1),
        ("cyme_broker_survey_failures_total", {"broker": KEY}, 1),
        ("cyme_database_writes_waiting", {}, 2),
        ("cyme_cluster_messages_total", {"outcome": "sent"}, 7),
        ("cyme_instance_used_memory_bytes", {"app": "shop", "instance_name": "w1"}, 60_000_000),
        ("cyme_restarts_total", {}, 3),
    ):
        assert value(scraped, name, **labels) == expected, name


def test_failures_are_reported_from_0_on_of_tasks_that_a_worker_took(branch, ledger):
    ledger.take(event(TaskEventKind.SENT, node="gen1@web", queue="orders"), 1.0)
    assert not up(branch.client, "celery_task_failed_total")
    ledger.take(event(TaskEventKind.RECEIVED), 1.0)
    scraped, labels = samples(branch.client), TASK | {"queue_name": "orders"}
    assert value(scraped, "celery_task_failed_total", **labels, exception="") == 0
    assert value(scraped, "celery_task_succeeded_total", **labels) == 0


def test_a_worker_that_answers_is_up_where_it_is_listened_to(branch, ledger, monkeypatch):
    branch.client.put("/shop/", params={"broker": BROKER.url})
    for name in ("w1", "w2", "w3", "w4", "other"):
        branch.client.put(f"/shop/instances/{name}/")
    branch.client.put("/shop/instances/other/?broker=amqp%3A//elsewhere//")
    for name in ("w1", "other"):
        branch.supervisor.runs(name)
    for name, state in (("w2", InstanceState.RUNNING), ("w3", InstanceState.STOPPING)):
        branch.give_away(name)
        branch.members.statuses[name] = (InstanceStatus(state=state, reason=""), 1.0)
    assert up(branch.client) == {"w1@branch1": 1, "w2@branch2": 1}
    silent(ledger, branch.clock.wall(), "w1@branch1", "w4@branch1")
    assert up(branch.client) == {"w1@branch1": 1, "w2@branch2": 1, "w4@branch1": 0}
    monkeypatch.setattr(branch.service.telemetry.collecting, "listening", frozenset)
    assert not up(branch.client)


def test_nobody_is_called_for_a_worker_that_is_not_to_run_or_is_gone_for_long(branch, ledger):
    branch.client.put("/shop/", params={"broker": BROKER.url})
    for name in ("lost", "moved", "stopped"):
        branch.client.put(f"/shop/instances/{name}/")
    branch.give_away("moved")
    branch.client.put("/shop/instances/stopped/?is_enabled=false")
    nodes = [f"{name}@branch1" for name in ("lost", "moved", "stopped", "deleted")]
    silent(ledger, branch.clock.wall(), *nodes, "stopped@elsewhere")
    assert up(branch.client) == {"lost@branch1": 0, "stopped@elsewhere": 0}
    branch.clock.advance(collector.WORKER_SHOWN_S + 1)
    assert not up(branch.client)


def test_requests_are_counted_by_route_and_never_by_path(branch):
    client, name = branch.client, "cyme_http_requests_total"
    for path in ("/a/instances/x/", "/b/instances/x/", "/no/such/path/at/all"):
        client.get(path)
    client.request("TRACE", "/ping")
    client.get("/", headers={"Authorization": "Bearer wrong"})
    scraped = samples(client)
    one = "/{app}/instances/{name}"
    assert value(scraped, name, route=one, method="GET", status="404") == 2
    assert value(scraped, name, route="none", method="GET", status="404") == 1
    assert value(scraped, "cyme_http_request_seconds_count", route=one) == 2
    assert value(scraped, "cyme_http_token_failures_total") == 1
    assert not any("/a/" in str(labels) or "TRACE" in str(labels) for _, labels in scraped)


def test_a_queue_is_one_however_its_apps_log_in_to_the_broker(branch, filled):
    (row,) = branch.queue_monitor.queue_vitals
    other = replace(row, app="mail", broker=f"{row.broker}?heartbeat=30")
    branch.queue_monitor.queue_vitals = (row, other)
    scraped = samples(filled)
    assert value(scraped, "celery_queue_length", queue_name="mails", broker=KEY) == 3


def test_beyond_a_bound_the_rest_is_counted_together(branch, filled, ledger, monkeypatch):
    for bound in ("INSTANCES_MAX", "QUEUES_MAX", "WORKERS_MAX", "TASK_ROWS_MAX"):
        monkeypatch.setattr(collector, bound, 1)
    for name in ("w2", "w3"):
        branch.client.put(f"/shop/instances/{name}/")
    (first,), (row,) = branch.supervisor.instance_vitals, branch.queue_monitor.queue_vitals
    branch.supervisor.instance_vitals = [replace(first, name=name) for name in ("w1", "w2", "w3")]
    branch.queue_monitor.queue_vitals = tuple(replace(row, name=name) for name in "abc")
    ledger.take(
        event(TaskEventKind.RECEIVED, "u8", "w2@b1"), branch.clock.wall() - QUEUE_NAME_WAIT_S
    )
    ledger.take(WorkerEvent("w1@b1", 1.0, online=True), branch.clock.wall())
    scraped = samples(filled)
    cores, others = "cyme_instance_cpu_cores", {"queue_name": "other", "broker": "other"}
    assert value(scraped, cores, app="shop", instance_name="w1") == 0.5
    assert value(scraped, cores, app="other", instance_name="other") == 1.0
    assert value(scraped, "celery_queue_length", **others) == 6
    assert value(scraped, "cyme_queue_oldest_seconds", **others) == 9
    assert len(up(filled)) == 1
    assert value(scraped, "celery_task_received_total", **TASK | {"hostname": "other"}) == 2


def test_departed_workers_do_not_displace_a_live_one(branch, filled, ledger):
    now = branch.clock.wall()
    for number in range(collector.WORKERS_MAX):
        ledger.take(WorkerEvent(f"pod@{number}", now, online=False), now)
    ledger.take(WorkerEvent("pod@new", now, online=True), now)
    assert up(filled)["pod@new"] == 1


def test_a_scrape_of_a_thousand_instances_does_little_work_for_each(branch, filled, ledger):
    names = [f"w{number}" for number in range(1000)]
    (record,), (first,) = branch.records.instances_owned(), branch.supervisor.instance_vitals
    branch.records.apply([replace(record, name=name) for name in names])
    branch.supervisor.instance_vitals = [replace(first, name=name) for name in names]
    now = branch.clock.wall()
    for name in names:
        ledger.take(WorkerEvent(f"{name}@b1", now, online=True), now)

    def scrape():
        assert filled.get("/metrics").text.count("\ncyme_instance_memory_bytes{") == 1000

    scrape()  # the first one imports the exporter
    assert calls_in(scrape) < 500 * len(names)


def test_however_many_samples_there_are_others_have_their_turn(filled, ledger, monkeypatch):
    def rounds():
        pauses = []
        with monkeypatch.context() as patched:
            replace_own_sleep(patched, pauses.append)
            filled.get("/metrics")
        return len(pauses)

    monkeypatch.setattr(cooperation, "TURN_S", 0.0)
    monkeypatch.setattr(cooperation, "_turn_ends_at", 0.0)
    before = rounds()
    for number in range(1500):
        worker, name = f"w{number % 500}@b1", f"t{number // 500}"
        ledger.take(TaskEvent(TaskEventKind.SENT, f"u{number}", worker, 1.0, name=name), 1.0)
    assert rounds() >= before + 2 * 1500, "where they are counted, and where they are written"


def test_the_dashboard_has_a_position_for_every_panel(client):
    panels = client.get("/metrics/dashboard/").json["panels"]
    assert len({(each["gridPos"]["x"], each["gridPos"]["y"]) for each in panels}) == len(PANELS)
    by_sample = {sample: metric for metric in METRICS.values() for sample in metric.samples}
    for target in [target for panel in panels for target in panel["targets"]]:
        used, legend = named(target["expr"]), target["legendFormat"]
        assert legend
        assert set(re.findall(r"{{(\w+)}}", legend)) <= used.labels, target
        (sample,) = used.metrics
        metric = by_sample[sample]
        assert used.rated == (set() if metric.kind is MetricKind.GAUGE else {sample}), target
        bounds = {"le"} if metric.kind is MetricKind.HISTOGRAM else set()
        assert used.labels <= {*metric.labels, *TARGET_LABELS, *bounds}, target


def test_the_dashboard_of_a_watch_has_no_panel_of_instances_or_branches():
    panels = dashboard(is_watch=True)["panels"]
    assert "Waiting tasks" in [each["title"] for each in panels]
    assert not re.search("(?i)instances|cyme_instance|branch|cluster", str(panels))


def scraper(branch, app=None, **options):
    caller = Caller(Role.VIEWER, "ci", app=app)
    api = quick_app(branch.service, authenticate=lambda _: caller, open_access=False, **options)
    return testing.TestClient(api, headers={"Host": "localhost", "Authorization": "Bearer ci"})


def test_the_token_of_an_app_gets_only_its_own_queues_and_instances(branch):
    for app in ("shop", "payroll"):
        branch.client.put(f"/{app}/instances/{app}-1/")
        branch.supervisor.instance_vitals += (InstanceVitals(name=f"{app}-1", cpu=0.5),)
        queue = QueueVitals(app=app, name=f"{app}-jobs", broker=BROKER.masked_url, depth=3)
        branch.queue_monitor.queue_vitals += (queue,)
    client = scraper(branch, "shop")
    scraped = samples(client)
    assert value(scraped, "celery_queue_length", queue_name="shop-jobs", broker=KEY) == 3
    assert value(scraped, "cyme_instance_cpu_cores", app="shop", instance_name="shop-1") == 0.5
    assert "payroll" not in client.get("/metrics").text


def test_a_queue_of_unknown_length_is_not_reported_as_empty(branch):
    branch.queue_monitor.queue_vitals = (QueueVitals(app="shop", name="a", broker=BROKER.url),)
    assert up(branch.client, "celery_queue_length") == {}


def test_a_schedule_reports_only_the_figures_that_it_has(branch):
    last = ScheduleMeasures(app="shop", name="once", due=60.0, delay_s=None, next_at=None)
    client = scraper(branch, measures=lambda: BranchMeasures(schedules=[last]))
    names = {name for name, labels in samples(client) if ("app", "shop") in labels}
    assert names == {"cyme_schedule_last_run_timestamp_seconds"}


def test_a_limit_is_reported_only_by_the_branch_that_reads_the_events(branch, filled):
    assert up(filled, "cyme_limit_at_once")
    branch.service.leads_events_of = lambda _: False
    assert not up(filled, "cyme_limit_at_once")


def test_a_limit_of_the_rate_reports_no_number_at_once(filled):
    assert filled.put("/shop/limits/shop.mail/?rate=5/m").status_code == 201
    assert list(up(filled, "cyme_limit_at_once").values()) == [2]


@pytest.mark.parametrize(("has_groups", "apps"), [(True, ["shop"]), (False, [])])
def test_scaling_reports_no_figure_that_it_lacks(branch, filled, has_groups, apps):
    ((app, status),) = branch.service.scaler.statuses_here()
    groups = [replace(each, wait_s=None) for each in status.groups if has_groups]
    stub(
        branch.service.scaler, "statuses_here", return_value=[(app, replace(status, groups=groups))]
    )
    assert list(up(filled, "cyme_scaling_workers")) == apps
    assert up(filled, "cyme_scaling_wait_seconds") == {}


def test_a_task_whose_memory_is_not_measured_has_no_peaks(branch, ledger):
    ledger.take(event(TaskEventKind.SUCCEEDED, queue="orders", usage=Usage(cpu_s=0.25)), 1.0)
    assert up(branch.client, "cyme_task_cpu_seconds_count") == {"shop.add": 1}
    assert up(branch.client, "cyme_task_peak_memory_bytes_count") == {}


def test_a_scrape_works_before_the_first_event_of_a_broker(branch, monkeypatch):
    monkeypatch.setattr(branch.service.telemetry.collecting, "listening", lambda: {KEY})
    assert branch.client.get("/metrics").status_code == 200


def test_a_watched_worker_that_has_ended_is_not_up(branch):
    branch.service = service_of(replace(branch.service.parts, watched_app="watched"))
    branch.service.watching.step()
    now = branch.clock.wall()
    branch.send_task_events("watched", WorkerEvent("w@pod", now, online=True))
    assert up(branch.client) == {"w@pod": 1}
    branch.send_task_events("watched", WorkerEvent("w@pod", now + 1, online=False))
    assert up(branch.client) == {"w@pod": 0}


def test_a_length_that_may_be_incomplete_is_marked(branch, filled):
    def mark():
        name = "cyme_queue_length_incomplete"
        return value(samples(filled), name, queue_name="mails", broker=KEY)

    assert mark() == 0
    (row,) = branch.queue_monitor.queue_vitals
    branch.queue_monitor.queue_vitals = (replace(row, depth_doubt="so"),)
    assert mark() == 1
