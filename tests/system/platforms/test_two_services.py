"""Two services with three Deployments each share a broker and a watch. A ledger is the reference.

``CYME_TEST_SEED`` chooses the traffic. ``-s`` shows the figures.
"""

import json
import os
import sys
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from threading import Event
from typing import NamedTuple

import pytest

from tests.support.days import Span
from tests.system.marks import RABBITMQ, REDIS
from tests.system.platforms.kubernetes import Kubernetes, needs_kubernetes
from tests.system.platforms.services import APPS, DEPLOYMENTS, Deployment, billing_manifest
from tests.system.platforms.sites import SLOW_S
from tests.system.platforms.test_kubernetes import ALERT_LAG_S, show

SEED = int(os.environ.get("CYME_TEST_SEED", "7530"))
KEDA_PERIOD_S = 5
#: A group may want more workers than it has from this wait on, which is a third of its bound.
BEHIND_S = 10
#: Cyme counts a pod for this long after its end, until its next survey.
SURVEY_S = 20

BROKEN = Deployment("shop", "mail")
FLOODED = Deployment("billing", "default")
STOPPED = (Deployment("shop", "reports"), Deployment("billing", "mail"))
#: What the token of an app reads.
LISTS = ("workers", "groups", "releases", "failures", "tasks", "vitals", "performance")

pytestmark = [pytest.mark.soak, pytest.mark.timeout(3600), needs_kubernetes]


class Answer(NamedTuple):
    """What KEDA's request got, and the pods of the Deployment at that time."""

    deployment: Deployment
    at: float
    wanted: int
    pods: frozenset


