"""Removes objects that this branch created while another branch deleted their app or queue."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from functools import partial
from typing import Final

from cyme.base.greenlets.background_pool import BackgroundPool
from cyme.controller.apps import Apps
from cyme.controller.queues import Queues
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import Overloaded
from cyme.models.access import Caller, Role
from cyme.models.records import App, Queue, Record

logger = logging.getLogger(__name__)

#: Timeout for waiting for writes in progress, in seconds.
PENDING_WRITES_TIMEOUT_S: Final = 30.0


class Leftovers(UseCases):
    def __init__(
        self, context: Context, apps: Apps, queues: Queues, background: BackgroundPool
    ) -> None:
        super().__init__(context)
        self._apps = apps
        self._queues = queues
        self._background = background
        self._records.listen(self._on_records)

    def _on_records(self, records: Sequence[Record], here: bool) -> None:
        deleted = [each for each in records if isinstance(each, App | Queue) and each.deleted]
        if deleted and not here:
            try:
                self._background.run(partial(self._take_away, deleted))
            except Overloaded as exc:
                logger.warning("the cleanup after a deletion may be incomplete: %s", exc.detail)

    def _take_away(self, deleted: Sequence[App | Queue]) -> None:
        for each in deleted:
            by = Caller(Role.OPERATOR, f"branch {each.stamp.origin}")
            if isinstance(each, App):
                self._apps.delete_left(each.name, by=by, timeout_s=PENDING_WRITES_TIMEOUT_S)
            else:
                self._queues.cancel_left(
                    each.app, each.name, by=by, timeout_s=PENDING_WRITES_TIMEOUT_S
                )
