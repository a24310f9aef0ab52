"""Kombu's real client gives up a request that gets no answer."""

import socket
from functools import partial

import pycurl
import pytest
from kombu.asynchronous import Hub
from kombu.asynchronous.http import Request
from kombu.asynchronous.http.curl import CurlClient

from cyme.inside.worker.sqs import channel
from tests.doubles import recorder
from tests.waiting import eventually

pytestmark = pytest.mark.processes


@pytest.mark.long
def test_a_silent_request_ends_and_the_next_on_its_handle_gets_its_answer(monkeypatch):
    monkeypatch.setattr(channel, "REQUEST_TIMEOUT_S", 1)
    hub = Hub()
    loop = hub.create_loop()
    client = CurlClient(hub, max_clients=1)
    send = partial(channel._with_countdown, CurlClient.add_request, client)
    with socket.create_server(("127.0.0.1", 0)) as server:
        url = f"http://127.0.0.1:{server.getsockname()[1]}/"
        send(Request(url, on_ready=(first := recorder(lambda _response: None))))
        eventually(lambda: next(loop) or first.called, 30)
        assert first.call_args.args[0].error.errno == pycurl.E_OPERATION_TIMEDOUT
        server.accept()[0].close()

        monkeypatch.setattr(channel, "REQUEST_TIMEOUT_S", 30)
        send(Request(url, on_ready=(second := recorder(lambda _response: None))))
        eventually(lambda: next(loop) or hub.readers or second.called, 30)
        with server.accept()[0] as connection:
            connection.sendall(b"HTTP/1.1 204 No Content\r\n\r\n")
            eventually(lambda: next(loop) or second.called, 30)
    assert second.call_args.args[0].code == 204
    client.close()
