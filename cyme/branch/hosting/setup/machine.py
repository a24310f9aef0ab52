"""The branch of this machine: its place, its settings file and its API."""

from __future__ import annotations

import os
import shutil
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, suppress
from pathlib import Path

from msgspec import Struct

from cyme.base.text.urls import CLUSTER_SERVER_NAME, authority_of
from cyme.branch.cluster_memory import ClusterMemory
from cyme.branch.directory import AUTHORITY_FILE, ID_FILE, SECRET_FILE, SETTINGS_FILE
from cyme.branch.hosting.membership.keys import open_keyring
from cyme.branch.hosting.membership.own_address import with_current_address
from cyme.branch.hosting.setup import systemd_service
from cyme.branch.hosting.setup.interfaces import Runner
from cyme.branch.hosting.setup.process import BRANCH_STATE_POLL_S, DetachedProcess, running_branch
from cyme.branch.registry import SET_UP_DIR, running
from cyme.branch.settings import (
    Address,
    Flags,
    Loaded,
    Settings,
    load,
    shared_dir,
    worker_environment,
)
from cyme.branch.settings.kinds import CLUSTER_PORT
from cyme.client.addresses import address_of
from cyme.client.calls import Calls
from cyme.client.connections import Connections
from cyme.client.fleet.toml import value_text
from cyme.errors import SettingsError, StartupError, StorageUnavailable
from cyme.hosting.cluster.keyring import Keyring
from cyme.store.files import replace_file

API_PORT = 8443

_LOOPBACK_OF = {"0.0.0.0": "127.0.0.1", "::": "::1"}  # noqa: S104 - compared with, not bound
#: The runner decides these.
_NOT_WRITTEN = ("detach", "workdir")
#: It must differ from the heading of Cyme 0.4, by which ``own_address`` knows that version's files.
_HEADING = "# Restart the branch after a change. cyme-branch --help lists all settings.\n"


class Machine(Struct, frozen=True):
    """This machine's branch, which may not be set up yet.

    Attributes:
        given: The settings that the user gave to the command.
    """

    runner: Runner
    given: Loaded

    @classmethod
    def find(
        cls, flags: Flags, file: str | None, *, may_install: bool, as_root: bool = False
    ) -> Machine:
        """Return the machine for a command line. ``may_install`` allows a service."""
        environ = worker_environment()
        given = load(flags, environ, file=file, here=Path())
        service = systemd_service.SystemdService(as_root=as_root)
        directory = _directory(given, service.directory if systemd_service.is_available() else None)
        if may_install and systemd_service.is_available() and directory == service.directory:
            environ = {**systemd_service.variables(), **environ}
            return cls(service, load(flags, environ, file=file, here=Path()))
        machine = cls(DetachedProcess(directory, shared_dir(given.settings)), given)
        if not machine.is_set_up:
            return machine
        # The branch's own settings may name another state directory than the command does.
        return cls(DetachedProcess(directory, shared_dir(machine.settings())), given)

    @property
    def settings_file(self) -> Path:
        return self.runner.directory / SETTINGS_FILE

    @property
    def is_set_up(self) -> bool:
        return os.path.isfile(self.settings_file)  # noqa: PTH113 - it raises in no closed directory

    @property
    def has_data(self) -> bool:
        """Whether a branch has run on the directory."""
        return os.path.isfile(self.runner.directory / ID_FILE)  # noqa: PTH113 - as above

    @property
    def is_running(self) -> bool:
        return running_branch(self.runner) is not None

    def settings(self) -> Settings:
        """Return the settings of a machine that is set up."""
        loaded = load({}, {}, file=str(self.settings_file), here=Path())
        return with_current_address(loaded).settings

    def keyring(self) -> Keyring:
        return open_keyring(self.settings(), self.runner.directory, owner=self._owner())

    def secret(self) -> bytes:
        return self.keyring().secret

    def _owner(self) -> int:
        return self.runner.directory.stat().st_uid

    def named_host(self) -> str | None:
        """Return the machine's address if a setting names it."""
        settings = self.given.settings
        sources = self.given.sources
        bound = settings.bind.host if "bind" in sources else None
        return settings.advertise or (None if bound in _LOOPBACK_OF else bound)

    def planned(self, host: str, inherited: Mapping[str, object]) -> dict[str, object]:
        """Return the content of the settings file. The user's settings take precedence."""
        everywhere = "::" if ":" in host else "0.0.0.0"  # noqa: S104 - other machines must reach it
        return {
            "address": authority_of(everywhere, API_PORT),
            "auto-tls": True,
            "bind": authority_of(everywhere, CLUSTER_PORT),
            "advertise" if self.named_host() else "usual-address": host,
            "cluster-secret": str(self.runner.directory / SECRET_FILE),
            **inherited,
            **{key: value for key, value in self.given.written.items() if key not in _NOT_WRITTEN},
            "instance-dir": str(self.runner.directory),
            "state-dir": str(self.runner.state_dir),
        }

    @contextmanager
    def setting_up(
        self,
        planned: Mapping[str, object],
        secret: bytes | None,
        branches: Mapping[str, str] | None = None,
        fill: Callable[[], None] = lambda: None,
    ) -> Iterator[None]:
        """Write the secret and the settings; remove all that is new if the block fails.

        ``secret`` is None if the settings name the user's own file. The new branch remembers
        ``branches``, ids by endpoint. Unlike those of ``--join``, it forgets one that is deleted.
        ``fill`` writes further files before the settings.
        """
        directory = self.runner.directory
        new = [each for each in (directory, *directory.parents) if not os.path.lexists(each)]
        before = set() if new else set(directory.glob("*"))
        had_data = self.has_data
        try:
            self.runner.prepare()
            fill()
            if secret is not None:
                _write(directory / SECRET_FILE, secret)
            if branches:
                ClusterMemory(directory).keep_branches(branches)
            lines = (f"{key} = {value_text(value)}\n" for key, value in planned.items())
            _write(self.settings_file, (_HEADING + "".join(lines)).encode())
            yield
        except BaseException:
            with suppress(StartupError):
                self.runner.remove()
            # A branch that existed may have added files that its data needs.
            own = {self.settings_file, directory / SECRET_FILE}
            _remove((own if had_data else set(directory.glob("*"))) - before, new)
            raise

    @contextmanager
    def own_api(self) -> Iterator[Calls]:
        """Yield the API of the running branch, as its first administrator."""
        branch = running_branch(self.runner)
        address = self.settings().address
        if branch is None or branch.token is None:
            what = "does not run" if branch is None else f"has no file {branch.token_file}"
            raise StartupError(f"The branch {what}.")
        local = Address(_LOOPBACK_OF.get(address.host, address.host), address.port)
        with self.api_at([f"https://{local}"], branch.token) as calls:
            yield calls

    @contextmanager
    def api_at(self, urls: Sequence[str], token: str) -> Iterator[Calls]:
        """Yield the API of the first of some branches of the cluster that answers."""
        connections = Connections(
            [address_of(url) for url in urls],
            dict.fromkeys(urls, token),
            ca=self.runner.directory / AUTHORITY_FILE,
            server_name=CLUSTER_SERVER_NAME,
        )
        with closing(connections):
            yield Calls(connections)


