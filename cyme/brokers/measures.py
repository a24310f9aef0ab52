"""What is counted of each broker, for ``/metrics``."""

from __future__ import annotations

from cyme.lazy_dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class BrokerMeasures:
    """What is counted of one broker.

    Attributes:
        is_up: Whether it answered last; None before the first attempt.
        polls: How often its workers were asked, all or some.
        failures: How often it did not answer then.
    """

    is_up: bool | None
    polls: int
    failures: int

    def __add__(self, other: BrokerMeasures) -> BrokerMeasures:
        """Return what is counted of one broker by two logins: it is up if it takes one of them."""
        seen = {self.is_up, other.is_up}
        return BrokerMeasures(
            is_up=True in seen if seen != {None} else None,
            polls=self.polls + other.polls,
            failures=self.failures + other.failures,
        )
