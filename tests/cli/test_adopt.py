"""``cyme adopt`` against a branch whose adoptions are a double."""

from cyme.models.adoptions import Adoption, AdoptionState
from cyme.models.workers import Process


def test_the_command_adopts_the_very_process_that_it_has_shown(cli, url, branch, monkeypatch):
    asked = []

    def adopt(*, node, pid, branch, dry_run, **_):
        asked.append((node, pid, branch, dry_run))
        return Adoption(
            node="w@web1",
            branch="web1",
            process=Process(4711, 1.0, "boot"),
            celery_app="shop",
            app="shop",
            instance="w",
            state=AdoptionState.PLANNED if dry_run else AdoptionState.DONE,
            reason="",
            since=0.0,
        )

    monkeypatch.setattr(branch.service.adoptions, "adopt", adopt)
    monkeypatch.setenv("CYME_TOKEN", "cyme_a_admin")
    cli("adopt w")
    assert asked == [("w", None, None, True), (None, 4711, "web1", False)]
