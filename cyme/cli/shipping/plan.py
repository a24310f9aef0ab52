"""Shows the plan of a deploy on one screen: each choice, and where it is from."""

from __future__ import annotations

import shlex
import shutil
import textwrap
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from math import inf
from pathlib import Path
from typing import TYPE_CHECKING

from cyme.base.text.masking import masked_text, secrets_of
from cyme.base.text.words import first_few
from cyme.cli.project.options import DeployOptions, shell_word
from cyme.cli.project.reading import STATE_THE_WORKERS
from cyme.cli.project.workers import ALL_QUEUES
from cyme.cli.shipping.draft import OF_APP, Draft, NewWorker
from cyme.cli.shipping.periodic import CLEANUP
from cyme.cli.shipping.production import Difference, unlisted
from cyme.client.replies.releases import BundleInfo, DeployPlanInfo, SettingInfo

if TYPE_CHECKING:
    from cyme.cli.session import CommandSession

NAMES_SHOWN_MAX = 8

_LABEL_CHARS = 16
_COLUMNS_MIN = 60
_UNKNOWN = "unknown until the application has loaded"
_ONE_PROCESS = "'celery worker' would start a process for each core; max_concurrency=N allows more"
_PERIODIC_ORIGINS = {"application": "beat_schedule", "django": "django-celery-beat"}
_WORKER_SETTINGS = {"pool": "worker_pool", "max_concurrency": "worker_concurrency"}


