"""Releases of an app: deploy, wait for the result, and roll back."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from os import PathLike
from typing import TYPE_CHECKING, Any, Self, Unpack

from cyme.base.text.words import first_few
from cyme.client.bundles import failure_text, included, make_bundle, shipment_members, upload
from cyme.client.calls import Calls
from cyme.client.errors import ConnectionFailed, InvalidRequest, ReleaseFailed, Timeout, Unavailable
from cyme.client.info import Info
from cyme.client.messages import path_of
from cyme.client.models import Field, Model, WorkerChanges, conditions, moment, names
from cyme.client.plans import make_plan
from cyme.client.replies.releases import (
    BundleInfo,
    DeployPlanInfo,
    ReleaseInfo,
    ShipmentInfo,
    VerdictInfo,
)

if TYPE_CHECKING:
    from cyme.client.packing import Project

#: A release is read this often while a caller waits for it, in seconds.
RELEASE_POLL_S = 0.5

#: An error names at most this many files.
NAMES_SHOWN_MAX = 10


@dataclass(frozen=True, slots=True)
class SettingChange:
    """One setting that a release changes, such as ``workdir`` or ``env.DEBUG``."""

    parameter: str
    before: Any
    after: Any


def _changes(value: Sequence[Mapping[str, Any]]) -> tuple[SettingChange, ...]:
    return tuple(SettingChange(each["parameter"], each["before"], each["after"]) for each in value)


@dataclass(frozen=True, slots=True)
class Code:
    """The code of a release on some branches, with symbolic links resolved."""

    branches: tuple[str, ...]
    workdir: str | None
    python: str | None
    digest: str | None


def _code(value: Sequence[Mapping[str, Any]] | None) -> tuple[Code, ...]:
    return tuple(
        Code(tuple(each["branches"]), each["workdir"], each["python"], each["digest"])
        for each in value or ()
    )


class Release(Model):
    """A change that the cluster rolls out to the workers of an app."""

    kind = "Release"
    _shape = ReleaseInfo
    info: ReleaseInfo

    number: Field[int] = Field("Its number within its app.")
    label: Field[str | None] = Field("Its name among attached workers, if it has one.")
    app: Field[str] = Field("The name of its app.")
    state: Field[str] = Field(
        "``checking``, ``first``, ``running``, ``done``, ``reverting``, ``reverted`` or ``failed``."
    )
    reason: Field[str] = Field("Why it is in that state.")
    by: Field[str] = Field("The caller who started it.")
    changes: Field[tuple[SettingChange, ...]] = Field("The old and the new values.", _changes)
    gate: Field[str | None] = Field("The task that must succeed on the first worker.")
    code: Field[tuple[Code, ...]] = Field("Its directory, interpreter and digest.", _code)
    tried: Field[tuple[str, ...]] = Field("The instances that ran it first.", names)
    warnings: Field[tuple[str, ...]] = Field("What it changes for tasks that are in use.", names)
    waits_for: Field[str | None] = Field("What delays it, such as a long task.")
    behind: Field[tuple[str, ...]] = Field("The cut-off instances that kept the old code.", names)
    doubts: Field[tuple[str, ...]] = Field("The evidence that was too thin to fail it.", names)
    unseen: Field[tuple[str, ...]] = Field("The tasks that had not run on it at its end.", names)
    way_back: Field[str] = Field("The settings that a rollback restores.")
    code_state: Field[str | None] = Field(
        "``current``, ``kept``, ``in-place`` or ``gone``; None unless it is done."
    )
    shipment: Field[ShipmentInfo | None] = Field(
        "The ``commit``, the ``builds`` and the command ``before``."
    )
    created_at: Field[datetime | None] = Field("When it began.", moment)
    ended_at: Field[datetime | None] = Field("When it ended; None while it is under way.", moment)

    def wait(self, timeout_s: float = 3600.0) -> Self:
        """Wait until the release is done, and return it. Branches may restart meanwhile.

        Raises:
            ReleaseFailed: It failed or was reverted.
            Timeout: It has not ended in time. The cluster continues it.
        """
        deadline = time.monotonic() + timeout_s
        while self.ended_at is None:
            left_s = deadline - time.monotonic()
            if left_s <= 0:
                raise Timeout(f"Release {self.number} is still {self.state}: {self.reason}")
            time.sleep(min(RELEASE_POLL_S, left_s))
            try:
                self.refresh()
            except (ConnectionFailed, Unavailable):
                if time.monotonic() >= deadline:
                    raise
        if self.state != "done":
            raise ReleaseFailed(self.reason)
        return self


class Releases:
    """The releases of an app. Iterating yields the latest first."""

    def __init__(self, calls: Calls, app: str) -> None:
        self._calls = calls
        self._app = app

    def all(self) -> list[Release]:
        return [self._model(each) for each in self._calls.infos("GET", self._path("releases"))]

    def __iter__(self) -> Iterator[Release]:
        return iter(self.all())

    def get(self, number: int) -> Release:
        return self._model(self._calls.info("GET", self._path("releases", str(number))))

    __getitem__ = get

    def verdict(
        self, name: str, *, group: str | None = None, strict: bool = False, timeout_s: float = 0.0
    ) -> VerdictInfo:
        """Wait for the verdict on a release of attached workers. Branches may restart meanwhile.

        The answer has a ``reason``, and the ``verdict``: ``good``, ``failed`` or ``unknown``. After
        the timeout it is ``pending`` or ``absent``. With ``strict``, a doubt fails the release.
        ``groups`` has the verdict of each group of workers, and ``group`` waits for one of them.
        """
        deadline = time.monotonic() + timeout_s
        query = {"release": name, "group": group, "strict": strict}
        while True:
            is_last = time.monotonic() >= deadline
            try:
                answer = self._calls.read(VerdictInfo, "GET", self._path("verdict"), query=query)
            except (ConnectionFailed, Unavailable):
                if is_last:
                    raise
            else:
                if is_last or answer.verdict not in ("absent", "pending"):
                    return answer
            time.sleep(RELEASE_POLL_S)

    def add(
        self,
        *,
        gate: str | None = None,
        at_a_time: int | str | None = None,
        watch: float | None = None,
        start_timeout: float | None = None,
        strict: bool = False,
        skip_comparison: bool = False,
        allow_different_code: bool = False,
        allow_stranded_tasks: bool = False,
        allow_empty_data: bool = False,
        before: str | None = None,
        project: Project | None = None,
        replace: int | None = None,
        dry_run: bool = False,
        if_match: str | None = None,
        **changes: Unpack[WorkerChanges],
    ) -> Release:
        """Start a release and return it at once. Without changes it deploys new code in place.

        Args:
            gate: A task that must succeed on the first worker.
            at_a_time: How many of the other instances restart together: ``2``, ``"25%"``.
            watch: The longest time for which the first worker is watched, in seconds.
            start_timeout: How long the code may load, and a worker start, in seconds.
            strict: Roll the release back if a doubt remains.
            skip_comparison: Do not judge the release by its tasks.
            allow_different_code: Deploy although the branches have different Python files.
            allow_stranded_tasks: Deploy although tasks then wait where no worker takes them.
            allow_empty_data: Deploy a bundle although it lacks a SQLite database or uploads.
            before: A command that runs once in the shipped code, before any worker restarts.
            project: The origin of ``bundle``, whose commit the release records.
            replace: The number of another caller's release under way, which this one may end.
            dry_run: Only return what the release would change.
            if_match: The ``etag`` that the app must still have.
            changes: Parameters of the app; None resets one.
        """
        options = {"gate": gate, "at_a_time": at_a_time, "watch": watch}
        flags = {
            "strict": strict,
            "skip_comparison": skip_comparison,
            "allow_different_code": allow_different_code,
            "allow_stranded_tasks": allow_stranded_tasks,
            "allow_empty_data": allow_empty_data,
        }
        options |= {name: True for name, is_set in flags.items() if is_set}  # 0.7 lacks some
        options |= {"replace": replace} if replace else {}
        members = {**changes, **options, "start_timeout": start_timeout, "dry_run": dry_run}
        members |= shipment_members(project, before)
        path = self._path("releases")
        headers = conditions(if_match)
        return self._model(self._calls.info("POST", path, members=members, headers=headers))

    def add_with(self, parameters: Mapping[str, Any]) -> Release:
        """Start a release as ``add`` does, and send only these parameters of the HTTP API."""
        return self._model(self._calls.info("POST", self._path("releases"), members=parameters))

    def ship(
        self,
        source: str | PathLike[str],
        *,
        requirements: str | None = None,
        upgrade: bool = False,
        include: Sequence[str] | None = None,
        extras: Sequence[str] | None = None,
        groups: Sequence[str] | None = None,
        build: str | None = None,
        frozen: bool = False,
        untracked: bool = False,
        **options: Any,
    ) -> Release:
        """Ship a project to the branches, and return its release once that has begun.

        Args:
            source: A git checkout, another directory, or an archive.
            requirements: The file with the dependencies, if it is not one of the usual ones.
            upgrade: Resolve the versions anew that the project does not pin.
            include: Paths or glob patterns of files to ship although git ignores them. With None,
                the app keeps those that it has.
            extras: The extras to install. With None, the app keeps those that it has.
            groups: The same for dependency groups.
            build: A command for each machine, after the packages are installed. It is kept too.
            frozen: Install a lock even if it does not satisfy the project.
            untracked: Ship the files that git neither tracks nor ignores.
            options: The arguments of ``add``.

        Raises:
            InvalidRequest: The checkout has such files, and ``untracked`` is false.
            ReleaseFailed: The archive is refused, or its dependencies cannot be resolved.
        """
        from cyme.client.packing import packed  # noqa: PLC0415 - it loads the compression modules
        from cyme.client.workspaces import needs_workspace  # noqa: PLC0415 - and this one TOML

        choices = {**options, "requirements": requirements, "upgrade": upgrade, "frozen": frozen}
        choices |= {"extras": extras, "groups": groups, "build": build}
        patterns = (self.included() or ()) if include is None else include
        is_member = needs_workspace(source, {}, None)
        app = self._calls.info("GET", self._path()) if is_member else {}
        workspace = needs_workspace(source, app, requirements)
        with packed(source, include=patterns, workspace=workspace) as project:
            if project.untracked and not untracked:
                raise InvalidRequest(
                    f"Git does not track {first_few(project.untracked, NAMES_SHOWN_MAX)}. Commit "
                    "or ignore those files, or ship them with untracked=True."
                )
            if workspace and not (options.get("workdir") or app.get("bundle")):
                choices["workdir"] = options["workdir"] = f"/bundle/{project.member}"
            self.upload(project)
            made = self.make_bundle(project, choices)
        if made.bundle is None:
            raise ReleaseFailed(f"{failure_text(made)}\n{made.log}".strip())
        return self.add(**options, bundle=made.bundle, project=project)

    def included(self) -> Sequence[str] | None:
        """Return the ``include`` that the app's code was shipped with; None if that is lost."""
        return included(self._calls, self._app)

    def upload(self, project: Project) -> None:
        """Send the bytes of a packed project that the branch lacks: the first step of ``ship``."""
        upload(self._calls, project)

    def make_bundle(
        self,
        project: Project,
        parameters: Mapping[str, Any],
        on_waiting: Callable[[str], None] = lambda _branch: None,
    ) -> BundleInfo:
        """Resolve the dependencies of an uploaded project: the second step of ``ship``.

        The answer has the ``bundle`` for ``add``, which is None after a failure, and the ``log``.

        Args:
            parameters: Those of the deploy, by their names in the HTTP API.
            on_waiting: Called with the id of the branch if that does not finish at once.
        """
        return make_bundle(self._calls, self._app, project, parameters, on_waiting)

    def plan(
        self,
        parameters: Mapping[str, Any],
        on_waiting: Callable[[str], None] = lambda _branch: None,
    ) -> DeployPlanInfo:
        """Return how the app would run with some parameters, such as a new ``bundle``.

        The app need not exist, and nothing changes. The answer has the ``settings`` with their
        origins, the ``periodic_tasks``, and the queues that would be ``shared`` with other apps.
        """
        return make_plan(self._calls, self._app, parameters, on_waiting)

    def rollback(
        self,
        release: int | None = None,
        *,
        at_a_time: int | str | None = None,
        to: int | None = None,
    ) -> Release:
        """Roll back the release that is under way, or start a release that undoes the last one.

        If the latest release has failed, return it: nothing is left to take back. With ``release``,
        raise ``Conflict`` unless that is the number of the release to undo. With ``to``, restore
        the code and the settings of that release.
        """
        return self.rollback_with({"release": release, "at_a_time": at_a_time, "to": to})

    def rollback_with(self, parameters: Mapping[str, Any]) -> Release:
        """Roll back as ``rollback`` does, and send only these parameters of the HTTP API."""
        return self._model(self._calls.info("POST", self._path("rollback"), members=parameters))

    def _path(self, *segments: str) -> str:
        return path_of(self._app, *segments)

    def _model(self, members: Info) -> Release:
        return Release(self._calls, (self._app, "releases", str(members["number"])), members)

    def __repr__(self) -> str:
        return f"<Releases of {self._path()}>"
