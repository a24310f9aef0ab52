"""What the scaler measures of an app, and against which bounds."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec import Struct, field

from cyme.models.groups import Queues
from cyme.models.scaling import Bounds, GroupBounds


class Question(Struct, frozen=True):
    """What is measured of an app.

    Attributes:
        bounds: They apply to the groups that have no policy.
        is_advice: Whether the app has no policy, so that another program scales those groups. All
            their workers then count, also those that Cyme does not manage, and any of them may go.
        queues: Queues that get a group even if no worker consumes from them.
        policies: The bounds of the groups that have a policy.
        groups: The groups that callers have asked for by name.
    """

    bounds: Bounds
    is_advice: bool = False
    queues: frozenset[str] = frozenset()
    policies: Mapping[Queues, GroupBounds] = field(default_factory=dict)
    groups: frozenset[str] = frozenset()

    @property
    def of_app(self) -> Bounds | None:
        return None if self.is_advice else self.bounds

    def advises(self, queues: Queues) -> bool:
        """Return whether a group is only measured."""
        return self.is_advice and queues not in self.policies

    def bounds_of(self, queues: Queues) -> Bounds:
        policy = self.policies.get(queues)
        return self.bounds if policy is None else policy.over(self.of_app)

    def about(self, queues: Queues) -> Question:
        """Return the question as it applies to one group."""
        return Question(self.bounds_of(queues), self.advises(queues))
