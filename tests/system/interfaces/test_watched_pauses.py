"""A pause reaches plain and attached workers, and outlasts its watch."""

import time

import pytest
from kombu import Exchange, Queue

from tests.brokers.stored_rules import stored_pauses
from tests.brokers.tasks.ground import celery_app
from tests.inside.attached.workers import attached_worker
from tests.system.interfaces.test_attached_rules import Watch
from tests.waiting import eventually

pytestmark = [pytest.mark.soak, pytest.mark.timeout(300)]

#: Its queue has a declaration that a name alone does not give.
PLAIN = """
from kombu import Exchange, Queue

app.conf.task_queues = [
    Queue("mail", Exchange("post", "topic"), "mail.#", max_priority=5),
    Queue("orders", routing_key="orders"),
]
"""
ATTACHED = f"{PLAIN}import cyme.attach"


def declarations(worker):
    return {each["name"]: each for each in worker.ask("active_queues")}


def test_a_watch_with_an_empty_disk_resumes_all_workers(start_branch, room, empty_broker_url):
    url, old = empty_broker_url, Watch(start_branch, empty_broker_url, "old")

    def groups(watch):
        return {(each["name"], len(each["workers"])) for each in watch.rows("groups")}

    with attached_worker(url, room, "-Q", "mail,orders", code=PLAIN) as plain:
        before = declarations(plain)
        eventually(lambda: groups(old) == {("mail+orders", 1)} and old.rows("queues"), 60)
        assert plain.node in old.cyme("pause", "mail", "-a", "watched").err
        eventually(lambda: "mail" not in declarations(plain), 60)
        eventually(lambda: stored_pauses(url, "watched")["mail"]["taken"], 60)
        old.branch.stop()
        with celery_app(url) as app:
            queue = Queue("mail", Exchange("post", "topic"), "mail.#", max_priority=5)
            app.send_task("note", ["late"], queue=queue, routing_key="mail.a", ignore_result=True)
        with attached_worker(url, room, "-Q", "mail,orders", code=ATTACHED) as attached:
            new = Watch(start_branch, url, "new")
            eventually(lambda: groups(new) == {("mail+orders", 2)}, 60)
            time.sleep(3)  # a worker that ignored the pause would take the task in this time
            assert new.branch.member("/watched/queues/mail/stats", "depth") == 1
            assert new.branch.member("/watched/wanted?wait_under=1s", "wanted") <= 2
            assert "ran late" not in plain.log + attached.log
            new.cyme("resume", "mail", "-a", "watched")
            eventually(lambda: "ran late" in plain.log + attached.log, 60)
            eventually(lambda: declarations(plain) == before == declarations(attached), 60)
            eventually(lambda: not stored_pauses(url, "watched")["mail"]["taken"], 60)
            assert groups(new) == {("mail+orders", 2)}
