"""The certificate authority of a cluster.

Its key is derived from the cluster's secret and name (HKDF, RFC 5869), and its own certificate is
signed deterministically (RFC 6979). So every branch computes the same authority, and issues its
certificate without another machine. The key gives no right that the secret does not give already.

Invitations contain the fingerprint of the authority's certificate, and logins store the
certificate. Any change to its bytes would invalidate both, and split a cluster of two versions.

After a rotation, the old authority signs the key of the new one. The first authority allows no
other below it, but that limit does not count a certificate whose subject is its issuer (RFC 5280,
6.1.4). So all authorities of a cluster have one name, which each later secret begins with.

Only a branch that serves TLS needs ``cryptography``, so the functions import it.
"""
# ruff: noqa: PLC0415

from __future__ import annotations

import hashlib
import ipaddress
import re
import ssl
from collections.abc import Iterable
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from cyme.base.text.urls import is_address
from cyme.hosting.cluster.secret import new_secret

if TYPE_CHECKING:
    from cryptography import x509
    from cryptography.hazmat.primitives.asymmetric.ec import EllipticCurvePrivateKey

#: The order of the curve P-256 (SEC 2, 2.4.2). Browsers accept no Ed25519 in certificates.
_ORDER = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551
#: 64 bits more than the order has, so that the remainder is uniform (FIPS 186-5, A.2.1).
_SEED_BYTES = 40
_VALID_FROM = datetime(2020, 1, 1, tzinfo=UTC)
_VALID_UNTIL = datetime(2120, 1, 1, tzinfo=UTC)
_SUCCESSOR = re.compile(rb"cyme-cluster-([0-9a-f]{16})\.")


def is_successor(secret: bytes) -> bool:
    """Return whether a rotation has created a secret."""
    return _SUCCESSOR.match(secret) is not None


class Authority:
    """Issues the certificates of branches.

    Attributes:
        certificate: Its own certificate, as PEM.
        fingerprint: The SHA-256 of that certificate, in hexadecimal.
    """

    def __init__(self, secret: bytes, cluster: str) -> None:
        self._key = _derived_key(secret, cluster)
        inherited = _SUCCESSOR.match(secret)
        self._name = inherited[1].decode() if inherited else _key_id(self._key).digest.hex()[:16]
        self._own = _signed(self._key, self._key, self._name, is_first=inherited is None)
        self.certificate = _pem(self._own)
        self.fingerprint = hashlib.sha256(ssl.PEM_cert_to_DER_cert(self.certificate)).hexdigest()

    def next_secret(self) -> bytes:
        """Return a random secret whose authority can succeed this one."""
        return f"cyme-cluster-{self._name}.".encode() + new_secret()

    def endorse(self, successor: Authority) -> str:
        """Return a certificate, as PEM, by which this authority's clients accept another."""
        return _pem(_signed(successor._key, self._key, self._name, is_first=False))

    def issue(self, hosts: Iterable[str], valid_from: float, valid_until: float) -> tuple[str, str]:
        """Return a server's certificate for some names and addresses, and its new key, as PEM."""
        from cryptography import x509
        from cryptography.hazmat.primitives import hashes, serialization
        from cryptography.hazmat.primitives.asymmetric import ec

        key = ec.generate_private_key(ec.SECP256R1())
        names = [
            x509.IPAddress(ipaddress.ip_address(host)) if is_address(host) else x509.DNSName(host)
            for host in dict.fromkeys(hosts)
            if host.isascii()
        ]
        issuer = x509.AuthorityKeyIdentifier.from_issuer_public_key(self._key.public_key())
        serving = x509.ExtendedKeyUsage([x509.oid.ExtendedKeyUsageOID.SERVER_AUTH])
        certificate = (
            x509.CertificateBuilder()
            .subject_name(_named("Cyme branch"))
            .issuer_name(self._own.subject)
            .public_key(key.public_key())
            .serial_number(x509.random_serial_number())
            .not_valid_before(datetime.fromtimestamp(valid_from, UTC))
            .not_valid_after(datetime.fromtimestamp(valid_until, UTC))
            .add_extension(x509.SubjectAlternativeName(names), critical=False)
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(_usage(is_authority=False), critical=True)
            .add_extension(serving, critical=False)
            .add_extension(issuer, critical=False)
            .sign(self._key, hashes.SHA256())
        )
        private = key.private_bytes(
            serialization.Encoding.PEM,
            serialization.PrivateFormat.PKCS8,
            serialization.NoEncryption(),
        )
        return _pem(certificate), private.decode()


def _derived_key(secret: bytes, cluster: str) -> EllipticCurvePrivateKey:
    from cryptography.hazmat.primitives import hashes
    from cryptography.hazmat.primitives.asymmetric import ec
    from cryptography.hazmat.primitives.kdf.hkdf import HKDF

    purpose = f"cyme certificate authority {cluster}".encode()
    seed = HKDF(hashes.SHA256(), _SEED_BYTES, salt=None, info=purpose).derive(secret)
    return ec.derive_private_key(int.from_bytes(seed) % (_ORDER - 1) + 1, ec.SECP256R1())


def _key_id(key: EllipticCurvePrivateKey) -> x509.SubjectKeyIdentifier:
    from cryptography import x509

    return x509.SubjectKeyIdentifier.from_public_key(key.public_key())


def _signed(
    key: EllipticCurvePrivateKey, signer: EllipticCurvePrivateKey, name: str, *, is_first: bool
) -> x509.Certificate:
    from cryptography import x509
    from cryptography.hazmat.primitives import hashes

    # A browser refuses two certificates with the same issuer and serial number.
    serial = int.from_bytes(_key_id(key).digest[:8] + _key_id(signer).digest[:8])
    subject = _named(f"Cyme cluster {name}")
    below = x509.BasicConstraints(ca=True, path_length=0 if is_first else None)
    builder = (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(subject)
        .public_key(key.public_key())
        .serial_number(1 if is_first else serial)
        .not_valid_before(_VALID_FROM)
        .not_valid_after(_VALID_UNTIL)
        .add_extension(below, critical=True)
        .add_extension(_usage(is_authority=True), critical=True)
        .add_extension(_key_id(key), critical=False)
    )
    if signer is not key:
        issuer = x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key())
        builder = builder.add_extension(issuer, critical=False)
    return builder.sign(signer, hashes.SHA256(), ecdsa_deterministic=True)


def _named(common_name: str) -> x509.Name:
    from cryptography import x509

    return x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, common_name)])


def _usage(*, is_authority: bool) -> x509.KeyUsage:
    from cryptography import x509

    return x509.KeyUsage(
        digital_signature=not is_authority,
        key_cert_sign=is_authority,
        crl_sign=is_authority,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )


def _pem(certificate: x509.Certificate) -> str:
    from cryptography.hazmat.primitives.serialization import Encoding

    return certificate.public_bytes(Encoding.PEM).decode()
