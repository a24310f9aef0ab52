"""Stands before moto and answers as Amazon does. It counts, delays, refuses and loses requests."""

import json
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Event, Thread

from tests.system.brokers.amazon import Amazon, error

DENIED = 403, {"__type": "com.amazon.coral.service#AccessDeniedException", "message": "no policy"}
THROTTLED = error("RequestThrottled")

#: The codes of Amazon's older protocol, where they differ. It still sends them in a header.
_QUERY_CODES = {
    "AccessDeniedException": "AccessDenied",
    "MessageNotInflight": "AWS.SimpleQueueService.MessageNotInflight",
    "PurgeQueueInProgress": "AWS.SimpleQueueService.PurgeQueueInProgress",
    "QueueDoesNotExist": "AWS.SimpleQueueService.NonExistentQueue",
}
_JSON = "application/x-amz-json-1.0"


@dataclass
class Front:
    """``faults`` has the status and the body for an action. With None, it is never answered."""

    amazon: Amazon
    port: int = 0
    delay_s: float = 0.0
    faults: dict = field(default_factory=dict)
    seen: list = field(default_factory=list)  # each request's action and body
    has_ended: Event = field(default_factory=Event)

    def count(self, action):
        return sum(each == action for each, _ in self.seen)


def _post(port, path, body, headers):
    with closing(HTTPConnection("127.0.0.1", port, timeout=60)) as server:
        server.request("POST", path, body, headers)
        with server.getresponse() as reply:
            return reply.status, reply.read()


def ask(port, action, body):
    """Return the status and the body of the answer to a request."""
    headers = {
        "X-Amz-Target": f"AmazonSQS.{action}",
        "Content-Type": _JSON,
        "Authorization": "AWS4-HMAC-SHA256 Credential=made-up/20260101/us-east-1/sqs/aws4_request",
    }
    status, content = _post(port, "/", json.dumps(body).encode(), headers)
    return status, json.loads(content or "{}")


def _answer(handler, front, moto_port):
    body = handler.rfile.read(int(handler.headers.get("Content-Length") or 0))
    action = handler.headers.get("X-Amz-Target", "").rpartition(".")[2]
    front.seen.append((action, body.decode()))
    front.has_ended.wait(front.delay_s)
    fault, headers = front.faults.get(action, ()), {}
    if fault is None:
        front.has_ended.wait()
        return
    if action:
        status, answer = fault or front.amazon.answer(action, json.loads(body))
        content, headers["Content-Type"] = json.dumps(answer).encode(), _JSON
        if code := answer.get("__type", "").rpartition("#")[2]:
            headers["x-amzn-query-error"] = f"{_QUERY_CODES.get(code, code)};Sender"
    else:  # the older protocol, of the boto3 that the earliest Kombu needs
        status, content = _post(moto_port, handler.path, body, dict(handler.headers))
    handler.send_response(status)
    for each in {**headers, "Content-Length": len(content)}.items():
        handler.send_header(*each)
    handler.end_headers()
    handler.wfile.write(content)


@contextmanager
def front_of(moto_port):
    front = Front(Amazon(partial(ask, moto_port)))

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            with suppress(OSError):  # moto or the caller has gone
                _answer(self, front, moto_port)

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        front.port = server.server_port
        Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield front
        finally:
            front.has_ended.set()
            server.shutdown()
