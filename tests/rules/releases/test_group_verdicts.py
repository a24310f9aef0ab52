"""How the verdicts of groups join, and which errors count for a group."""

import pytest

from cyme.models.records.merging import merged
from cyme.models.releases import has_gone_wrong, verdict_of
from cyme.models.releases.groups import histories_of
from cyme.values import replace
from cyme.watching.accounts.record import Accounts, Ending
from cyme.watching.accounts.samples import Sides
from cyme.watching.accounts.storage import decoded, encoded
from cyme.watching.performance.runs import Series
from cyme.watching.releases.rules.group_errors import GroupRuns, earlier_code, judged_in_group
from cyme.watching.releases.rules.verdicts import AppVerdicts
from tests.rules.releases.test_attached import FAILED, GOOD, ON_TRIAL, V1, record
from tests.rules.releases.test_noticing import had

CELERY = [had(1), had(2, reason="the group celery ran 20 tasks")]
BEHIND = [*CELERY, had(1, group="mail")]


def standing(known, *, empty=(), now=400.0, records=(GOOD, V1)):
    histories = histories_of(known)
    return AppVerdicts(records, histories, {name: name not in empty for name in histories}, now)


def with_mail(verdict, **fields):
    return [*BEHIND, had(2, verdict, "mail", **{"reason": "it is so"} | fields)]


VERDICTS = {
    "all are good": (standing(with_mail("good")), "good", "good", ""),
    "one has failed": (standing(with_mail("failed")), "failed", "failed", ""),
    "one is on trial": (standing(with_mail("pending")), "pending", "pending", ""),
    "one has failed while another is on trial": (
        standing([had(1), had(2, "pending"), had(1, group="mail"), had(2, "failed", "mail")]),
        "failed",
        "failed",
        "",
    ),
    "one got no task": (
        standing(with_mail("unknown")),
        "good",
        "failed",
        "in the group mail, it is so",
    ),
    "one may follow": (standing(BEHIND, now=300.0), "pending", "pending", ""),
    "it has not": (standing(BEHIND), "good", "pending", "the group mail runs v1"),
    "one is scaled to zero": (standing(BEHIND, empty=["mail"]), "good", "failed", "has no worker"),
    "one has another image": (
        standing([*CELERY, had(1, group="mail", label="m1")]),
        "good",
        "good",
        "",
    ),
    "only a new group has it": (
        standing([had(1), had(2, group="mail")]),
        "good",
        "pending",
        "celery runs v1",
    ),
    "it has changed the queues": (
        standing([had(1, group="mail"), had(2, group="mail+sms")], empty=["mail"]),
        "good",
        "good",
        "",
    ),
    "an earlier attempt has failed": (
        standing(
            with_mail("failed", is_taken_back=True, reached_at=0.0), records=[record(4, "v2")]
        ),
        "good",
        "pending",
        "the group mail runs v1",
    ),
    "no group is stored": (standing([]), "good", "good", ""),
    "0.4 has ended it": (
        standing(CELERY, records=[record(2, "v2", is_declared=True)]),
        "unknown",
        "unknown",
        "",
    ),
}


@pytest.mark.parametrize("name", VERDICTS)
def test_the_verdict_on_all_groups(name):
    known, verdict, strict_verdict, doubt = VERDICTS[name]
    judgement = known.judgement("v2")
    assert (judgement.verdict, len(judgement.doubts)) == (verdict, bool(doubt))
    assert doubt in "".join(judgement.doubts)
    assert known.judgement("v2", is_strict=True).verdict == strict_verdict


def test_the_verdict_in_one_group():
    known = standing([*with_mail("failed"), had(1, group="reports")])
    verdicts = {it: known.judgement("v2", group=it).verdict for it in ("celery", "mail", "reports")}
    assert verdicts == {"celery": "good", "mail": "failed", "reports": "absent"}
    assert {each.name: each.verdict for each in known.judgement("v2").groups} == verdicts
    assert "the groups are celery, mail, reports" in known.judgement("v2", group="mial").reason


def test_a_group_that_names_no_release_is_listed_and_is_no_doubt():
    known = replace(standing(CELERY), groups={"celery": True, "plain": True})
    judgement = known.judgement("v2", is_strict=True)
    assert judgement.verdict == "good"
    assert judgement.groups[1].reason == "no worker of the group plain has announced a release"


def test_an_absent_name_lists_whether_the_groups_have_workers():
    known = standing(BEHIND, empty=["mail"])
    assert known.judgement("v3") is None
    assert [each.has_workers for each in known.absence("none has it").groups] == [True, False]


CUT = [had(1), had(2, "unknown", is_taken_back=True)]


