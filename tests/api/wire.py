"""A client that sends bytes as they are, so that a test can send wrong ones."""

import json
import os
import socket
import time
from types import SimpleNamespace

import pytest

TIMEOUT_S = 10.0

#: Of Linux: a socket in this mode is closed without a word to the other end.
_TCP_REPAIR = 19


def vanish(sock):
    """End a connection as a machine does that loses its power."""
    try:
        sock.setsockopt(socket.IPPROTO_TCP, _TCP_REPAIR, 1)
    except PermissionError:
        pytest.skip("only root can have a connection forgotten")
    os.close(sock.detach())


class RawClient:
    """One connection; reads replies by their Content-Length."""

    def __init__(self, address, sock=None):
        self.socket = sock or socket.create_connection(address, timeout=TIMEOUT_S)
        self._buffer = b""

    def __enter__(self):
        return self

    def __exit__(self, kind, error, trace):
        self.socket.close()

    def send(self, data):
        self.socket.sendall(data)

    def ask(self, line, *fields, body=b""):
        """Send a request, and read no reply."""
        head = "\r\n".join([line, "Host: localhost", *fields, "", ""])
        self.send(head.encode("latin-1") + body)

    def request(self, line, *fields, body=b""):
        self.ask(line, *fields, body=body)
        return self.reply(has_body=not line.startswith("HEAD "))

    def _receive(self):
        piece = self.socket.recv(65536)
        if not piece:
            raise EOFError(self._buffer)
        self._buffer += piece

    def read_until(self, ending):
        while ending not in self._buffer:
            self._receive()
        found, _, self._buffer = self._buffer.partition(ending)
        return found

    def read_head(self):
        """Return the status and the headers of a reply, by their names in lower case."""
        line, *fields = self.read_until(b"\r\n\r\n").decode("latin-1").split("\r\n")
        headers = {name.lower(): value for name, value in (each.split(": ", 1) for each in fields)}
        assert len(headers) == len(fields), "a header is there twice"
        return int(line.split(" ")[1]), headers

    def reply(self, *, has_body=True):
        status, headers = self.read_head()
        length = int(headers.get("content-length", "0")) if has_body else 0
        while len(self._buffer) < length:
            self._receive()
        body, self._buffer = self._buffer[:length], self._buffer[length:]
        answer = json.loads(body) if "json" in headers.get("content-type", "") and body else None
        return SimpleNamespace(status=status, headers=headers, body=body, json=answer)

    def is_closed(self, timeout_s=TIMEOUT_S):
        """Whether the server closes the connection in time; what it still sends is dropped."""
        deadline = time.monotonic() + timeout_s
        try:
            while (left_s := deadline - time.monotonic()) > 0:
                self.socket.settimeout(left_s)
                if not self.socket.recv(65536):
                    return True
        except TimeoutError:
            return False
        except OSError:
            return True
        return False
