"""The time that the workers of a first deploy have to start."""

from unittest.mock import Mock

import pytest

from cyme.cli.project.options import DeployOptions
from cyme.cli.shipping.draft import Draft
from cyme.cli.shipping.plan import Plan
from cyme.client.replies.releases import BundleInfo, DeployPlanInfo


@pytest.mark.parametrize(
    ("workers", "rollout", "timeout_s"),
    [(1, {}, 35), (2, {}, 35), (8, {}, 140), (8, {"start_timeout": 35}, 35)],
)
def test_workers_that_share_a_core_have_more_time_by_default(workers, rollout, timeout_s):
    options = Mock(spec=DeployOptions, rollout=rollout)
    draft = Mock(spec=Draft, workers=range(workers))
    loaded = DeployPlanInfo({"start_timeout": 35, "cores": 2})
    assert Plan("shop", options, draft, BundleInfo({}), loaded).start_timeout_s == timeout_s
