"""Shipped code: upload an archive, and make a bundle of it. A release then deploys the bundle."""

from __future__ import annotations

import gzip
import zlib
from collections.abc import Iterator, Sequence
from typing import Annotated, Any
from urllib.parse import parse_qsl

from msgspec import Meta, Struct

from cyme.api.inputs import Flag, Text, Texts, WorkerParameters, whole
from cyme.api.operations import ApiRequest, Resource, operation
from cyme.api.parameters import Parameters
from cyme.api.replies import reply
from cyme.api.workers import app_changes
from cyme.base.formats.archives import DIGEST_DIGITS
from cyme.errors import InvalidRequest
from cyme.models.access import Role
from cyme.models.bundles import StepState
from cyme.models.requests.bundles import PIECE_BYTES, Choices

Digest = Annotated[str, Meta(max_length=64, description="the SHA-256 of an uploaded archive")]
File = Annotated[str, Meta(max_length=1024, description="the path of a file in the archive")]


class UploadParameters(Struct, kw_only=True):
    """Where the body belongs in its archive, and the size of the whole archive."""

    offset: Annotated[int, whole(0, 2**53 - 1)] = 0
    size: Annotated[int, whole(1, 2**53 - 1)] | None = None


_UPLOAD = Parameters(UploadParameters)


class BundleParameters(WorkerParameters, kw_only=True):  # type: ignore[misc, call-arg] # derived
    """An archive, and the settings that its deploy will change.

    The app keeps its ``extras``, ``groups`` and ``build`` unless they are given. ``frozen``
    installs a lock even if it is stale.
    """

    archive: Digest
    requirements: File | None = None
    upgrade: Flag = False
    extras: Texts | None = None
    groups: Texts | None = None
    build: Text | None = None
    frozen: Flag = False


class PackingReply(Struct, frozen=True):
    """The patterns of the files that a deploy packs although git ignores them.

    ``include`` is null if no branch that answers has the app's archive.
    """

    include: Sequence[str] | None


class ArchiveReply(Struct, frozen=True):
    """How many bytes of an archive the branch has."""

    received: int
    is_complete: bool


class BundleReply(Struct, frozen=True, kw_only=True):
    """A bundle that is ``running``, ``done`` or ``failed``.

    ``file`` has its dependencies. That and ``python`` are null for an app with its own interpreter.
    """

    state: StepState
    branch: str
    bundle: str | None
    file: str | None
    python: str | None
    detail: str
    log: str
    python_origin: str
    file_reason: str
    extras: Sequence[str]
    groups: Sequence[str]
    build: str | None
    unused_files: Sequence[str]
    unused_extras: Sequence[str]
    unused_groups: Sequence[str]
    warnings: Sequence[str]


class BundlesResource(Resource):
    @operation("Show an upload", "GET /cluster/archives/{digest}", role=Role.ADMIN)
    def show_archive(self, req: ApiRequest, digest: str) -> ArchiveReply:
        return self._received(req, digest)

    @operation("Upload an archive", "PUT /cluster/archives/{digest}", role=Role.ADMIN, takes=None)
    def upload_archive(self, req: ApiRequest, digest: str) -> ArchiveReply:
        """Store the body. For a part, the query has its ``offset`` and the whole ``size``."""
        given = _UPLOAD.accept(parse_qsl(req.query_string))
        size = given.get("size") or req.content_length
        if not size:
            raise InvalidRequest.of("size", "is missing, and the request has no Content-Length")
        self._service.hosting.bundles.upload(
            _short(digest), _pieces(req), offset=given["offset"], size=size, caller=req.caller
        )
        return self._received(req, digest)

    @operation("Show how an app's code is packed", "GET /{app}/bundles", role=Role.ADMIN)
    def show_packing(self, req: ApiRequest, app: str) -> PackingReply:
        return PackingReply(self._service.hosting.bundles.included(app, caller=req.caller))

    @operation(
        "Make a bundle",
        "POST /{app}/bundles",
        role=Role.ADMIN,
        takes=BundleParameters,
        statuses=(200, 202),
    )
    def make_bundle(self, req: ApiRequest, app: str) -> BundleReply:
        """Resolve the dependencies of an archive. Repeat the request while the status is 202."""
        given = dict(req.given)
        archive = _short(given.pop("archive"))
        # An empty value arrives as None. It clears a choice, which an absent one keeps.
        empty: dict[str, Any] = {"extras": (), "groups": (), "build": ""}
        choices = Choices(
            requirements=given.pop("requirements", None),
            upgrade=given.pop("upgrade"),
            frozen=given.pop("frozen"),
            **{name: given.pop(name) or empty[name] for name in empty if name in given},
        )
        changes = app_changes(self._service, app, given)
        resolution = self._service.hosting.bundles.make(
            app, archive, changes, choices, caller=req.caller
        )
        if resolution.state is StepState.RUNNING:
            req.resp.status = 202
        return reply(BundleReply, resolution)

    def _received(self, req: ApiRequest, digest: str) -> ArchiveReply:
        return ArchiveReply(
            *self._service.hosting.bundles.received(_short(digest), caller=req.caller)
        )


def _short(digest: str) -> str:
    return digest.lower()[:DIGEST_DIGITS]


def _pieces(req: ApiRequest) -> Iterator[bytes]:
    body = req.env["wsgi.input"]
    if req.get_header("Content-Encoding") == "gzip":
        body = gzip.GzipFile(fileobj=body, mode="rb")
    try:
        while piece := body.read(PIECE_BYTES):
            yield piece
    except (gzip.BadGzipFile, zlib.error, EOFError) as exc:
        raise InvalidRequest("The body is not compressed with gzip, or is cut off.") from exc
