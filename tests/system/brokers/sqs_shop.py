"""The shop on SQS."""

import sys
from contextlib import contextmanager

from tests import own_servers
from tests.system.brokers.shop import shop_with
from tests.system.brokers.sqs_front import ask, front_of
from tests.system.environments import environment


def call(port, action, **body):
    status, answer = ask(port, action, body)
    assert status == 200, answer
    return answer


@contextmanager
def on_sqs(more="", transport=lambda _: {}, **options):
    with own_servers.moto_server() as (server, moto_port), front_of(moto_port) as front:
        port = front.port
        given = {"is_secure": False, "wait_time_seconds": 1, **transport(port)}
        url = f"http://127.0.0.1:{port}"
        settings = f"broker_transport='sqs', broker_url={url!r}, broker_transport_options={given}"
        with shop_with(f"{settings}, {more}", own_servers.aws_variables(port), **options) as shop:
            shop.server, shop.port, shop.front = server, port, front
            shop.create()
            yield shop


def python_with(kombu):
    boto = "boto3<1.28" if kombu < "5.3" else "boto3"  # later ones speak JSON to SQS
    packages = (f"celery=={kombu[:3]}.*", f"kombu=={kombu}", boto, "pycurl", "setuptools<80")
    return str(environment("sqs", sys.executable, packages))
