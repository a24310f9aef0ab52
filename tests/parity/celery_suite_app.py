"""The application of Celery's integration tests, as their ``conftest.py`` configures it."""

import os

from celery import Celery
from celery.contrib.testing.app import DEFAULT_TEST_CONFIG
from t.integration.tasks import ClassBasedAutoRetryTask

app = Celery("celery.tests", include=["celery.contrib.testing.tasks"])
app.conf.update(DEFAULT_TEST_CONFIG)
app.conf.update(
    broker_url=os.environ["TEST_BROKER"],
    result_backend=os.environ["TEST_BACKEND"],
    result_extended=True,
    task_create_missing_queues=False,
    worker_concurrency=1,
)
app.register_task(ClassBasedAutoRetryTask())
