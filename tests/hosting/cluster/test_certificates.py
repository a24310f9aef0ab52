"""The cluster's authority issues the certificates of its branches."""

from cryptography import x509

from cyme.hosting.cluster.authority import Authority
from tests.support.clock import WALL_S


def test_a_name_that_no_certificate_can_have_is_left_out():
    authority = Authority(b"a secret that is long enough for it", "shop")
    pem, _ = authority.issue(
        ["m\N{LATIN SMALL LETTER U WITH DIAERESIS}hle", "mill"], WALL_S, WALL_S + 60
    )
    extensions = x509.load_pem_x509_certificate(pem.encode()).extensions
    names = extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert names.get_values_for_type(x509.DNSName) == ["mill"]
