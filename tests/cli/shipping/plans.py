"""Drafts and plans of a deploy, from the files of a project."""

from cyme.cli.project.options import DeployOptions
from cyme.cli.shipping.draft import draft_of
from cyme.cli.shipping.plan import Plan
from cyme.client.replies.releases import BundleInfo, DeployPlanInfo
from cyme.client.replies.workers import AppInfo
from tests.cli.project.test_files import packed

WORKER = "celery -A shop worker"
SECRET = "hush-hush-1234"


def draft_in(root, files, *, app=None, given=None, needs_workers=True):
    project = packed(root, {"shop.py": "app = Celery()\n", **files})
    options = DeployOptions(source=str(root))
    row = AppInfo(app or {})
    return draft_of("shop", row, given or {}, project, options, needs_workers=needs_workers)


def plan_of(draft, *, loaded=None, bundle=None, **options):
    options = DeployOptions(source=".", **options)
    return Plan("shop", options, draft, BundleInfo(bundle or {}), DeployPlanInfo(loaded or {}))