class Scene:
    """Collects what is wrong, so that one long run shows all of it."""

    def __init__(self, cluster):
        self.cluster, self.site, self.ledger = cluster, cluster.site, cluster.site.ledger
        self.wrong, self.answers = [], []
        self.replicas = dict.fromkeys(DEPLOYMENTS, 1)
        self._scale(DEPLOYMENTS[0], 2)
        #: Each is the app of a true alert, a word that it contains, and the period of its cause.
        self.causes = []
        self.is_over = Event()
        self._tokens = {app: self._cyme("token", "create", app, "-a", app).strip() for app in APPS}

    def expect(self, is_right, text):
        show(text if is_right else f"WRONG: {text}")
        self.wrong += [] if is_right else [text]

    def _cyme(self, *words):
        done = self.cluster.cyme(*words)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def _ask(self, app, path):
        """Return the reply that an app's token gets; None while the watch cannot answer."""
        watch = self.cluster.watch()
        if watch is None:
            return None
        token = self._tokens[app]
        headers = {"Host": "shop-watch.default.svc", "Authorization": f"Bearer {token}"}
        status, body = self.site.get(watch.host.address, 8000, path, headers)
        assert status in {0, 200, 503}, (path, body)
        return json.loads(body) if status == 200 else None

    def _read(self, app, path):
        (reply,) = self.cluster.until(lambda: (it := self._ask(app, path)) is not None and [it])
        return reply

    def ask_as_keda(self):
        while not self.is_over.wait(KEDA_PERIOD_S):
            for each in DEPLOYMENTS:
                path = f"/{each.app}/wanted/?wait_under=30s&group={each.group}"
                if reply := self._ask(each.app, path):
                    pods = frozenset(pod.name for pod in self.cluster.pods(each.name))
                    self.answers.append(Answer(each, time.time(), reply["wanted"], pods))
                    with (self.site.room / "wanted.log").open("a") as log:  # to explain a fault
                        print(time.strftime("%X"), each.name, len(pods), reply, file=log)

    def _set_image(self, release, deployments):
        image = self.site.build("workers", release)
        names = [f"deployment/{each.name}" for each in deployments]
        self.cluster.kubectl("set", "image", *names, f"worker={image}")

    def _scale(self, deployment, replicas):
        self.cluster.kubectl("scale", f"deployment/{deployment.name}", f"--replicas={replicas}")
        self.replicas[deployment] = replicas

    def _settle(self, release, deployments):
        for each in deployments:
            self.cluster.settle(self.replicas[each], release, each.name)

    def _verdict(self, release, deployment):
        path = f"/{deployment.app}/verdict/?release={release}&group={deployment.group}"
        return self._read(deployment.app, path)["verdict"]

    def _await_verdict(self, release, deployment, exit_code):
        # The command would end with the pod of a watch that restarts, and each call is costly.
        while_open = ("absent", "pending")
        deadline = time.time() + SLOW_S
        while self._verdict(release, deployment) in while_open and time.time() < deadline:
            self.is_over.wait(2)
        self._expect_exit(release, deployment.app, exit_code, "--group", deployment.group)

    def _expect_exit(self, release, app, exit_code, *options):
        done = self.cluster.cyme("wait", "release", release, "-a", app, *options)
        text = f"verdict {done.returncode} in {app}: {done.stdout}{done.stderr}"
        self.expect(done.returncode == exit_code, text.strip())

    def _restart_watch(self, *, kills):
        pod = self.cluster.watch()
        if kills:
            assert pod.signal("KILL")
        self.cluster.kubectl("delete", "pod", pod.name)
        self.cluster.until(self.cluster.watch)

    def _await_answers(self, rounds):
        count = len(self.answers) + rounds * len(DEPLOYMENTS)
        self.cluster.until(lambda: len(self.answers) >= count)

    def _wanted(self, deployment):
        return next(it.wanted for it in reversed(self.answers) if it.deployment == deployment)

    # --- what happens ---------------------------------------------------------------------------

    def roll_out_together(self):
        """The watch is killed while the new workers start."""
        self._set_image("v2", DEPLOYMENTS)
        self.cluster.until(lambda: self.ledger.runs(release="v2"))
        self._restart_watch(kills=True)
        for each in DEPLOYMENTS:
            self._await_verdict("v2", each, 0)
        self._settle("v2", DEPLOYMENTS)
        for app in APPS:
            self._expect_exit("v2", app, 0)

    def roll_out_in_turn(self):
        """Each step has one Deployment of each service, and another group in each."""
        shop, billing = DEPLOYMENTS[:3], DEPLOYMENTS[3:]
        waiting = set(DEPLOYMENTS)
        for step in zip(shop, (*billing[1:], billing[0]), strict=True):
            self._set_image("v3", step)
            for each in step:
                self._await_verdict("v3", each, 0)
            waiting -= set(step)
            verdicts = {each.name: self._verdict("v3", each) for each in waiting}
            self.expect(set(verdicts.values()) <= {"absent"}, f"not reached by v3: {verdicts}")
        self._settle("v3", DEPLOYMENTS)

    def break_one_group(self):
        """All get one image. It breaks a task in one group, and a busier group runs it well."""
        began, release = time.time(), f"fails-in-{BROKEN.name}"
        self._set_image(release, DEPLOYMENTS)
        for each in sorted(DEPLOYMENTS, key=lambda each: each != BROKEN):
            self._await_verdict(release, each, int(each == BROKEN))
        for app in APPS:
            self._expect_exit(release, app, int(app == BROKEN.app))
        self.cluster.kubectl("rollout", "undo", f"deployment/{BROKEN.name}")
        self._settle("v3", [BROKEN])
        self._settle(release, set(DEPLOYMENTS) - {BROKEN})
        self.causes.append((BROKEN.app, "shop.work", began, time.time()))

    def scale_to_zero_and_back(self):
        """The watch restarts while the groups have no worker."""
        began = time.time()
        for each in STOPPED:
            self._scale(each, 0)
        self.cluster.until(lambda: not any(self.cluster.pods(each.name) for each in STOPPED))
        self._await_answers(4)
        self._restart_watch(kills=False)
        self._await_answers(8)
        for each in STOPPED:
            wanted = self._wanted(each)
            self.expect(wanted >= 1, f"{each.name} has a backlog and no pod, and wants {wanted}")
            self._scale(each, 1)
        back = time.time()
        for each in STOPPED:
            self.cluster.until(lambda each=each: self._has_caught_up(each, back))
            self.causes.append((each.app, each.queue, began, time.time()))

    def flood_one_group(self):
        began = time.time()
        self.site.send("export", 2, times=60, queue=FLOODED.queue)
        # The average run time rises slowly, so Cyme may need most of the bound of 30 seconds.
        self._await_answers(7)
        wanted = self._wanted(FLOODED)
        self.expect(wanted > 1, f"{FLOODED.name} has a minute of work, and wants {wanted}")
        self._scale(FLOODED, min(wanted, 3))
        self.cluster.until(lambda: self._has_caught_up(FLOODED, began + 5))
        self._settle(f"fails-in-{BROKEN.name}", [FLOODED])
        self.causes.append((FLOODED.app, FLOODED.queue, began, time.time()))

    # --- the comparison -------------------------------------------------------------------------

    def _sent(self):
        lines = (self.site.room / "sent.log").read_text().split("\n")[:-1]
        return {uuid: (name, float(at)) for uuid, name, at in map(str.split, lines)}

    def _has_caught_up(self, deployment, moment):
        sent = self._sent().items()
        later = {uuid for uuid, (name, at) in sent if name == deployment.name and at > moment}
        return later & self.ledger.ended()

    def compare_wanted(self):
        """A group with tasks wants a worker. Only its own backlog lets it want more than it has."""
        sent, late = self._sent(), {}
        for run in self.ledger.runs():
            name, at = sent.get(run.id, ("", run.start))
            if run.start - at > BEHIND_S:
                late.setdefault(name, []).append(Span(at - BEHIND_S, run.start + SURVEY_S))
        for deployment in DEPLOYMENTS:
            own = [each for each in self.answers if each.deployment == deployment]
            wrong = []
            for answer in own:
                lately = Span(answer.at - SURVEY_S, answer.at + 1)
                pods = max(len(each.pods) for each in own if each.at in lately)
                is_behind = any(answer.at in each for each in late.get(deployment.name, ()))
                if answer.wanted < 1 or (answer.wanted > max(1, pods) and not is_behind):
                    wrong.append((time.strftime("%X", time.localtime(answer.at)), answer.wanted))
            counts = dict(sorted(Counter(each.wanted for each in own).items()))
            text = f"{deployment.name} wanted {counts}, of which {len(wrong)} wrongly {wrong[:9]}"
            self.expect(own and not wrong, text)

    def compare_alerts(self):
        alerts = json.loads(self._cyme("events", "--kind", "alert.firing", "-o", "json"))["items"]
        show(f"{len(alerts)} alerts")
        for alert in alerts:
            at = datetime.fromisoformat(alert["at"]).timestamp()
            is_true = any(
                app == alert["app"] and word in alert["reason"] and began <= at <= end + ALERT_LAG_S
                for app, word, began, end in self.causes
            )
            self.expect(is_true, f"alert of {alert['app']} at {alert['at']}: {alert['reason']}")

    def compare_tasks(self):
        sent, deadline = self._sent(), time.time() + SLOW_S / 2
        self.cluster.until(lambda: sent.keys() <= self.ledger.ended() or time.time() > deadline)
        lost = sent.keys() - self.ledger.ended()
        self.expect(sent and not lost, f"{len(lost)} of {len(sent)} tasks are lost")
        most = {app: self.ledger.most_at_once("shop.call_api", {}, app) for app in APPS}
        self.expect(most["shop"] == 2 < most["billing"], f"only shop has a limit of 2: {most}")
        for app in APPS:
            rows = json.loads(self._cyme("get", "tasks", "-a", app, "--limit=10000", "-o", "json"))
            listed = {each["uuid"] for each in rows["items"]}
            runs = [each for each in self.ledger.runs() if each.id in listed]
            foreign = [each.id for each in runs if not each.pod.startswith(app)]
            text = f"{app} lists {len(runs)} tasks, {len(foreign)} of them foreign {foreign[:3]}"
            self.expect(runs and not foreign, text)

    def _whole_diagnosis(self, app):
        """A busy machine may not answer in time, and Cyme then says that it cannot tell."""
        diagnosis = self._read(app, "/cluster/why/")
        return diagnosis["is_whole"] and diagnosis

    def compare_views(self):
        for app, other in (APPS, APPS[::-1]):
            replies = {name: self._read(app, f"/cluster/{name}/") for name in LISTS}
            replies["why"] = self.cluster.until(lambda app=app: self._whole_diagnosis(app))
            replies["events"] = self._read(app, "/events/?limit=1000&follow=0")
            (self.site.room / f"seen-by-{app}.json").write_text(json.dumps(replies, indent=1))
            others = [each for each in DEPLOYMENTS if each.app == other]
            signs = (f'"{other}"', *(f"@{each.name}" for each in others))
            signs += tuple(f'"queue": "{each.queue}"' for each in others)
            shown = {name for name in replies for it in signs if it in json.dumps(replies[name])}
            self.expect(not shown, f"the token of {app} sees {other} in {sorted(shown)}")
            groups = {each["name"]: len(each["workers"]) for each in replies["groups"]}
            pods = {it.group: count for it, count in self.replicas.items() if it.app == app}
            self.expect(groups == pods, f"the groups of {app} have {groups} workers")
            basis, count = replies["why"]["basis"], sum(pods.values())
            text = f"the diagnosis of {app} counts {basis['plain']} of its {count} workers"
            self.expect(basis["workers"] <= basis["plain"] == count, text)

    def compare_retry(self):
        began = time.time()
        self._cyme("retry", "-a", "billing", "--since", "1d", "--yes")
        self._await_answers(3)
        again = [each for each in self.ledger.runs() if each.start > began]
        apps = Counter(it.pod.partition("-")[0] for it in again if it.task != "shop.report")
        self.expect(set(apps) == {"billing"}, f"a retry in billing ran {dict(apps)}")


