"""When a project is shipped with its uv workspace."""

import pytest

from cyme.client.workspaces import needs_workspace, workspace_root
from tests.client.test_packing import write


@pytest.fixture
def root(tmp_path):
    write(tmp_path, "apps/shop/pyproject.toml", "apps/notes/README")
    (tmp_path / "pyproject.toml").write_text('[tool.uv.workspace]\nmembers = [".", "apps/*"]')
    return tmp_path


def test_only_a_project_is_a_member(root):
    assert workspace_root(root / "apps/shop") == root
    assert workspace_root(root / "apps/notes") == root / "apps/notes"


@pytest.mark.parametrize(
    ("app", "requirements", "is_needed"),
    [
        ({}, None, True),
        ({}, "requirements.txt", False),
        ({"bundle": "b", "workdir": "/bundle/apps/shop"}, None, True),
        ({"bundle": "b"}, None, False),
    ],
)
def test_a_new_app_gets_the_workspace_and_an_old_one_keeps_its_layout(
    root, app, requirements, is_needed
):
    assert needs_workspace(root / "apps/shop", app, requirements) is is_needed
