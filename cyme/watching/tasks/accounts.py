"""Gathers the accounts of tasks from the branches that read, or have read, task events."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from functools import partial
from itertools import chain
from math import inf
from typing import Final

from cyme.base.greenlets.cooperation import cooperatively
from cyme.base.greenlets.gather import for_all
from cyme.controller.use_cases import Context, UseCases
from cyme.models.records import BranchId
from cyme.peers.remote import remote
from cyme.watching.accounts.record import Account, Accounts
from cyme.watching.accounts.storage import decoded, decoded_parts, encoded
from cyme.watching.collecting.monitor import TaskMonitor

#: The timeout for all branches to answer, in seconds.
RECORD_TIMEOUT_S: Final = 1.5

#: An answer has at most this size. From half of it on, it has only the totals of further names.
ANSWER_BYTES_MAX: Final = 700 * 1024

#: So many counts of workers fit into that size.
ANSWER_COUNTS_MAX: Final = 1_200


class AccountReports(UseCases):
    def __init__(self, context: Context, telemetry: TaskMonitor) -> None:
        super().__init__(context)
        self._telemetry = telemetry

    def of_app(self, app: str, *, since: float) -> list[Account] | None:
        """Return the records of an app, in detail from some time on; None without any answer."""
        answers = self._ask(self._sources(), app, since)
        record = Accounts()
        for each in answers:
            record.adopt(each)
        return list(record) if answers else None

    def with_workers(
        self, app: str, *, since: float, workers: tuple[str, ...] = ()
    ) -> list[Account] | None:
        """Return the same with the counts of some workers, or of all.

        If not all fit into an answer, the first ``workers`` have precedence.
        """
        accounts = self.of_app(app, since=since)
        if accounts is None:
            return None
        answers = self._peers.ask_all(
            self._sources(),
            self.worker_counts_here,
            app=app,
            workers=workers,
            timeout_s=RECORD_TIMEOUT_S,
        )
        by_name = {each.name: each for each in accounts}
        for answer in answers.values():
            for part in decoded_parts(answer):
                account = by_name.setdefault(part.name, Account(app, part.name))
                account.adopt_workers(part)
                account.periods[:0] = part.periods
        return list(by_name.values()) if answers else None

    def _sources(self) -> list[BranchId]:
        sources = self._telemetry.collecting.sources() & {*self._members.ids()}
        return sorted(sources) or [self._peers.here]

    def totals(self, apps: Iterable[str]) -> list[Account]:
        """Return the records of some apps without their details."""
        of_app = partial(self.of_app, since=self._clock.wall())
        answers = for_all(apps, of_app, timeout_s=2 * RECORD_TIMEOUT_S)
        return [record for each in answers.values() for record in each or ()]

    def take_over(self, apps: Iterable[str]) -> None:
        """Add to this branch's record what earlier event leaders know of some apps."""
        others = self._peers.others()
        answers = for_all(
            apps, lambda app: self._ask(others, app, 0.0), timeout_s=2 * RECORD_TIMEOUT_S
        )
        for records in chain.from_iterable(answers.values()):
            self._telemetry.accounts.adopt(records)

    def _ask(self, branches: Iterable[BranchId], app: str, since: float) -> list[list[Account]]:
        answers = self._peers.ask_all(
            branches, self.error_record_here, app=app, since=since, timeout_s=RECORD_TIMEOUT_S
        )
        return [decoded(each) for each in answers.values()]

    @remote(writes=False)
    def error_record_here(self, app: str, since: float) -> bytes:
        return encoded(_excerpts([it for it in self._telemetry.accounts if it.app == app], since))

    @remote(writes=False)
    def worker_counts_here(self, app: str, workers: tuple[str, ...]) -> bytes:
        ranks = {worker: rank for rank, worker in enumerate(workers)}
        found = [
            (account.name, counts)
            for account in self._telemetry.accounts
            if account.app == app
            for counts in account.workers.values()
            if counts.worker in ranks or not workers
        ]
        found.sort(key=lambda each: (ranks.get(each[1].worker, 0), -each[1].last_at))
        return encoded(
            Account(app, name, workers={(counts.worker, counts.release): counts})
            for name, counts in found[:ANSWER_COUNTS_MAX]
        )


def _excerpts(records: list[Account], since: float) -> Iterator[Account]:
    """Yield what fits into an answer, beginning with the names that had an error last."""
    records.sort(key=lambda it: -max((kind.last_at for kind in it.kinds.values()), default=0.0))
    size = 0
    for record in cooperatively(records):
        excerpt = record.excerpt(since if size < ANSWER_BYTES_MAX / 2 else inf)
        size += len(encoded([excerpt]))
        if size > ANSWER_BYTES_MAX:
            return
        yield excerpt
