"""The rows that the command shows: the client's replies, some with fields that a reader adds."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Protocol, TypeVar

from cyme.client.info import Info, InfoT, TypedInfo
from cyme.client.replies.apps import LimitInfo, QueueInfo, ScalingInfo
from cyme.client.replies.cluster import TokenInfo
from cyme.client.replies.health import QueueVitalsInfo
from cyme.client.replies.workers import RunningWorkerInfo

Info_co = TypeVar("Info_co", bound=Info, covariant=True)


class HasInfo(Protocol[Info_co]):
    """A model of the client."""

    @property
    def info(self) -> Info_co: ...


def infos(models: Iterable[HasInfo[InfoT]]) -> list[InfoT]:
    return [each.info for each in models]


class AnyRow(TypedInfo):
    """The fields that many kinds share, for code that takes a row of any kind."""

    name: str | None
    app: str | None
    branch: str | None
    state: str | None
    labels: Mapping[str, str] | None


class QueueRow(QueueInfo, QueueVitalsInfo):
    trouble: str
    alerts: Sequence[str]  # their kinds


class LimitRow(LimitInfo):
    trouble: str


class PolicyRow(ScalingInfo):
    name: str
    note: str


class TokenRow(TokenInfo):
    scope: str


class WorkerRow(RunningWorkerInfo):
    """An instance, or a worker that Cyme did not start."""

    name: str
    reason: str


class ConsumerRow(TypedInfo):
    instance: str
    queue: str
    app: str
    branch: str
    state: str


class ContextRow(TypedInfo):
    name: str
    urls: Sequence[str]
    token: bool  # whether it has one
    app: str | None
    current: bool
