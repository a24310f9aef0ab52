"""The last code that loaded, for each app and each instance.

An app or instance is *behind* from the moment that its parameters name other code until that code
has loaded. Meanwhile its last good code stays in use: its queues, its broker, and the parameters
that a worker is started with.

Laws:

* code counts as good for an instance when it loaded after the instance was given it;
* an app has the code that one of its instances has loaded;
* a new instance inherits the last good code of its app only if it should run the app's code.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from msgspec import Struct

from cyme.interpreter import homes
from cyme.models.application import Application, ApplicationSource
from cyme.models.records import WorkerSpec
from cyme.values import replace

#: The name of an app, and that of an instance; the second is empty for the app itself.
User = tuple[str, str]

#: The parameters that take part in loading an application.
_CODE = (
    "celery_app",
    "worker_command",
    "python",
    "workdir",
    "env",
    "broker",
    "result_backend",
    "arguments",
    "extra_config",
    "operator_urls",
    "bundle",
)


class LastGood(Struct, frozen=True, kw_only=True):
    """The parameters with which an application loaded, and its answers."""

    spec: WorkerSpec
    application: Application

    def localized(self, branch_dir: str, app: str) -> LastGood:
        """Return the code of another branch with the home and the paths that it has on this one."""
        spec = homes.localized(self.spec, branch_dir, app)
        if spec.bundle is None:
            return replace(self, spec=spec)
        return LastGood(spec=spec, application=replace(self.application, workdir=spec.workdir))


def with_code(spec: WorkerSpec, code: WorkerSpec) -> WorkerSpec:
    """Return a spec that loads its application as another one does."""
    return replace(spec, **{name: getattr(code, name) for name in _CODE})


class LastGoodCode:
    """Tracks which code each user should run, and which code it can run.

    Attributes:
        good: The last good code of each user that has any.
        version: Grows with each change of ``good``.
    """

    def __init__(self, source_of: Callable[[WorkerSpec], ApplicationSource | None]) -> None:
        self._source_of = source_of
        self._wanted: dict[User, WorkerSpec] = {}
        self._by_source: dict[ApplicationSource | None, LastGood] | None = None
        self._named: dict[User, ApplicationSource] = {}  # only if it differs from the wanted code
        self._by_named: dict[ApplicationSource, list[User]] | None = None
        self.good: dict[User, LastGood] = {}
        self.version = 0

    def restore(self, good: Mapping[User, LastGood]) -> None:
        self.good = dict(good)
        self._by_source = None

    def want(self, user: User, spec: WorkerSpec, known: Application | None) -> None:
        """Note the spec of a user; ``known`` are earlier answers of its code on this machine."""
        code = with_code(WorkerSpec(), spec)
        source = self._source_of(code)
        if source is None:
            self.forget(user)
            return
        self._wanted[user] = code
        good = self.good.get(user)
        app = (user[0], "")
        if good is None and self._source_of(self._wanted.get(app, WorkerSpec())) == source:
            good = self.good.get(app)
        if user == app and (good is None or self._source_of(good.spec) != source):
            # An app gets the code of a deploy last, when its instances have loaded it.
            of_app = (each for (name, _), each in self.good.items() if name == user[0])
            good = next((each for each in of_app if self._source_of(each.spec) == source), good)
        if good is not None and self._source_of(good.spec) != source:
            self._by_source = None
            self._set(user, good)
        elif application := known or (good.application if good else None):
            self._set(user, LastGood(spec=code, application=application))

    def name(self, user: User, source: ApplicationSource | None) -> None:
        """Note the code that the records of a user name, if a release gives it other code."""
        if self._named.pop(user, None) != source:
            self._by_named = None
        if source is not None:
            self._named[user] = source

    def forget(self, user: User) -> None:
        self.name(user, None)
        self._wanted.pop(user, None)
        if self.good.pop(user, None) is not None:
            self._by_source = None
            self.version += 1

    def users_of(self, source: ApplicationSource) -> list[User]:
        """Return the users that should run some code."""
        return [user for user, code in self._wanted.items() if self._source_of(code) == source]

    def confirm(self, user: User, application: Application) -> None:
        """Note that the code that a user should run has loaded."""
        self._set(user, LastGood(spec=self._wanted[user], application=application))

    def adopt(self, user: User, good: LastGood) -> None:
        """Take the last good code of a user from the branch that runs it."""
        if user in self._wanted:
            self._set(user, good)

    def fallback(self, user: User) -> LastGood | None:
        """Return the last good code of a user that is behind, else None."""
        good = self.good.get(user)
        desired_spec = self._wanted.get(user)
        if (
            good is None
            or desired_spec is None
            or self._source_of(good.spec) == self._source_of(desired_spec)
        ):
            return None
        return good

    def is_like_its_app(self, user: User) -> bool:
        """Return whether a user should run the code of its app, and has that as its last good."""
        good = self.good.get(user)
        wanted = self._wanted.get(user)
        return good is not None and good.spec == wanted == self._wanted.get((user[0], ""))

    def answering_for(self, source: ApplicationSource) -> LastGood | None:
        """Return that code itself if it is good for any user, else the code that it replaces."""
        if self._by_source is None:
            self._by_source = {
                **{
                    self._source_of(self._wanted[user]): good
                    for user, good in self.good.items()
                    if user in self._wanted
                },
                **{self._source_of(good.spec): good for good in self.good.values()},
            }
        return self._by_source.get(source)

    def released_for(self, source: ApplicationSource) -> LastGood | None:
        """Return the good code that a release gives to users whose records name other code."""
        if self._by_named is None:
            self._by_named = {}
            for user, named in self._named.items():
                self._by_named.setdefault(named, []).append(user)
        users = self._by_named.get(source, ())
        return next((self.good[user] for user in users if user in self.good), None)

    def _set(self, user: User, good: LastGood) -> None:
        before = self.good.get(user)
        if before == good:
            return
        self.good[user] = good
        self.version += 1
        # One more user of code that is good already changes no answer.
        if before is not None or (self._by_source or {}).get(self._source_of(good.spec)) != good:
            self._by_source = None
