"""A certificate that does not verify is explained in plain words."""

import http.client
import ssl

import pytest

from cyme.watching.deliveries.http_sender import HttpSender, NotTaken


def test_a_bad_certificate_is_named_by_its_fault(monkeypatch):
    def connect(_connection):
        error = ssl.SSLCertVerificationError(1, "[SSL: CERTIFICATE_VERIFY_FAILED] (_ssl.c:1)")
        error.verify_message = "certificate has expired"
        raise error

    monkeypatch.setattr(http.client.HTTPSConnection, "connect", connect)
    with pytest.raises(NotTaken, match=r"^SSLCertVerificationError: certificate has expired$"):
        HttpSender("https://127.0.0.1/", secret=None).send(b"{}", delivery="a")
