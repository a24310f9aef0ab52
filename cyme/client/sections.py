"""Collections of named objects in a cluster."""

from __future__ import annotations

import os
from collections.abc import Collection, Iterator, Mapping
from typing import Any, Generic, NamedTuple, TypeVar

from cyme.client.calls import Calls, list_of, object_of
from cyme.client.info import Info
from cyme.client.messages import ASYNC, path_of, written_path
from cyme.client.models import STRICT, Model, conditions, name_of
from cyme.client.replies.workers import OkInfo

M = TypeVar("M", bound=Model)

_KEY_BYTES = 16
#: The HTTP status of a write that has created nothing.
_NOTHING_NEW = 200


class Written(NamedTuple):
    """The answer of a branch to ``write``."""

    info: Info  # the object; with ``nowait``, only its names
    existed: bool  # whether the object was there before; False with ``nowait``


def new_idempotency_key() -> str:
    """Return a key that lets a retry find the object that the first attempt has created."""
    return os.urandom(_KEY_BYTES).hex()


class Section(Collection[str], Generic[M]):
    """A collection of named objects. Iterate over their names, or get a model by name.

    A subclass sets ``model`` and defines an ``add`` that calls ``_put``.
    """

    model: type[M]

    def __init__(self, calls: Calls, path: tuple[str, ...]) -> None:
        self._calls = calls
        self._path = path

    @property
    def kind(self) -> str:
        """The kind of the objects in this collection."""
        return self.model.kind

    def all_names(self) -> list[str]:
        """Return the names, sorted."""
        return list_of(self._calls.ask("GET", path_of(*self._path)))

    keys = all_names

    def get(self, name: str) -> M:
        """Return one object by name."""
        reply = self._calls.ask("GET", path_of(*self._path, name))
        return self._model(name, object_of(reply), etag=reply.headers.get("etag"))

    __getitem__ = get

    def _model(
        self,
        name: str,
        members: Mapping[str, Any],
        *,
        etag: str | None = None,
        is_partial: bool = False,
    ) -> M:
        path = self._path_to(name, members)
        return self.model(self._calls, path, members, etag=etag, is_partial=is_partial)

    def _path_to(self, name: str, members: Mapping[str, Any]) -> tuple[str, ...]:
        """Return the path segments of an object. An object of an app names that app itself."""
        if self._path and "app" in members:
            return str(members["app"]), self._path[-1], name
        return (*self._path, name)

    def __iter__(self) -> Iterator[str]:
        return iter(self.all_names())

    def __len__(self) -> int:
        return len(self.all_names())

    def __bool__(self) -> bool:
        return True

    def __contains__(self, wanted: object) -> bool:
        if isinstance(wanted, Model):
            return wanted.kind == self.model.kind and wanted.name in self.all_names()
        return wanted in self.all_names()

    # --- reading ----------------------------------------------------------------------------------

    def values(self) -> list[M]:
        """Return all objects as models, read in one request."""
        listed = list_of(self._calls.ask("GET", path_of(*self._path), query={"details": 1}))
        return [self._model(str(each["name"]), each) for each in listed]

    def all(self) -> list[M]:
        """Return all objects as models, as ``values`` does."""
        return self.values()

    def items(self) -> list[tuple[str, M]]:
        """Return the names with the models."""
        return [(each.name, each) for each in self.values()]

    def of(self, name: str) -> M:
        """Return a model without checking that the object exists; it is read when needed."""
        return self._model(name, {}, is_partial=True)

    # --- writing ----------------------------------------------------------------------------------

    def delete(
        self,
        name: str | M,
        nowait: bool = False,
        *,
        force: bool = False,
        if_match: str | None = None,
    ) -> None:
        """Delete one object, by name or model; see the model's ``delete``."""
        self.of(name_of(name)).delete(nowait, force=force, if_match=if_match)

    def __delitem__(self, name: str) -> None:
        self.delete(name)

    def write(
        self,
        name: str | None,
        parameters: Mapping[str, Any],
        *,
        nowait: bool = False,
        must_be_new: bool = False,
        if_match: str | None = None,
        strict: bool = False,
    ) -> Written:
        """Create or change an object with parameters of the HTTP API; None resets one.

        Unlike ``add``, it sends the parameters as they are, so they may come from a user's text.

        Args:
            name: With None, the branch names the new object.
            if_match: The ``etag`` that the object must still have; with ``*`` it only must exist.
            strict: Load the application of a new app first, and refuse a broker that cannot work.
        """
        if not name and self._path:
            path = path_of(*self._path, *([ASYNC] if nowait else []))
            headers = {"Idempotency-Key": new_idempotency_key()}
            reply = self._calls.ask(
                "POST", path, members=parameters, headers=headers, is_idempotent=True
            )
            return Written(Info(object_of(reply)), existed=False)
        path = written_path(*self._path, name or "", nowait=nowait)
        headers = conditions(if_match, must_be_new=must_be_new) | (STRICT if strict else {})
        reply = self._calls.ask("PUT", path, members=parameters, headers=headers)
        return Written(Info(object_of(reply)), existed=reply.status == _NOTHING_NEW)

    def remove(
        self, name: str, *, nowait: bool = False, force: bool = False, if_match: str | None = None
    ) -> OkInfo:
        """Delete an object as ``delete`` does, and return the answer of the branch.

        The answer has the ``tasks`` that a worker still finishes, the ``ended_policies`` of a
        queue, or a ``note`` on what an app has left at its broker.
        """
        path = written_path(*self._path, name, nowait=nowait)
        query = {"force": force or None}
        return self._calls.read(OkInfo, "DELETE", path, query=query, headers=conditions(if_match))

    def _put(
        self,
        name: str | None,
        members: Mapping[str, Any],
        *,
        nowait: bool,
        must_be_new: bool,
        if_match: str | None,
        headers: Mapping[str, str] | None = None,
        timeout_s: float | None = None,
        is_idempotent: bool | None = None,
    ) -> M:
        """Create or change an object and return it. The model is partial if the answer is 202."""
        segments = [*self._path, *([ASYNC] if nowait else []), *([name] if name else [])]
        reply = self._calls.ask(
            "PUT",
            path_of(*segments),
            members={key: value for key, value in members.items() if value is not None},
            headers={**conditions(if_match, must_be_new=must_be_new), **(headers or {})},
            timeout_s=timeout_s,
            is_idempotent=is_idempotent,
        )
        representation = object_of(reply)
        return self._model(
            str(representation.get("name", name)),
            representation,
            etag=reply.headers.get("etag"),
            is_partial=reply.status == 202,  # noqa: PLR2004 - Accepted
        )

    def __repr__(self) -> str:
        return f"<{self.kind}s of {path_of(*self._path)}>"
