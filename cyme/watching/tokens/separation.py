"""Keeps the token of an app from running code as the branch's user, who can read all secrets.

On a machine that isolates its apps, all code is *separated* from that user. Elsewhere, only shipped
code with another ``--uid`` is, because code in place is imported before the worker changes its
user. An app that has another user and no code yet counts as separated, so its first code must be
shipped.
"""

from __future__ import annotations

from collections.abc import Iterable

from cyme.errors import Forbidden
from cyme.models.access import Role
from cyme.models.bundles import is_in_bundle
from cyme.models.changes import what_changed
from cyme.models.parameters.roles import role_needed
from cyme.models.worker_spec import WorkerSpec

#: The branch itself opens these URLs, and some of them name files or modules.
_URLS = frozenset({"broker", "result_backend"})


def is_separated(spec: WorkerSpec) -> bool:
    uid, _ = spec.user
    is_other_user = uid.lstrip("0") not in {"", "root"}
    return is_other_user and (_is_shipped(spec) or spec.application_name is None)


def check_change(before: WorkerSpec, after: WorkerSpec, *, is_isolating: bool = False) -> None:
    """Raise ``Forbidden`` if the token of an app may not make a change to a worker's settings."""
    if after.user != before.user:  # on some machine, that may be root or the user of another app
        raise Forbidden(
            "The token of an app cannot set, change or remove the app's --uid or --gid. Keep them "
            "as they are, or use a token for all apps."
        )
    if not (is_isolating or is_separated(before)):
        return
    changed = set(what_changed(before, after))
    risky = changed & _URLS if _is_shipped(after) or not is_separated(before) else changed
    risky = risky - {"show_arguments", "masked_keys", "links"}
    role, action = role_needed({name: getattr(after, name) for name in risky})
    if role is Role.ADMIN:
        raise Forbidden(
            f"To {action} you need a token for all apps here, because the branch's user would run "
            "or open it. The token of an app can ship code: cyme deploy APP --from ."
        )


def warning_about(
    app: str, spec: WorkerSpec | None, instances: Iterable[WorkerSpec], *, is_root: bool
) -> str:
    """Return what the maker of an app's token must know. ``spec`` is None without such an app.

    Only a branch of root can run code as another user.
    """
    if is_root and spec and all(is_separated(it.over(spec)) for it in (spec, *instances)):
        return ""
    subject = f"The code of {app} runs" if spec else f"There is no app {app} yet. It will run"
    return (
        f"{subject} as the branch's user, so its tasks can read the cluster's secret and "
        f"admin.token. Whoever deploys code to {app} can take over all apps. To prevent that, run "
        "the branch as a service that isolates its apps; see howto/other-user in the manual."
    )


def _is_shipped(spec: WorkerSpec) -> bool:
    return spec.bundle is not None and is_in_bundle(spec.workdir)
