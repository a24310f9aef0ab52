import pytest

from benchmarks.verdicts import pace
from benchmarks.verdicts.edits import Edit, Harm, edited, edits_of, with_shop
from benchmarks.verdicts.plans import Change, Size, Turn
from benchmarks.verdicts.results import Deploy, Harmful, figures
from benchmarks.verdicts.trials import Trial
from cyme.models.records import ReleaseState
from cyme.values import replace
from tests.support.days import ErrorKind
from tests.support.playing.defects import Defect

TRIAL = Trial(1, Size(workers=2, rate_per_s=1))
KEPT = Deploy(
    label="",
    change=Change.NEW_ERROR,
    defect=Defect(task="shop.pay", error=ErrorKind("KeyError", "prepare"), share=0.2),
    state=ReleaseState.DONE,
    reason="",
    doubts=(),
    took_s=1,
    runs=5,
    struck=1,
)


@pytest.mark.parametrize(
    ("changes", "wrong"),
    [
        ({}, "SILENT"),
        ({"struck": 0}, ""),
        ({"struck": 0, "is_named_later": False}, "NOT NAMED LATER"),
        ({"doubts": ("shop.pay raised KeyError",)}, ""),
        ({"doubts": ("shop.pay raised OSError", "shop.mail raised KeyError")}, "SILENT"),
        ({"doubts": ("shop.pay raised KeyError",), "runs": 40}, "KEPT"),
        ({"state": ReleaseState.REVERTED}, ""),
        ({"state": ReleaseState.REVERTING}, "STUCK"),
        ({"state": ReleaseState.REVERTED, "defect": None}, "FALSE ROLLBACK"),
    ],
)
def test_what_is_wrong_with_a_verdict(changes, wrong):
    assert replace(KEPT, **changes).wrong == wrong


@pytest.mark.parametrize(("kept", "is_met"), [(199, True), (198, False)])
def test_one_good_release_in_200_may_go_back(kept, is_met):
    good = replace(KEPT, defect=None)
    deploys = [good] * kept + [replace(good, state=ReleaseState.REVERTED)]
    assert all(each.is_met for each in figures(deploys)) == is_met


@pytest.mark.parametrize(
    ("harm", "doubt", "wrong"),
    [
        (Harm.NO_FOLLOW_UP, "order sends no receipt", ""),
        (Harm.NO_FOLLOW_UP, "receipt raised KeyError", "SILENT"),
        (Harm.REROUTE, "order sends no receipt", "KEPT"),
    ],
)
def test_a_doubt_suffices_only_for_harm_that_may_be_meant(harm, doubt, wrong):
    verdict = {"label": "", "state": ReleaseState.DONE, "reason": "", "took_s": 1, "struck": 0}
    assert Harmful(harm=harm, signs=("receipt",), doubts=(doubt,), runs=9, **verdict).wrong == wrong


def test_half_of_the_days_have_attached_workers_and_half_rabbitmq():
    setups = [Size.mixed(seed).day(seed, 60).setup for seed in range(4)]
    assert len({(each.is_attached, each.is_amqp) for each in setups}) == 4


@pytest.mark.parametrize("seed", range(10))
def test_each_good_release_of_a_day_changes_the_code(seed):
    day, code = with_shop(Size.mixed(seed).day(seed, 60))
    assert set(edits_of(seed)) == set(Edit)
    for edit in edits_of(seed):
        version = edited(edit, day, code)
        assert version.code != code
        code = version.code


def test_a_release_that_strands_a_queue_goes_back():
    with pace.coarse():
        result = Trial(68, Size(workers=2, rate_per_s=1, is_amqp=True)).harmful(Harm.REROUTE)
    assert result.is_back
    assert "receipts" in result.reason


def test_a_seed_gives_the_same_verdict_twice():
    def verdicts():
        with pace.coarse(), pace.without_diagnosis():
            return list(TRIAL.releases(Change.NONE, 1))

    [first] = verdicts()
    assert first.state is ReleaseState.DONE
    assert verdicts() == [first]


def test_a_release_that_hangs_goes_back():
    with pace.coarse():
        [deploy] = TRIAL.releases(Change.HANG, 1)
    assert deploy.is_back
    assert deploy.is_named


def test_a_task_that_turns_to_failing_is_named():
    assert TRIAL.failing(Turn.FREQUENT).is_named


def test_a_healthy_day_raises_no_alert():
    assert TRIAL.healthy(300).alerts == ()