def settings_of(planned: Mapping[str, object]) -> Settings:
    """Return the addresses and switches of a planned branch, if other machines can use them."""
    planned = {"advertise": planned.get("usual-address"), **planned}
    keys = ("address", "bind", "advertise")
    settings = load({key: str(planned[key]) for key in keys}, {}, file=os.devnull, here=Path())
    address = settings.settings.address
    bind = settings.settings.bind
    if planned.get("without-http") or not (address.port and bind.port):
        raise SettingsError(
            "Other machines need the API and fixed ports. Leave out --without-http and the port 0."
        )
    for key, each in (("address", address), ("bind", bind)):
        if each.host in _LOOPBACK_OF.values() and each.host != planned["advertise"]:
            raise SettingsError(
                f"Other machines cannot reach the {key} {each}. Give --{key} 0.0.0.0:{each.port}."
            )
    return settings.settings


def wait_for(condition: Callable[[], bool], timeout_s: float) -> bool:
    deadline = time.monotonic() + timeout_s
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(BRANCH_STATE_POLL_S)
    return True


def _directory(given: Loaded, of_service: Path | None) -> Path:
    """Return the directory that the user named, or that of a branch that exists, or a new one."""
    named = given.settings.instance_dir.absolute()
    if "instance-dir" in given.sources:
        return named
    if of_service is not None:
        return of_service
    state = shared_dir(given.settings)
    usual = state / SET_UP_DIR
    # The branches of ``cyme dev`` and ``cyme watch`` are in clusters of their own.
    ours = (each for each in running(state) if each.cluster == given.settings.cluster)
    candidates = (usual, named, *(Path(each.directory) for each in ours))
    return next((each for each in candidates if os.path.isfile(each / ID_FILE)), usual)  # noqa: PTH113


def _write(path: Path, content: bytes) -> None:
    try:
        replace_file(path, content)
    except OSError as exc:
        raise StorageUnavailable(f"{path} cannot be written: {exc.strerror}.") from exc


def _remove(paths: Iterable[Path], empty_directories: Iterable[Path]) -> None:
    for path in paths:
        with suppress(OSError):
            if path.is_dir():
                shutil.rmtree(path)
            else:
                path.unlink()
    for directory in empty_directories:
        with suppress(OSError):  # another program may have used it meanwhile
            directory.rmdir()
