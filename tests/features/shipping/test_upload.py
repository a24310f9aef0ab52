"""The client turns to another branch when the one with its upload is gone."""

from unittest.mock import Mock

import pytest

from cyme.client import bundles
from cyme.client.errors import NotFound
from cyme.client.replies.releases import BundleInfo

RUNNING, DONE = (BundleInfo({"state": state, "branch": "m1"}) for state in ("running", "done"))
NO_ARCHIVE = NotFound.__new__(NotFound)  # only its class counts


def test_a_branch_that_answers_in_place_of_the_first_gets_the_archive_too(monkeypatch):
    monkeypatch.setattr(bundles, "upload", upload := Mock())
    calls, project = Mock(read=Mock(side_effect=[RUNNING, NO_ARCHIVE, DONE])), Mock()
    assert bundles.make_bundle(calls, "shop", project, {}) == DONE
    upload.assert_called_once_with(calls, project)


def test_the_uploads_end_if_no_branch_keeps_the_archive(monkeypatch):
    monkeypatch.setattr(bundles, "upload", upload := Mock())
    with pytest.raises(NotFound):
        bundles.make_bundle(Mock(read=Mock(side_effect=NO_ARCHIVE)), "shop", Mock(), {})
    assert upload.call_count == bundles.CUTS_MAX
