"""The workers that ``[[tool.cyme.workers]]`` states, and their text for that table."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from cyme.base.text.words import did_you_mean, listed
from cyme.cli.importing.workers import is_declarable
from cyme.cli.project.workers import ALL_QUEUES, Worker, Workers, pool_options
from cyme.errors import InvalidRequest
from cyme.models.parameters import check_changes
from cyme.models.worker_options import read_arguments

HEADER: Final = "[[tool.cyme.workers]]"

#: The parameter of an instance for each key but ``queues``.
_PARAMETERS: Final = {
    "pool": "pool",
    "concurrency": "max_concurrency",
    "min-concurrency": "min_concurrency",
    "arguments": "arguments",
}
_KEYS: Final = ("queues", *_PARAMETERS)


def stated_workers(value: object) -> Workers:
    """Read the value of the key ``workers``. The message of a ``TypeError`` is what it must be."""
    if not isinstance(value, list) or not value or not all(isinstance(it, dict) for it in value):
        raise TypeError(f"one {HEADER} for each worker")
    return Workers(each=[_worker(each) for each in value], is_stated=True)


def _worker(written: Mapping[str, Any]) -> Worker:
    given = {key.replace("_", "-"): value for key, value in written.items()}
    for key in sorted(given.keys() - {*_KEYS}):
        hint = did_you_mean(key, _KEYS).rstrip(".") or f" Its keys are {listed(_KEYS)}"
        raise TypeError(f"without the key {key!r}.{hint}")
    if "concurrency" in given:
        given.setdefault("min-concurrency", given["concurrency"])  # as with Celery's -c
    parameters = {name: given[key] for key, name in _PARAMETERS.items() if key in given}
    try:
        check_changes(parameters)
    except InvalidRequest as exc:
        key = next(key for key, name in _PARAMETERS.items() if name == exc.faults[0].parameter)
        raise TypeError(f"valid: {key} {exc.faults[0].detail}") from None
    if parameters.get("min_concurrency", 0) > parameters.get("max_concurrency", 0):
        raise TypeError("valid: min-concurrency needs a concurrency that is at least as large")
    options = dict(read_arguments(parameters.get("arguments", "")).options)
    return Worker(
        origin="[tool.cyme]",
        place="",
        parameters=parameters,
        queues=_queues(given.get("queues", [])),
        pool=pool_options({**parameters, **options}),
    )


def _queues(value: object) -> list[str]:
    names: Any = value.split(",") if isinstance(value, str) else value
    if not isinstance(names, list) or not all(isinstance(each, str) for each in names):
        raise TypeError("valid: queues must be a list of names")
    stripped = [each.strip() for each in names]
    if not all(each == ALL_QUEUES or is_declarable(each) for each in stripped):
        raise TypeError(f'valid: queues must have names of queues, or "{ALL_QUEUES}" for all')
    return stripped


def lines_of(worker: Worker, origin: str) -> Iterator[str]:
    """Yield the table of a worker. ``origin`` tells where its values are from."""
    parameters = worker.parameters
    values = {key: parameters.get(name) for key, name in _PARAMETERS.items()}
    if values["min-concurrency"] == values["concurrency"]:
        del values["min-concurrency"]
    elif values["min-concurrency"] is None:
        values["min-concurrency"] = 1
    yield f"{HEADER}  # {origin}"
    for key, value in {"queues": [*worker.queues], **values}.items():
        if value:
            yield line_of(key, value)
    if others := sorted(parameters.keys() - {*_PARAMETERS.values()}):
        yield f"# The table has no key for its {listed(others)}. 'cyme set instance' sets those."


def line_of(key: str, value: str | int | Sequence[str]) -> str:
    return f"{key} = {json.dumps(value, ensure_ascii=False)}"  # these values are TOML too