@pytest.mark.parametrize("broker", [REDIS, RABBITMQ])
def test_two_services_stay_apart_through_a_day(site, broker):
    cluster = Kubernetes(site)
    cluster.start(broker)
    manifest = billing_manifest((site.project / "kubernetes.yaml").read_text())
    (site.project / "billing.yaml").write_text(manifest)
    cluster.kubectl("apply", "--validate=strict", "-f", "billing.yaml")
    cluster.until(lambda: cluster.cyme("get", "groups", "-a", "billing").stdout.count("v1") == 3)
    scene = Scene(cluster)
    sender = site.serve("sent", sys.executable, "-m", "tests.system.platforms.services", SEED)
    keda = site.stack.enter_context(ThreadPoolExecutor(1)).submit(scene.ask_as_keda)
    site.stack.callback(scene.is_over.set)
    cluster.until(lambda: len(site.ledger.ended()) >= 700)
    for step in (
        scene.roll_out_together,
        scene.roll_out_in_turn,
        scene.break_one_group,
        scene.scale_to_zero_and_back,
        scene.flood_one_group,
        scene.compare_views,
    ):
        show(step.__name__)
        step()
    scene.compare_wanted()
    sender.terminate()
    assert sender.wait(SLOW_S) == 0
    scene.compare_tasks()
    scene.compare_alerts()
    scene.compare_retry()
    scene.is_over.set()
    keda.result()
    assert not scene.wrong
