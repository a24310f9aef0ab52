"""Parameters of tests with real processes, and which of them run only with ``bin/test --all``."""

import pytest


def rare(*values):
    """Return a set of parameters that a change rarely breaks."""
    return pytest.param(*values, marks=pytest.mark.rare)


REDIS = pytest.param("redis", marks=pytest.mark.redis)
RABBITMQ = pytest.param("rabbitmq", marks=pytest.mark.rabbitmq)

#: For a test that reaches code that differs between the brokers. One of them runs by default.
BROKERS = (REDIS, pytest.param("rabbitmq", marks=(pytest.mark.rabbitmq, pytest.mark.rare)))
RABBITMQ_FIRST = (RABBITMQ, pytest.param("redis", marks=(pytest.mark.redis, pytest.mark.rare)))
