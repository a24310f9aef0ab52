"""A broker that stops to answer whenever a test wants it to."""

import socket
from urllib.parse import urlsplit, urlunsplit

import gevent
from gevent.event import Event
from gevent.pool import Group


class FreezingProxy:
    """Stands before a server: passes everything on, or accepts everything and answers nothing."""

    def __init__(self, url):
        parts = urlsplit(url)
        self._server = (parts.hostname or "127.0.0.1", parts.port or 0)
        self._listener = socket.create_server(("127.0.0.1", 0))
        self._flows = Event()
        self._flows.set()
        self._greenlets = Group()
        self._sockets = []
        self._forgotten = set()
        self._last_word = None
        self.delay_s = 0.0  # for each part that it passes on
        self.has_polled = False  # whether a worker on Redis has asked for a task
        login, at, _ = parts.netloc.rpartition("@")
        port = self._listener.getsockname()[1]
        self.url = urlunsplit(parts._replace(netloc=f"{login}{at}127.0.0.1:{port}"))

    @property
    def connections(self):
        """How many connections were accepted so far."""
        return len(self._sockets) // 2

    @property
    def open_connections(self):
        """How many connections nobody has ended yet."""
        return sum(end.fileno() >= 0 for end in self._sockets[::2])

    def start(self):
        self._greenlets.spawn(self._accept)

    def lead_to(self, port):
        """Pass new connections to another server, as a changed name in DNS does."""
        self._server = (self._server[0], port)

    def freeze(self):
        self._flows.clear()

    def thaw(self):
        self._flows.set()

    def forget(self):
        """Drop what the present connections send, as a firewall that has lost their state."""
        self._forgotten.update(self._sockets)

    def cut(self):
        """End all connections; new ones are accepted."""
        for end in self._sockets:
            end.close()

    def cut_at(self, word):
        """End the next connection that carries these bytes, without passing them on."""
        self._last_word = word

    @property
    def awaits_word(self):
        """Whether ``cut_at`` has not ended a connection yet."""
        return self._last_word is not None

    def stop(self):
        self._greenlets.kill()
        self._listener.close()
        self.cut()

    def _accept(self):
        while True:
            client, _ = self._listener.accept()
            server = socket.create_connection(self._server)
            self._sockets += [client, server]
            self._greenlets.spawn(self._pass_on, client, server)
            self._greenlets.spawn(self._pass_on, server, client)

    def _pass_on(self, source, target):
        try:
            while data := source.recv(65536):
                self._flows.wait()
                if self.delay_s:
                    gevent.sleep(self.delay_s)
                if source in self._forgotten:
                    continue
                if self._last_word and self._last_word in data:
                    self._last_word = None
                    source.shutdown(socket.SHUT_RDWR)
                    break
                target.sendall(data)
                self.has_polled |= b"BRPOP" in data
        except OSError:
            pass
        finally:
            gevent.spawn(target.close)
