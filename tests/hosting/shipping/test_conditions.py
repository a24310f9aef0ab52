"""A branch reports a failed build before it has to take an instance over."""

from types import SimpleNamespace

import pytest

from cyme.controller.application.builds import Builds
from cyme.controller.application.known import KnownApplications
from cyme.controller.use_cases import Context
from cyme.hosting.shipping.blobs import Blobs
from cyme.hosting.shipping.directories import BundleDirectories
from cyme.hosting.shipping.loop import Builder
from cyme.hosting.shipping.transfer import Transfers
from cyme.models.branches import BranchInfo
from cyme.models.records import WorkerSpec
from cyme.values import replace
from tests.doubles import double
from tests.rules import records

BUNDLE = "0123456789abcdef"


@pytest.mark.parametrize(
    ("fault", "owner", "drained", "is_reported"),
    [
        ("no compiler", "b2", False, True),
        ("", "b2", False, False),
        ("no compiler", "b2", True, False),
        ("no compiler", "b1", False, False),
    ],
)
def test_a_failed_build_counts_where_an_instance_may_arrive(fault, owner, drained, is_reported):
    context = double(Context)
    builds = Builds()
    context.peers.info.return_value = BranchInfo(id="b1", instances_max=9, drained=drained)
    context.records.apps.return_value = [replace(records.app(), spec=WorkerSpec(bundle=BUNDLE))]
    context.records.instances_of.return_value = [SimpleNamespace(owner=owner, spec=WorkerSpec())]
    builds.note_end(BUNDLE, fault)
    directories = double(BundleDirectories, **{"of.return_value.home": None})
    found = Builder(
        context,
        double(Blobs),
        double(Transfers),
        directories,
        double(KnownApplications, builds=builds),
    ).failed_builds()
    reason = "branch b1 cannot build the code, so no worker can start there: no compiler"
    expected = [(records.app().name, reason)] if is_reported else []
    assert list(found) == expected
