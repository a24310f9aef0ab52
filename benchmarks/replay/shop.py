"""The application whose events are recorded."""

from celery import Celery

NAMES = ("shop.mail", "shop.charge", "shop.index", "shop.resize")

#: One of this many tasks fails.
FAILS_EVERY = 101

app = Celery("shop", set_as_current=False)
app.conf.update(task_default_queue="replay", task_ignore_result=True)


def work(order: int, customer: str) -> str:
    if order % FAILS_EVERY == FAILS_EVERY - 1:
        raise ValueError(f"order {order} has no address")
    return customer


for name in NAMES:
    app.task(name=name, shared=False)(work)  # the other benchmarks use these names too
