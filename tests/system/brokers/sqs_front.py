"""Stands before moto, and counts, delays, refuses and loses requests."""

import json
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Event, Thread

DENIED = 403, {"__type": "com.amazon.coral.service#AccessDeniedException", "message": "no policy"}


@dataclass
class Front:
    """``faults`` has the status and the body for an action. With None, it is never answered."""

    port: int = 0
    delay_s: float = 0.0
    faults: dict = field(default_factory=dict)
    seen: list = field(default_factory=list)  # each request's action and body
    has_ended: Event = field(default_factory=Event)

    def count(self, action):
        return sum(each == action for each, _ in self.seen)


def _answer(handler, front, moto_port):
    body = handler.rfile.read(int(handler.headers.get("Content-Length") or 0))
    action = handler.headers.get("X-Amz-Target", "").rpartition(".")[2]
    front.seen.append((action, body.decode()))
    front.has_ended.wait(front.delay_s)
    fault = front.faults.get(action, ())
    if fault is None:
        front.has_ended.wait()
        return
    if fault:
        status, content, headers = fault[0], json.dumps(fault[1]).encode(), {}
        if fault is DENIED:
            headers = {"x-amzn-query-error": "AccessDenied;Sender"}
    else:
        moto = HTTPConnection("127.0.0.1", moto_port, timeout=60)
        moto.request("POST", handler.path, body, dict(handler.headers))
        with moto.getresponse() as reply:
            status, content = reply.status, reply.read()
            headers = {key: value for key, value in reply.getheaders() if key.startswith("x-")}
        moto.close()
    handler.send_response(status)
    headers |= {"Content-Type": "application/x-amz-json-1.0", "Content-Length": len(content)}
    for each in headers.items():
        handler.send_header(*each)
    handler.end_headers()
    handler.wfile.write(content)


@contextmanager
def front_of(moto_port):
    front = Front()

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