@dataclass(frozen=True, slots=True)
class Plan:
    """``bundle`` and ``loaded`` are a branch's replies.

    What the project's Dockerfile adds to the usual packages is either ``taken`` or ``lacking``.
    """

    app: str
    options: DeployOptions
    draft: Draft
    bundle: BundleInfo
    loaded: DeployPlanInfo
    taken: Difference | None = None
    lacking: Difference | None = None

    def show(self, session: CommandSession) -> None:
        rows = {
            "mind": self._doubts(),
            "application": self._application(),
            "broker": self._broker(),
            "python": self._python(),
            "dependencies": self._dependencies(),
            "variables": self._variables(),
            "before": self._before(),
            "workers": self._workers(),
            "periodic": self._periodic(),
            "not used": self._unused(),
        }
        width = max(_COLUMNS_MIN, shutil.get_terminal_size((200, 0)).columns) - _LABEL_CHARS
        wrapper = textwrap.TextWrapper(
            width, subsequent_indent="  ", break_long_words=False, break_on_hyphens=False
        )
        secrets = secrets_of(self.draft.changes.get("env") or {})
        session.info(f"The plan for {self.app}:")
        for label, texts in rows.items():
            lines = (line for each in texts for line in wrapper.wrap(masked_text(each, secrets)))
            for number, line in enumerate(lines):
                session.info(f"  {'' if number else label}".ljust(_LABEL_CHARS) + line)
        for warning in self.loaded.warnings:
            session.warn(warning)

    @property
    def start_timeout_s(self) -> float:
        """The time for a worker's first answer.

        The branch has timed one load, but all first workers start at once and may share its cores.
        """
        if given_s := self.options.rollout.get("start_timeout"):
            return float(given_s)
        workers_per_core = len(self.draft.workers) / (self.loaded.cores or 1)
        return (self.loaded.start_timeout or inf) * max(1.0, workers_per_core)

    @property
    def is_broker_moved(self) -> bool:
        """Whether the workers miss the application's broker, although nobody has named another."""
        broker = self.setting("broker_url")
        return bool(broker and broker.doubt and broker.origin == "application")

    @property
    def idle_queues(self) -> list[str]:
        """The queues of the application that none of the first workers consumes from."""
        consumed = {name for each in self.draft.workers for name in self._queues(each)}
        named = dict.fromkeys([*self.loaded.queues, *self.draft.reading.queues])
        return [each for each in named if each not in consumed]

    def setting(self, name: str) -> SettingInfo:
        return next((it for it in self.loaded.settings if it.name == name), SettingInfo({}))

    def _origin(self, setting: SettingInfo, parameter: str, default: str) -> str:
        explicit = f"from {self.draft.origins.get(parameter, OF_APP)}"
        others = {"application": "from the application", "default": default}
        return others.get(setting.origin, explicit)

    def _doubts(self) -> Iterator[str]:
        reading = self.draft.reading
        if not self.draft.workers:
            return
        yield from reading.doubts_of_workers()
        is_named = reading.application.is_command or self.options.workers_from is not None
        if not (reading.workers.each or reading.unread or is_named):
            yield f"Cyme finds no worker command, so it chooses a worker. {STATE_THE_WORKERS}"

    def _application(self) -> Iterator[str]:
        yield self.draft.reading.described(self.draft.origins["application"])

    def _broker(self) -> Iterator[str]:
        if not (broker := self.setting("broker_url")):
            yield _UNKNOWN
            return
        origin = self._origin(broker, "broker", "the cluster's default")
        yield f"{broker.value} ({origin}){f'. {broker.doubt}' if self.is_broker_moved else ''}"
        if self.loaded.is_embedded:
            yield "embedded, for trials: all workers stay on one machine"

    def _python(self) -> Iterator[str]:
        if self.bundle.file:
            origin = self.bundle.python_origin
            yield f"{self.bundle.python}{f' (from {origin})' if origin else ''}"
        else:
            python = self.draft.changes.get("python", "its own interpreter")
            yield f"{python} (from {self.draft.origins.get('python', OF_APP)})"

    def _dependencies(self) -> Iterator[str]:
        yield from dependencies(self.bundle)
        if taken := self.taken:
            yield f"{taken.flags} is from {taken.origin}; any such option of yours replaces that"
        elif lacking := self.lacking:
            verb = "installs" if lacking.is_clear else "may install"
            yield f"{lacking.origin} {verb} other packages; {lacking.flags} takes them"
        for file, names in unlisted(self.draft.reading, self.bundle).items():
            yield (
                f"{file} also installs {_few(names)}; add those that tasks need "
                "to the project's dependencies"
            )

    def _variables(self) -> Iterator[str]:
        if env := self.draft.changes.get("env"):
            files = ", ".join(self.options.env_files)
            yield _few(sorted(env)) + (f" (with those of {files})" if files else "")

    def _before(self) -> Iterator[str]:
        if self.options.before:
            yield f"{self.options.before} (from {self.options.origin('before')})"

    def _workers(self) -> Iterator[str]:
        if not self.draft.workers:
            yield "those that the app has"
        for each in self.draft.workers:
            unnamed = "all" if each.queues else "unknown"
            stated = [f"queues={_few(self._queues(each)).replace(', ', ',') or unnamed}"]
            for name, value in each.parameters.items():
                is_env = name == "env"
                stated += [f"env.{it}" for it in value] if is_env else [_pair(name, value)]
            origin = each.origin or "all that the project names"
            yield ", ".join([f"{each.name}: {' '.join(stated)} ({origin})", *self._inherited(each)])
            if not each.origin and self.setting("worker_concurrency").origin == "default":
                yield _ONE_PROCESS
            elif (
                each.parameters.get("pool") == "solo" and self.draft.reading.workers.may_be_for_dev
            ):
                yield "if that pool is meant for a developer's computer, pool=prefork replaces it"

    def _inherited(self, worker: NewWorker) -> Iterator[str]:
        for parameter, name in _WORKER_SETTINGS.items():
            if parameter not in worker.parameters and (setting := self.setting(name)):
                origin = self._origin(setting, parameter, "default")
                yield f"{name.removeprefix('worker_')} {setting.value} ({origin})"

    def _queues(self, worker: NewWorker) -> list[str]:
        names = worker.queues or self.loaded.consumed
        declared = self.loaded.queues if ALL_QUEUES in names else ()
        return [each for each in dict.fromkeys([*declared, *names]) if each != ALL_QUEUES]

    def _periodic(self) -> Iterator[str]:
        tasks = self.loaded.periodic_tasks
        origin = self.loaded.periodic_origin
        if self.loaded.needs_beat:
            yield "only the application's own beat can send them, so keep that running"
        elif tasks is None:
            yield "unknown for now"
        elif names := [each for each in tasks if each != CLEANUP]:
            yield f"{_few(names)} (from {_PERIODIC_ORIGINS.get(origin, origin)})"
            if self.options.take_over:
                yield f"Cyme sends them (from {self.options.origin('take_over')})"
            elif self.draft.workers:
                yield "not sent; --take-over sends them in place of Celery's beat"
        else:
            yield "none"

    def _unused(self) -> Iterator[str]:
        options = self.options
        stated = self.draft.reading.workers
        for names, noun, flag in (
            (self.bundle.unused_files, "file", "--requirements"),
            (self.bundle.unused_extras, "extra", "--extra"),
            (self.bundle.unused_groups, "group", "--group"),
        ):
            if names:
                yield f"{_the(noun, names)}; {flag} chooses one"
        if files := self._unused_env_files():
            yield f"{_the('file', files)}; --env-file sets the app's variables"
        if not self.draft.workers:
            return
        if stated.release not in (None, options.before):
            command = shell_word(stated.release or "")
            yield f"the line release of the Procfile; --before {command} runs it"
        if stated.beat and self.loaded.needs_beat:
            yield f"the beat of {stated.beat}"
        elif stated.beat and not options.take_over:
            yield f"the beat of {stated.beat}; --take-over replaces it"
        if idle := self.idle_queues:
            yield (
                f"{_the('queue', idle)}, which no worker of {stated.origin} consumes from; "
                "--workers-from '' starts one worker for all queues"
            )
        yield from self.draft.unused

    def _unused_env_files(self) -> list[str]:
        reading = self.draft.reading
        used = {Path(it).resolve() for it in self.options.env_files}
        return [reading.tree.name_of(it) for it in reading.env_files if it.resolve() not in used]


def dependencies(bundle: BundleInfo) -> Iterator[str]:
    """Yield what each machine installs and runs for a bundle."""
    if bundle.file:
        groups = (("extra", bundle.extras), ("group", bundle.groups))
        chosen = [_the(noun, names) for noun, names in groups if names]
        text = bundle.file + (f" with {' and '.join(chosen)}" if chosen else "")
        yield text + (f" ({bundle.file_reason})" if bundle.file_reason else "")
    else:
        yield "the packages of the app's own interpreter; an empty 'python=' lets Cyme install them"
    if bundle.build:
        yield f"then each machine runs {shell_word(bundle.build)}"


def _pair(name: str, value: object) -> str:
    return f"{name}={shlex.quote(str(value))}"


def _few(names: Sequence[str]) -> str:
    return first_few(names, NAMES_SHOWN_MAX)


def _the(noun: str, names: Sequence[str]) -> str:
    return f"the {noun}{'s' if len(names) > 1 else ''} {_few(names)}"