@pytest.mark.parametrize(
    ("before", "known", "state", "verdict"),
    [
        (ON_TRIAL, CELERY, "done", "good"),
        (ON_TRIAL, with_mail("pending", waits_for="an error"), "first", "pending"),
        (GOOD, with_mail("pending"), "done", "good"),
        (GOOD, with_mail("failed"), "failed", "failed"),
        (FAILED, with_mail("good"), "done", "good"),
        (ON_TRIAL, CUT, "reverted", "unknown"),
        (ON_TRIAL, [], "reverted", "unknown"),
        (GOOD, [], "done", "good"),
    ],
)
def test_the_record_follows_its_groups_on_all_branches(before, known, state, verdict):
    step = standing(known).summed_up(before)
    assert (step.state, verdict_of(step)) == (state, verdict)
    assert has_gone_wrong(step) == (verdict == "failed")
    written = replace(step, version=before.version + 1)
    assert merged(before, written) is written


def test_a_group_compares_with_what_it_has_kept_itself():
    records = [record(3, "v3", "first"), FAILED, V1]
    assert earlier_code("v3", CELERY, records) == [FAILED, V1]
    assert earlier_code("v3", [had(1, is_taken_back=True)], records) == []


@pytest.fixture
def errors():
    """The task pay succeeds on release 5, and then fails on release 3 on the worker b."""
    errors = Accounts()
    for second in range(60):
        errors.take(Ending(Series("shop", "pay", 5), f"a{second}", "old", "celery"), second)
        errors.take(Ending(Series("shop", "mail", 5), f"b{second}", "old", "mail"), second)
    for second in range(100, 130):
        failure = Ending(Series("shop", "pay", 3), f"c{second}", "b", "celery", "KeyError('x')")
        errors.take(failure, second)
    return list(errors)


@pytest.mark.parametrize(
    ("changes", "has_fault", "unseen"),
    [
        ({}, True, ()),
        ({"nodes": {"a"}, "group": "a"}, False, ("pay",)),
        ({"nodes": {"a"}}, True, ()),
        ({"since": 200.0}, False, ("pay",)),
        ({"names": {"mail"}}, True, ("mail",)),
    ],
)
def test_a_group_answers_only_for_its_own_errors_and_tasks(errors, changes, has_fault, unseen):
    runs = GroupRuns(new={3}, earlier={5}, since=100.0, nodes={"b"}, queues={"celery"})
    verdict = judged_in_group(errors, replace(runs, **changes), Sides(release=3), 130.0)
    assert (bool(verdict.fault), verdict.unseen) == (has_fault, unseen)


def never(_second):
    return False


def always(_second):
    return True


def one_in(runs):
    return lambda second: second % runs == 0


def since(first):
    return lambda second: second >= first


def shared_task(*, mail, busy):
    """Each group has its release from second 200 on, and whether it fails before and afterwards.

    The group mail runs the task once a second, and the group busy 30 times.
    """
    errors = Accounts()
    for second in range(240):
        for group, times, (release, before, after) in (("mail", 1, mail), ("busy", 30, busy)):
            series = Series("shop", "pay", release if second >= 200 else 1)
            for number in range(times):
                fails = (after if second >= 200 else before)(second)
                error = "KeyError('x')" if fails else ""
                uuid = f"{group}{second}-{number}"
                errors.take(Ending(series, uuid, group, group, error, group=group), second)
    return decoded(encoded(each.excerpt(200) for each in errors))


SHARED = {
    "a busy group hides no errors": (
        {"mail": (2, one_in(20), always), "busy": (2, one_in(20), one_in(20))},
        "40 of 40 runs",
    ),
    "a busy group's errors are its own": (
        {"mail": (2, one_in(20), one_in(20)), "busy": (2, one_in(20), always)},
        "",
    ),
    "a group that has always failed is no outage": (
        {"mail": (2, never, always), "busy": (1, always, always)},
        "(before: 0 of 200)",
    ),
    "a group keeps its own usual rate": (
        {"mail": (2, one_in(2), one_in(2)), "busy": (2, never, never)},
        "",
    ),
    "the earlier code of another group shows an outage": (
        {"mail": (2, never, since(205)), "busy": (1, never, since(205))},
        "",
    ),
}


@pytest.mark.parametrize("name", SHARED)
def test_groups_that_share_a_task_are_judged_apart(name):
    groups, fault = SHARED[name]
    runs = GroupRuns(group="mail", new={2}, earlier={1}, since=200.0, nodes={"mail"})
    verdict = judged_in_group(shared_task(**groups), runs, Sides(release=2), 240.0)
    assert bool(verdict.fault) == bool(fault)
    assert fault in verdict.fault


def test_an_error_from_before_the_first_answer_of_a_worker_counts_for_its_group():
    errors = Accounts()
    errors.take(Ending(Series("shop", "pay", 1), "a", "old", group="mail"), 0)
    errors.take(Ending(Series("shop", "pay", 2), "b", "new", "", "NameError('x')"), 100)
    errors.take(Ending(Series("shop", "pay", 2), "c", "new", group="mail"), 101)
    runs = GroupRuns(group="mail", new={2}, earlier={1}, since=100.0, nodes={"new"})
    assert "1 of 2 runs" in judged_in_group(list(errors), runs, Sides(release=2), 102.0).fault
