"""Compares parameters with the stored ones, for clients that see only masks of the secrets."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Annotated, Any, Literal

from msgspec import Meta, Struct

from cyme.api.dry_runs import TRIAL_BYTES_MAX
from cyme.api.inputs import Name, WorkerParameters
from cyme.api.operations import ApiRequest, Resource, operation
from cyme.api.parameters import Parameters
from cyme.api.workers import worker_changes
from cyme.base.greenlets.cooperation import cooperatively
from cyme.errors import InvalidRequest, NotFound
from cyme.models.changes import spec_with, what_changed
from cyme.models.records import WorkerSpec, env_map

_PARAMETERS = Parameters(WorkerParameters)


class Compared(Struct, kw_only=True, frozen=True):
    """Parameters that an app, or one of its instances, is expected to have."""

    kind: Literal["app", "instance"]
    app: Name
    name: Name
    parameters: dict[str, Any] = {}


class ComparisonParameters(Struct, kw_only=True):
    """The apps and instances to compare; the last entry of each counts."""

    records: Annotated[
        list[Compared], Meta(description="a list of objects with kind, app, name and parameters")
    ]


class Difference(Struct, kw_only=True, frozen=True):
    """The parameters that differ. A variable of the environment is named as ``env.NAME``."""

    kind: str
    app: str
    name: str
    parameters: Sequence[str]


class ComparisonsResource(Resource):
    @operation(
        "Find the parameters that differ from the given ones",
        "POST /cluster/comparison",
        takes=ComparisonParameters,
        body_bytes_max=TRIAL_BYTES_MAX,
    )
    def compare(self, req: ApiRequest) -> Sequence[Difference]:
        """Records that do not exist and parameters that are invalid are left out."""
        # One request tests one value of a secret, as a PUT does, and not a list of guesses.
        records = {(each.kind, each.name): each for each in req.given["records"]}
        return [
            Difference(kind=each.kind, app=each.app, name=each.name, parameters=names)
            for each in cooperatively(list(records.values()))
            if (names := self._differing(each))
        ]

    def _differing(self, compared: Compared) -> Sequence[str]:
        find = self._service.find
        try:
            name = compared.name
            is_app = compared.kind == "app"
            record = find.app(name) if is_app else find.instance(name, compared.app)
            changes = worker_changes(_PARAMETERS.accept(compared.parameters.items()), record.spec)
            return _names(record.spec, changes)
        except (InvalidRequest, NotFound):
            return ()


def _names(spec: WorkerSpec, changes: Mapping[str, object]) -> Sequence[str]:
    changed = spec_with(spec, changes)
    before = env_map(spec)
    after = env_map(changed)
    variables = sorted(name for name in {*before, *after} if before.get(name) != after.get(name))
    others = [name for name in what_changed(spec, changed) if name != "env"]
    return [*others, *(f"env.{name}" for name in variables)]
