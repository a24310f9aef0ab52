"""Parameters of tests with real processes, and which of them run only in CI or for a release."""

import pytest


def soak(*values):
    """Return a set of parameters that only a release runs."""
    return pytest.param(*values, marks=pytest.mark.soak)


def only_on(broker, fixture):
    """Run a story on one broker, although a fixture of it offers both."""
    return pytest.mark.parametrize(fixture, [broker], indirect=True)


REDIS = pytest.param("redis", marks=pytest.mark.redis)
RABBITMQ = pytest.param("rabbitmq", marks=pytest.mark.rabbitmq)

#: For a test that reaches code that differs between the brokers. Only CI runs the second.
BROKERS = (REDIS, pytest.param("rabbitmq", marks=(pytest.mark.rabbitmq, pytest.mark.long)))
RABBITMQ_FIRST = (RABBITMQ, pytest.param("redis", marks=(pytest.mark.redis, pytest.mark.long)))
