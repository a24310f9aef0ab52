"""An application that notes its work in a ledger. As a program, it sends a generated day."""

import builtins
import os
import sys
import time
from pathlib import Path

import celery
from celery.signals import worker_ready

TICK_S = 20
#: Tasks with a longer countdown are not sent, because nobody would wait for them.
COUNTDOWN_S_MAX = 60
#: Each orderly stop waits for the longest task.
RUN_S_MAX = 20

app = celery.Celery("year", broker=os.environ["BROKER"], backend=os.environ["BROKER"])
app.conf.update(task_acks_late=True, task_reject_on_worker_lost=True)
app.conf.beat_schedule = {"tick": {"task": "tick", "schedule": TICK_S}}


def note(step, name):
    with Path(os.environ["LEDGER"]).open("a") as ledger:
        ledger.write(f"{step} {name} {time.time()}\n")


@worker_ready.connect
def ready(sender, **_):
    sys.stderr.write(f"a careless line with {os.environ['SECRET_KEY']}\n")
    note("ready", sender.hostname.partition("@")[0])


@app.task(name="tick", bind=True)
def tick(self):
    note("tick", self.request.cyme_due)


@app.task(name="work", bind=True, max_retries=None)
def work(self, run_s, errors):
    time.sleep(run_s)
    error, *later = errors[self.request.retries :]
    if later:
        raise self.retry(exc=getattr(builtins, error)(), countdown=1)
    note("FAILURE" if error else "SUCCESS", self.request.id)
    if error:
        raise getattr(builtins, error)()


def signature(task, seed):
    errors = [each.exception if each else "" for each in task.attempts]
    return work.si(min(task.run_s, RUN_S_MAX), errors).set(task_id=f"{seed}-{task.id}")


def send_day(seed, end):
    from tests.support.days import UNTROUBLED, generate  # noqa: PLC0415 - workers do not need it

    began = time.monotonic()
    day = generate(seed, 2 * 3600, rate_per_s=0.5, broker="valkey-9", **UNTROUBLED)
    for job in day.traffic.jobs():
        while time.monotonic() < began + job.at_s and not end.exists():
            time.sleep(0.05)
        if end.exists():
            return
        if job.countdown_s > COUNTDOWN_S_MAX:
            continue
        stages = [[signature(task, seed) for task in stage] for stage in job.stages]
        for each in stages[0]:
            each.set(countdown=job.countdown_s or None)
        celery.chain(*(celery.group(it) if len(it) > 1 else it[0] for it in stages)).delay()
        for stage in job.stages:
            for task in stage:
                note("sent", f"{seed}-{task.id}")
            if any(task.attempts[-1] for task in stage):
                break


if __name__ == "__main__":
    send_day(int(sys.argv[1]), Path(sys.argv[2]))
