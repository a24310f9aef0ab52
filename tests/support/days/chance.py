"""Independent streams of random numbers."""

from __future__ import annotations

import math
import random
from collections.abc import Mapping
from typing import TypeVar

T = TypeVar("T")


class Chance(random.Random):
    """Random numbers, with the distributions that days need."""

    def happens(self, probability: float) -> bool:
        return self.random() < probability

    def weighted(self, weights: Mapping[T, float]) -> T:
        return self.choices(list(weights), list(weights.values()))[0]

    def log_uniform(self, low: float, high: float) -> float:
        return math.exp(self.uniform(math.log(low), math.log(high)))


def stream(seed: int, purpose: str) -> Chance:
    """Return the numbers of a seed for one purpose. They are the same in every process."""
    return Chance(f"{seed} {purpose}")
