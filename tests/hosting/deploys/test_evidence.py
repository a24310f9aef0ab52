"""A deploy waits a while for a whole diagnosis, and otherwise names what it could not check."""

from itertools import chain, repeat

import pytest

from cyme.errors import Unavailable
from cyme.models.records import ReleaseState
from cyme.models.workers import WorkerProgress
from cyme.watching.diagnosis.rules.findings import Cause, Diagnosis, Finding
from tests.hosting.deploys.test_releases import deploy, driven, driver, town  # noqa: F401

FAILS = Unavailable("The leader is away.")
UNCOUNTED = Diagnosis(unknown=("whether tasks wait in mails",), is_whole=False)


def stuck(since):
    finding = Finding(cause=Cause.NO_CONSUMER, app="shop", queue="q", reason="Stuck.", since=since)
    return Diagnosis(findings=(finding,))


@pytest.fixture
def deployed(town):  # noqa: F811
    """Deploy with these diagnoses before and after the first restart. The last ones repeat."""

    def run(before, after):
        before, after = (chain(each, repeat(each[-1])) for each in (before, after))

        def of_app(_):
            is_before = house.records.release("shop").state is ReleaseState.CHECKING
            if isinstance(answer := next(before if is_before else after), Exception):
                raise answer
            return answer

        for each in town:
            each.service.diagnoses.of_app = of_app
            each.supervisor.progress = lambda it: WorkerProgress(
                instance=it, is_current=True, up_s=130
            )
        deploy(town, pool="threads")
        house = town[driver(town)]
        for _ in range(6):
            release = driven(house)
            house.clock.advance(4.0)
        return release

    return run


@pytest.mark.parametrize("gap", [FAILS, KeyError("a bug"), UNCOUNTED])
def test_a_deploy_waits_for_the_diagnosis_that_shows_its_fault(deployed, gap):
    release = deployed([Diagnosis()], [gap, gap, stuck(1e12), gap, stuck(1e12), gap])
    assert release.state is ReleaseState.REVERTED


@pytest.mark.parametrize(
    ("gap", "words"),
    [(FAILS, "the app (its diagnosis failed)"), (UNCOUNTED, "whether tasks wait in mails")],
)
def test_a_gap_that_stays_is_named_and_fails_no_deploy(deployed, gap, words):
    release = deployed([gap], [gap])
    assert release.state is ReleaseState.DONE
    assert "Cyme could not check" in release.reason
    assert words in release.reason


def test_the_first_restart_waits_for_the_findings_from_before(deployed):
    release = deployed([FAILS, stuck(1e12)], [stuck(1e12)])
    assert release.state is ReleaseState.DONE
    assert "could not check" not in release.reason


def test_a_failed_diagnosis_does_not_show_that_a_finding_was_absent(deployed):
    release = deployed([FAILS], [stuck(None)])
    assert release.state is ReleaseState.DONE
    assert "could not check whether this finding is new: Stuck" in release.reason
