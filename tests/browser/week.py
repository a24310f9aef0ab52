"""A made-up week of a shop: 30 task names, a daily rhythm, five releases, and four faults."""

import math
import random
import time
from typing import NamedTuple
from uuid import UUID

from cyme.branch.directory import DATABASE_FILE
from cyme.models.records import App, Release, ReleaseKind, ReleaseState, Revision
from cyme.store.database.store import Database
from cyme.watching.performance.runs import FIRST_CODE, Run, Series
from tests.watching.history.tasks import task, writer

HOUR_S = 3600
WEEK_H = 168
MB = 1024**2

#: How many hours ago each release of the shop began, and how it ended.
RELEASES = {
    39: (200, ReleaseState.DONE),
    40: (131, ReleaseState.DONE),
    41: (86, ReleaseState.REVERTED),
    42: (62, ReleaseState.DONE),
    43: (17, ReleaseState.DONE),
}
FAULTY_RELEASE = 43

POOLS = {"shop": "prefork", "billing": "threads", "feeds": "gevent"}

#: A name may be any text.
ODD_NAME = "../feeds/<b>pull</b>?all=1&x=%2F #é"


class Habit(NamedTuple):
    """The usual run of a name. It takes its processor time and its idle time."""

    runs_an_hour: float
    idle_s: float
    cpu_s: float
    peak_mb: float = 0.0
    kept_mb: float = 0.0
    failing: float = 0.002


HABITS = {
    "shop.orders.export": Habit(14, 0.5, 0.9, 22, failing=0.02),
    "shop.orders.place": Habit(30, 0.12, 0.03, 1.5),
    "shop.orders.cancel": Habit(3, 0.09, 0.02),
    "shop.payments.charge": Habit(24, 0.38, 0.02, failing=0.03),
    "shop.payments.refund": Habit(2, 0.6, 0.02),
    "shop.prices.recalculate": Habit(12, 0.03, 0.21, 6),
    "shop.images.thumbnail": Habit(16, 0.08, 0.55, 48),
    "shop.images.optimize": Habit(4, 0.1, 2.4, 95),
    "shop.search.index_product": Habit(18, 0.06, 0.04, 3),
    "shop.search.rebuild": Habit(0.2, 35, 48, 180),
    "shop.mail.confirmation": Habit(20, 0.3, 0.015),
    "shop.mail.newsletter": Habit(3, 1.9, 0.3, 12),
    "shop.mail.password_reset": Habit(2, 0.28, 0.01),
    "shop.stock.reserve": Habit(20, 0.02, 0.004),
    "shop.stock.sync": Habit(4, 3.1, 0.4, 17),
    "shop.carts.expire": Habit(4, 0.2, 0.05, 2),
    "shop.shipping.label": Habit(6, 0.9, 0.12, 8),
    "shop.shipping.track": Habit(8, 0.45, 0.01),
    "shop.reviews.moderate": Habit(2, 0.05, 0.33, 30),
    "shop.reports.sales": Habit(1, 6, 4.5, 64),
    "shop.users.forget": Habit(0.5, 1.2, 0.1, 4),
    "shop.sessions.clean": Habit(2, 0.04, 0.006),
    "shop.cache.warm": Habit(4, 0.15, 0.11, 9),
    "billing.invoices.render": Habit(6, 0.2, 0.8),
    "billing.invoices.send": Habit(6, 0.4, 0.02),
    "billing.taxes.report": Habit(1, 2.5, 1.1),
    "billing.reminders.send": Habit(2, 0.35, 0.02),
    "feeds.partners.push": Habit(8, 1.1, 0.02, failing=0.06),
    "feeds.rates.fetch": Habit(4, 0.25, 0.005),
    ODD_NAME: Habit(2, 0.7, 0.01),
}

#: What the faulty release changes.
FAULTS = {
    "shop.payments.charge": {"idle_s": 1.3},
    "shop.prices.recalculate": {"cpu_s": 0.8},
    "shop.orders.export": {"peak_mb": 300},
    "shop.search.index_product": {"kept_mb": 2},
}


