"""Watches that are killed and lose their disks, while their store restarts and tasks run."""

import random
import shutil
import sys
import time
from datetime import datetime
from functools import partial
from urllib.parse import urlencode

import gevent
import psycopg
import pytest
from celery import Celery

from cyme.text.urls import secrets_in
from tests.own_servers import postgres_server
from tests.system.command import Cyme
from tests.system.interfaces.test_watch import plain_worker
from tests.system.marks import soak
from tests.waiting import eventually

pytestmark = [pytest.mark.postgres, pytest.mark.redis, pytest.mark.long]

#: A kill may lose the tasks of this many seconds.
LOST_S = 4.0

SHOP = """
import time
from celery import Celery

app = Celery("shop")

@app.task(name="pay", bind=True)
def pay(self):
    with open("ledger", "a") as ledger:
    