"""A branch that watches for alerts, with doubles for its sources."""

import json
from types import SimpleNamespace

from cyme.brokers.interfaces import BrokerView
from cyme.models.branches import BranchInfo
from cyme.models.records import BranchId
from cyme.models.status import InstanceStatus
from cyme.watching.alerts.facts import AlertSources, Thresholds
from cyme.watching.alerts.loop import AlertMonitor
from cyme.watching.alerts.stored import StoredAlerts
from cyme.watching.alerts.targets import AlertTargets
from tests.controller.house import BROKER, House
from tests.watching.test_mirroring import Store


class Target:
    """Takes everything."""

    name = "http://target"

    def __init__(self):
        self.received = []

    def send(self, body, *, delivery):
        data = json.loads(body)
        assert delivery == f"{data['id']}-{data['state']}"
        self.received.append(data)


class Pager:
    """Has an incident for each ``dedup_key``, as PagerDuty does."""

    name = "http://pager"

    def __init__(self):
        self.incidents = set()
        self.opened = 0

    def send(self, body, *, delivery):
        assert delivery
        event = json.loads(body)
        if event["event_action"] == "resolve":
            self.incidents.discard(event["dedup_key"])
        elif event["dedup_key"] not in self.incidents:
            self.incidents.add(event["dedup_key"])
            self.opened += 1


class Lookout:
    """A branch of several, with an app, and what looks for its trouble; ``b1`` has a worker."""

    def __init__(self, branches=2, here="b1", watched_app=None, store=None):
        self.store = store or Store()
        self.watched_app = watched_app
        infos = [BranchInfo(id=BranchId(f"b{n}"), instances_max=9) for n in range(1, branches + 1)]
        self.house = House(*sorted(infos, key=lambda info: info.id != here))
        self.house.members.answer = lambda *_: ()
        self.house.declare("tasks")
        if here == "b1":
            self.put("w1")
        self.views = []
        self.rows = []
        self.findings = []
        self.has_checked = True
        self.is_schedule_known = True
        self.growth = ""
        self.target = Target()
        self.watch = self.of(Thresholds(100, {"big": 1_000, "any": 0}))

    def of(self, thresholds):
        house = self.house
        sources = AlertSources(
            records=house.records,
            find_application=house.find_application,
            peers=house.peers,
            status_of=house.supervisor.status,
            trouble_of=house.supervisor.trouble,
            brokers=SimpleNamespace(views=lambda: self.views),
            queues=self.read_rows,
            leads=lambda broker: (
                house.service.telemetry.collecting.choice.leader(broker) == house.records.branch_id
            ),
            clock=house.clock,
            default_broker=BROKER,
            thresholds=thresholds,
            of_parts=lambda: self.findings,
            has_checked=lambda _app: self.has_checked,
            diagnosed_at=house.clock.monotonic,
            is_schedule_known=lambda _kind, _schedule: self.is_schedule_known,
            memory_growth_of=lambda _instance: self.growth,
        )
        self.targets = AlertTargets(
            None, urls=["http://target/"], sender_of=self.sender_of, cluster="test",
            peers=house.peers, clock=house.clock, external_url="https://ops.example/cyme",
        )  # fmt: skip
        self.stored = StoredAlerts(self.watched_app, lambda: BROKER, self.store.open, house.clock)
        monitor = AlertMonitor(
            sources,
            cluster="test",
            journal=house.journal,
            targets=self.targets,
            mutes=house.mutes,
            stored=self.stored,
            watched_app=self.watched_app,
        )
        house.peers.serve(self.targets, monitor.copies)
        return monitor

    def sender_of(self, url):
        return self.pager if "pagerduty" in url else self.target

    def page(self, pager):
        """Deliver the alerts from now on, also to a pager."""
        self.pager = pager
        self.targets.put("pager", "https://events.pagerduty.com/v2/enqueue?routing_key=k", "auto")

    def status(self, state, reason=""):
        self.house.supervisor.statuses["w1"] = InstanceStatus(
            state=state, reason=reason, since=1_000.0
        )

    def read_rows(self):
        return self.rows

    def has_queues(self, *rows):
        self.rows = rows

    def lose_broker(self, **view):
        """Have the broker be away, or what else is known of it."""
        data = {"up": False, "since": self.house.clock.monotonic(), "reason": "refused", **view}
        self.views = [(BROKER, BrokerView(**data))]

    def put(self, name, **changes):
        self.house.admin.instances.put("shop", name, changes, branch="b1")

    def put_schedule(self):
        changes = {"task": "report", "queue": "tasks", "every_s": 60.0}
        self.house.admin.schedules.put("shop", "nightly", changes)

    def wait(self, seconds=100.0):
        """Let time pass in steps; return the kinds of trouble that there is then."""
        for _ in range(int(seconds / 5)):
            self.house.clock.advance(5.0)
            self.watch.poll()
        return [alert.kind for alert in self.watch.firing()]