def give_a_week(branch, busyness=1.0):
    """Give a running branch the apps, the releases and the history of the week."""
    for app, pool in POOLS.items():
        branch.put(f"/{app}/", pool=pool)
    export = "shop.orders.export"
    branch.put("/shop/queues/exports/")
    nightly = {"cron": "0 3 * * *", "queue": "exports", "is_enabled": False}
    branch.put("/shop/schedules/export/", task=export, **nightly)
    branch.stop()
    now = time.time()
    _write_releases(branch, now)
    chance = random.Random(7)
    runs = [run for name in HABITS for run in _runs_of(name, now, busyness, chance)]
    largest = max((run for run in runs if run.series.name == export), key=lambda r: r.peak_bytes)
    history = writer(branch.workers_directory.parent, kept_s=WEEK_H * HOUR_S)
    history.write([_task_of(largest)], now, runs=runs)
    history.close()
    branch.start()


def _write_releases(branch, now):
    url = f"sqlite:///{branch.directory / DATABASE_FILE}"
    database = Database(url, branch_id=branch.name, backup_dir=branch.directory)
    database.open()
    try:
        shop = next(each for each in database.load() if type(each) is App and each.name == "shop")
        releases = [
            Release(
                app=shop.name,
                name=str(number),
                kind=ReleaseKind.DEPLOY,
                by="anna",
                before=Revision(spec=shop.spec),
                after=Revision(spec=shop.spec),
                app_created_at=shop.created_at,
                app_stamp=shop.stamp,
                is_declared=True,
                state=state,
                stamp=shop.stamp,
                created_at=now - hours * HOUR_S,
                updated_at=now - hours * HOUR_S,
            )
            for number, (hours, state) in RELEASES.items()
        ]
        database.write(releases, timeout_s=10.0)
    finally:
        database.close(timeout_s=10.0)


def _runs_of(name, now, busyness, chance):
    app = "feeds" if name == ODD_NAME else name.partition(".")[0]
    usual = HABITS[name]
    faulty = usual._replace(**FAULTS.get(name, {}))
    at = now - WEEK_H * HOUR_S
    runs_a_second = usual.runs_an_hour * busyness / HOUR_S
    while (at := at + chance.expovariate(runs_a_second * _load(now - at))) < now:
        release = _release_at((now - at) / HOUR_S) if app == "shop" else FIRST_CODE
        habit = faulty if release == FAULTY_RELEASE else usual
        cpu_s = habit.cpu_s * chance.lognormvariate(0, 0.25)
        has_memory = POOLS[app] == "prefork"
        yield Run(
            Series(app, name, release),
            str(UUID(int=chance.getrandbits(128), version=4)),
            at,
            has_failed=chance.random() < habit.failing,
            wait_s=0.04 * _load(now - at) ** 2 * chance.lognormvariate(0, 0.7),
            run_s=cpu_s + habit.idle_s * chance.lognormvariate(0, 0.4),
            cpu_s=None if POOLS[app] == "gevent" else cpu_s,
            peak_bytes=_bytes(habit.peak_mb, chance) if has_memory else None,
            kept_bytes=_bytes(habit.kept_mb, chance) if has_memory else None,
        )


def _bytes(megabytes, chance):
    return round(megabytes * MB * chance.lognormvariate(0, 0.08))


def _load(ago_s):
    """Return how busy the shop was: 1 on average, and most at the present time of each day.

    A rhythm that followed the clock would give each run of the tests another week.
    """
    return 1 + 0.7 * math.cos(2 * math.pi * ago_s / (24 * HOUR_S))


def _release_at(hours_ago):
    return max(
        number
        for number, (hours, state) in RELEASES.items()
        if hours >= hours_ago and state is ReleaseState.DONE
    )


def _task_of(run):
    usage = {"cpu_s": run.cpu_s, "peak_bytes": run.peak_bytes, "kept_bytes": run.kept_bytes}
    return task(0, uuid=run.uuid, name=run.series.name, at=run.at, runtime_s=run.run_s, **usage)
