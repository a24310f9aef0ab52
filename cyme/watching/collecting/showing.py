"""Decides whether the arguments and results of a task are shown, and what is masked in them."""

from __future__ import annotations

from collections.abc import Collection

from cyme.base.text.arguments import VALUE_CHARS_MAX, ArgumentMask, Unmasked, keys_in
from cyme.base.text.values import cut
from cyme.models.records import WorkerSpec
from cyme.models.tasks import WaitingTask
from cyme.store.records import RecordStore
from cyme.values import replace
from cyme.watching.collecting.locations import WorkerLocations
from cyme.watching.ledger.watched_apps import WatchedApps


class ShownValues:
    """Applies the parameters ``show_arguments`` and ``masked_keys`` of apps and instances.

    Args:
        watch_shows_arguments: Whether the apps that workers announce get ``show_arguments``.
    """

    def __init__(
        self,
        records: RecordStore,
        watched_apps: WatchedApps,
        locations: WorkerLocations,
        *,
        watch_shows_arguments: bool,
    ) -> None:
        self._records = records
        self._watched_apps = watched_apps
        self._locate = locations.locate
        self._watch_shows_arguments = watch_shows_arguments
        self.is_shown_for = locations.cached(self._is_shown_for)
        self.mask_of_worker = locations.cached(self._mask_of_worker)

    def _is_shown_for(self, worker: str) -> bool:
        where = self._locate(worker)
        return self.shows_arguments(where.app, where.instance)

    def shows_arguments(self, app: str | None, instance: str | None = None) -> bool:
        """Return whether the arguments and results of some tasks may be shown."""
        specs = self._specs_of(app, instance)
        if app and not specs:
            # The first tasks of an announced app come before the watch has written its record.
            return self._watch_shows_arguments and app in self._watched_apps
        flags = (spec.show_arguments for spec in specs)
        return next((each for each in flags if each is not None), False)

    def mask_of(self, app: str | None, instance: str | None = None) -> ArgumentMask:
        """Return what an app and its instance hide in the arguments and results of tasks."""
        keys = (key for spec in self._specs_of(app, instance) for key in keys_in(spec.masked_keys))
        return ArgumentMask(tuple(keys), self._records.secrets.of(app or ""))

    def shown_arguments(self, apps: Collection[str], texts: Unmasked | None) -> tuple[str, str]:
        """Return the arguments of a message as the history of each of some apps would have them."""
        if texts is None or not apps or not all(map(self.shows_arguments, apps)):
            return "", ""
        masks = [self.mask_of(app) for app in apps]
        keys = tuple(key for each in masks for key in each.keys)
        secrets = {secret for each in masks for secret in each.secrets}
        shown = ArgumentMask(keys, secrets).opened(texts)
        return shown.args, shown.kwargs

    def shown_waiting(self, app: str, task: WaitingTask) -> WaitingTask:
        """Return a task in a queue with the arguments that an operator may read."""
        args, kwargs = self.shown_arguments([app], task.unmasked)
        return replace(task, args=args or None, kwargs=kwargs or None, unmasked=None)

    def shown_answer(self, node: str, args: object, kwargs: object) -> dict[str, object]:
        """Return the arguments in a worker's answer, values or texts, as they are shown."""
        if not self.is_shown_for(node):
            return {"args": None, "kwargs": None}
        mask = self.mask_of_worker(node)
        if isinstance(args, str) and isinstance(kwargs, str):
            shown = mask.opened(Unmasked(cut(args, VALUE_CHARS_MAX), cut(kwargs, VALUE_CHARS_MAX)))
            return {"args": shown.args, "kwargs": shown.kwargs}
        return {"args": mask.opened_json(args), "kwargs": mask.opened_json(kwargs)}

    def _specs_of(self, app: str | None, instance: str | None) -> list[WorkerSpec]:
        records = (self._records.instance(instance or ""), self._records.app(app or ""))
        return [each.spec for each in records if each is not None]

    def _mask_of_worker(self, worker: str) -> ArgumentMask:
        where = self._locate(worker)
        mask = self.mask_of(where.app, where.instance)
        if where.instance is not None or where.app != self._watched_apps.own:
            return mask
        # It may be a sender, which announces no app. So the keys of every app apply.
        keys = (key for app in self._records.apps() for key in keys_in(app.spec.masked_keys))
        return replace(mask, keys=tuple(keys))
