"""Kubernetes runs the examples through a generated day, which is compared with the tasks' ledger.

``CYME_TEST_SEED`` chooses the traffic and the order of the faults. ``CYME_TEST_ROUNDS`` is the
number of rolling updates; every fault happens at least once. ``-s`` shows the figures.
"""

import json
import os
import random
import sys
import time
from collections import Counter
from datetime import datetime
from itertools import pairwise
from urllib.parse import urlsplit

import pytest
import yaml

from tests.support.days import Span
from tests.system.marks import RABBITMQ, REDIS
from tests.system.platforms.kubernetes import WATCH, WORKERS, Kubernetes, needs_kubernetes
from tests.system.platforms.sites import EXAMPLES, PERIOD_S, SLOW_S

SEED = int(os.environ.get("CYME_TEST_SEED", "6300"))
ROUNDS = int(os.environ.get("CYME_TEST_ROUNDS", "10"))
BACK_S = 75
#: Longer than the minute after which the other workers give a silent one up.
CUT_S = 90
#: An alert may begin this long after the end of its cause.
ALERT_LAG_S = 120

pytestmark = [pytest.mark.soak, pytest.mark.timeout(2400 + 600 * ROUNDS), needs_kubernetes]


def show(text):
    print(time.strftime("%X"), text, flush=True)  # noqa: T201 - the figures are the point


