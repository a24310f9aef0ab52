"""The fixtures with which these tests choose a branch's replies and a user's answers."""

from tests.cli.replies import made_answer, made_session, made_terminal  # noqa: F401
