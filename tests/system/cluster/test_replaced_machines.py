"""A group of three replaces a machine six times under a generated day, and nobody tidies up.

Each way in which a machine goes comes twice. ``CYME_TEST_SEED`` chooses another day,
``CYME_TEST_ROUNDS`` a longer run, and ``-s`` shows the figures.
"""

# ruff: noqa: T201 - the figures are the point of the run

import os
import time
from datetime import datetime
from itertools import cycle, pairwise

import pytest

from tests.system.autoscaling import APPS, Group
from tests.system.shipped import company as open_company
from tests.waiting import eventually

pytestmark = [pytest.mark.soak, pytest.mark.redis, pytest.mark.timeout(5400)]

SEED = int(os.environ.get("CYME_TEST_SEED", "6100"))
ROUNDS = int(os.environ.get("CYME_TEST_ROUNDS", "6"))
#: Each way in which a machine goes, and the seconds within which its workers are back.
BACK_S = {"power-off": 20, "power cut": 75, "leave": 0}
TICK_S = 20
#: The history may lack this much around a power cut: the last minute, and the time to notice it.
GAP_S = 90


def moment(text):
    return (
        float(text) if text.replace(".", "").isdigit() else datetime.fromisoformat(text).timestamp()
    )


def await_workers(group, instances, since):
    """Return when the last of some instances has got a new worker."""

    def starts():
        times = (group.ledger(each["app"], "ready")[each["name"]] for each in instances)
        return [next((at for at in each if at > since), 0) for each in times]

    eventually(lambda: all(starts()), 300)
    return max(starts())


def replace_machine(group, how):
    """Replace the oldest machine with a worker; return the seconds until its workers were back."""
    instances, began = group.laptop.items("instances"), time.time()
    name = next(it for it in group.machines if any(each["branch"] == it for each in instances))
    gone_at, own = group.remove(name, how), [each for each in instances if each["branch"] == name]
    group.fill()
    back_s = await_workers(group, own, began) - gone_at
    print(
        f"{time.strftime('%X')} {how} of {name}: {len(own)} back after {back_s:.0f} s", flush=True
    )
    return back_s


def lose_all_and_restore(group):
    """Return the period without a cluster."""
    instances, began = group.laptop.items("instances"), time.time()
    backup = group.company.out / "backup"
    group.company.run("cyme", "backup", backup)
    for name in list(group.machines):
        group.remove(name, "power cut")
    print(group.boot("restore", backup))
    group.fill()
    ended = await_workers(group, instances, began)
    print(f"from the backup to the last worker: {ended - began:.0f} s", flush=True)
    return began, ended


def unfinished(group, app):
    return group.ledger(app, "sent").keys() - group.ledger(app, "SUCCESS", "FAILURE").keys()


def faults_of_schedule(group, app, outage):
    due = sorted(map(moment, group.ledger(app, "tick")))
    print(f"{app}: {len(due)} periodic runs")
    for earlier, later in pairwise(due):
        is_in_outage = outage[0] < earlier + TICK_S and later - TICK_S < outage[1]
        if later - earlier > 1.5 * TICK_S and not is_in_outage:
            yield f"{app} has no periodic run between {earlier} and {later}"


def faults_of_history(group, app, allowed_s):
    history, first = group.history(app), min(group.ledger(app, "sent").values())[0]
    states = {each["uuid"]: each["state"] for each in history["items"]}
    periods = [(moment(it["since"]), moment(it["until"])) for it in history["missing_periods"]]
    named_s = sum(max(0, until - max(since, first)) for since, until in periods)
    ended = group.ledger(app, "SUCCESS", "FAILURE")
    failed = group.ledger(app, "FAILURE")
    wrong = [it for it in ended if states.get(it) != ("FAILURE" if it in failed else "SUCCESS")]
    twice = sum(len(each) > 1 for each in ended.values())
    print(f"{app}: {len(ended)} tasks, {twice} twice, {len(wrong)} not so in the history")
    print(f"{app}: the history names {named_s:.0f} s", *history["missing_periods"], sep="\n")
    for each in wrong:
        if not any(since <= ended[each][-1] <= until for since, until in periods):
            yield f"the history has {states.get(each)} for {each}, which ended at {ended[each]}"
    if len(states) != len(history["items"]):
        yield f"the history of {app} lists a task twice"
    if named_s > allowed_s:
        yield f"the history of {app} lacks {named_s:.0f} s"


def test_no_machine_of_the_first_day_is_needed(tmp_path):
    with open_company(tmp_path) as company:
        group, faults, cuts = Group(company), [], 0
        group.begin()
        group.start_traffic(SEED)
        for number, how in zip(range(ROUNDS), cycle(BACK_S)):
            if (back_s := replace_machine(group, how)) > BACK_S[how]:
                faults.append(f"after a {how}, the workers needed {back_s:.0f} s")
            cuts += how == "power cut"
            if number % 7 == 1:
                group.deploy("shop" if number % 2 else "mail")
            if number == ROUNDS // 3:
                company.run("cyme", "rotate-secret", "--yes")
                group.renew_token()
            if number == ROUNDS // 2:
                outage = lose_all_and_restore(group)
        group.end_traffic()
        eventually(lambda: not any(unfinished(group, app) for app in APPS), 300)
        for app in APPS:
            faults += faults_of_schedule(group, app, outage)
            faults += faults_of_history(group, app, (cuts + 1) * GAP_S + outage[1] - outage[0])
        print(*faults, company.laptop.run("cyme", "why").stdout, sep="\n")
        assert "releases" in company.run("cyme", "get", "audit", "--limit=1000")
        company.run("cyme", "status")
        assert not faults
