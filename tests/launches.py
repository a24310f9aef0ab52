"""Launches of real workers for tests."""

import sys
import uuid
from pathlib import Path

from cyme.controller.application.specs import explicit_spec
from cyme.models.workers import Launch

APP_DIRECTORY = Path(__file__).parent / "apps"

QUIET = (("--without-mingle", None), ("--without-gossip", None))


def unique(prefix):
    """Return a name that no other test uses."""
    return f"{prefix}-{uuid.uuid4().hex[:8]}"


def launch(
    broker_url,
    *,
    instance=None,
    pool="prefork",
    options=(),
    env=None,
    python=sys.executable,
    workdir=str(APP_DIRECTORY),
    config=(),
    digest="d1",
):
    """Return the launch of a worker that runs ``sample_app``."""
    name = instance or unique("w")
    concurrency = ("--autoscale", "1,1") if pool == "prefork" else ("--concurrency", "1")
    return Launch(
        instance=name,
        node=f"{name}@test",
        python=python,
        options=(
            ("-A", "sample_app"),
            ("-P", pool),
            ("-Q", f"dq.{name}"),
            ("--loglevel", "INFO"),
            concurrency,
            *QUIET,
            *options,
        ),
        config=(("broker_connection_retry_on_startup", "True"), *config),
        env={"CELERY_BROKER_URL": broker_url, "CELERY_RESULT_BACKEND": "rpc://", **(env or {})},
        workdir=workdir,
        digest=digest,
    )


def by_spec(lookup):
    """Return a ``FindApplication`` that chooses the application by the spec alone."""
    return lambda instance, app: lookup(explicit_spec(instance, app))