class Day:
    """Collects what is wrong, so that one long run shows all of it."""

    def __init__(self, cluster):
        self.cluster, self.site, self.ledger = cluster, cluster.site, cluster.site.ledger
        self.release, self.wrong = "v1", []
        self.killed_at, self.cut_pods, self.unwatched = {}, set(), []
        #: Each is a word that a true alert contains, and the period of its cause.
        self.causes = []
        self._token = cluster.cyme("token", "create", "keda", "--role", "viewer").stdout.strip()

    def expect(self, is_right, text):
        show(text if is_right else f"WRONG: {text}")
        self.wrong += [] if is_right else [text]

    def _busy_pod(self):
        run = self.site.begin_task(15)
        return run, self.cluster.pods(run.pod)[0]

    def _verdict(self, release, exit_code):
        done = self.cluster.cyme("wait", "release", release, "-a", "shop", "--group", "default")
        text = f"verdict {done.returncode} on {release}: {done.stdout}{done.stderr}"
        self.expect(done.returncode == exit_code, text.strip())

    def _undo(self):
        self.cluster.kubectl("rollout", "undo", WORKERS)
        self.cluster.settle(3, self.release)

    # --- what happens ---------------------------------------------------------------------------

    def update(self):
        self.release = f"v{int(self.release[1:]) + 1}"
        self.cluster.set_image(self.release)
        self.cluster.settle(3, self.release)
        self._verdict(self.release, 0)

    def scale(self):
        for replicas in (1, 6, 1, 3):
            self.cluster.kubectl("scale", WORKERS, f"--replicas={replicas}")
            self.cluster.settle(replicas, self.release)

    def kill_pod(self):
        run, pod = self._busy_pod()
        at = self.killed_at[pod.name] = time.time()
        assert pod.signal("KILL")
        self.causes.append((pod.name, at, at))
        self.cluster.kubectl("delete", "pod", pod.name)
        again = self.cluster.until(lambda: self.ledger.runs(id=run.id)[1:])[0]
        back_s = again.start - at
        self.expect(back_s <= BACK_S, f"the task of {pod.name} ran again after {back_s:.0f} s")
        self.cluster.settle(3, self.release)

    def cut_pod(self):
        (_, pod), began = self._busy_pod(), time.time()
        self.cut_pods.add(pod.name)
        port = urlsplit(self.site.env["CELERY_BROKER_URL"]).port
        self.site.network.close_port(pod.host, self.site.node, port)  # the probes still arrive
        self.cluster.until(lambda: time.time() > began + CUT_S)
        self.site.network.heal()
        healed = time.time()
        self.cluster.until(lambda: self.ledger.runs(pod=pod.name)[-1].start > healed)
        self.causes.append((pod.name, began, time.time()))
        text = f"{pod.name} worked {time.time() - healed:.0f} s after the cut"
        self.expect(not pod.exit_codes, f"{text}, with {len(pod.exit_codes)} restarts")
        self.cluster.settle(3, self.release)

    def restart_watch(self, *, kills=False):
        began = time.time()
        pod = self.cluster.watch()
        if kills:
            assert pod.signal("KILL")
        self.cluster.kubectl("delete", "pod", pod.name)
        self.cluster.until(self.cluster.watch)
        self.unwatched.append(Span(began, time.time()))

    def kill_watch(self):
        self.restart_watch(kills=True)

    def ship_broken_image(self):
        good = self.cluster.pods()
        self.cluster.set_image("broken")
        self.cluster.until(lambda: any(it.exit_codes for it in set(self.cluster.pods()) - {*good}))
        left = sum(not each.is_deleted for each in good)
        self.expect(left == 3, f"the broken image left {left} of 3 pods")
        self._undo()

    def ship_failing_tasks(self):
        began = time.time()
        self.cluster.set_image("failing")
        self._verdict("failing", 1)
        self._undo()
        self.causes += [(word, began, time.time()) for word in ("shop.work", "(failing)")]

    # --- the comparison -------------------------------------------------------------------------

    def ask_as_keda(self):
        _, scaled, *_ = yaml.safe_load_all((EXAMPLES / "keda.yaml").read_text())
        trigger = scaled["spec"]["triggers"][0]["metadata"]
        url = urlsplit(trigger["url"])
        endpoints = f"endpoints/{url.hostname.partition('.')[0]}"
        headers = {"Host": url.netloc, "Authorization": f"Bearer {self._token}"}

        def answer():
            address = self.cluster.api("GET", endpoints)["subsets"][0]["addresses"][0]["ip"]
            status, body = self.site.get(address, url.port, f"{url.path}?{url.query}", headers)
            assert status in {200, 503}, body
            return status == 200 and json.loads(body)

        wanted = self.cluster.until(answer)[trigger["valueLocation"]]
        self.expect(1 <= wanted <= 6, f"KEDA's request gets {wanted} workers")

    def compare_tasks(self, sent):
        deadline = time.time() + SLOW_S / 2
        self.cluster.until(lambda: sent <= self.ledger.ended() or time.time() > deadline)
        lost = sorted(sent - self.ledger.ended())
        self.expect(sent and not lost, f"{len(lost)} of {len(sent)} tasks are lost {lost[:5]}")
        harmed = {*self.killed_at, *self.cut_pods}
        starts = Counter(each.id for each in self.ledger.runs() if each.pod not in harmed)
        twice = [each for each, times in starts.items() if times > 1]
        self.expect(not twice, f"{len(twice)} tasks ran twice on healthy pods {twice[:5]}")
        most = self.ledger.most_at_once("shop.call_api", self.killed_at)
        self.expect(most == 2, f"{most} tasks ran at once under a limit of 2")
        pods = [it for it in self.cluster.kubelet.pods.values() if it.name not in harmed]
        pods = [it for it in pods if not it.name.startswith(WATCH)]
        ends = {it.name: it.exit_codes for it in pods if not it.image.endswith("broken")}
        usual = ([], [0], [143])  # the last is a TERM during the imports
        crashed = {name: codes for name, codes in ends.items() if codes not in usual}
        self.expect(not crashed, f"{len(crashed)} of {len(ends)} healthy pods crashed {crashed}")

    def compare_schedule(self):
        dues = sorted(each.due for each in self.ledger.runs(task="shop.report") if each.end)
        gaps = Counter()
        for due, later in pairwise(dues):
            gap_s = round(later - due)
            is_unwatched = any(due + PERIOD_S in it and later in it for it in self.unwatched)
            if gap_s > PERIOD_S and is_unwatched:  # the rule 'missed = once'
                show(f"one run replaced {gap_s // PERIOD_S} that were due while no watch ran")
            else:
                gaps[gap_s] += 1
        is_current = time.time() - dues[-1] < 2 * PERIOD_S
        self.expect(set(gaps) == {PERIOD_S} and is_current, f"gaps of the periodic runs: {gaps}")

    def compare_alerts(self):
        done = self.cluster.cyme("events", "--kind", "alert.firing", "-o", "json")
        assert done.returncode == 0, done.stderr
        alerts = json.loads(done.stdout)["items"]
        show(f"{len(alerts)} alerts")
        for alert in alerts:
            at = datetime.fromisoformat(alert["at"]).timestamp()
            words = (word for word, began, end in self.causes if began <= at <= end + ALERT_LAG_S)
            self.expect(any(word in str(alert) for word in words), f"alert: {alert}")


def steps_of(day):
    faults = [day.scale, day.kill_pod, day.cut_pod, day.restart_watch, day.kill_watch]
    steps = [day.update] * ROUNDS + faults * max(1, ROUNDS // 4)
    steps += [day.ship_broken_image, day.ship_failing_tasks]
    random.Random(SEED).shuffle(steps)
    return steps


@pytest.mark.parametrize("broker", [REDIS, RABBITMQ])
def test_three_replicas_get_through_a_day(site, broker):
    cluster = Kubernetes(site)
    cluster.start(broker)
    cluster.kubectl("apply", "--dry-run=server", "-f", "branch/kubernetes.yaml")
    day = Day(cluster)
    cluster.until(lambda: site.ledger.ended(task="shop.report"))
    sender = site.serve("sent", sys.executable, "-m", "tests.system.platforms.sender", SEED)
    cluster.until(lambda: len(site.ledger.ended(task="shop.work")) >= 50)
    for step in steps_of(day):
        show(step.__name__)
        step()
    day.ask_as_keda()
    sender.terminate()
    assert sender.wait(SLOW_S) == 0
    day.compare_tasks(set((site.room / "sent.log").read_text().split()))
    day.compare_schedule()
    day.compare_alerts()
    assert not day.wrong
