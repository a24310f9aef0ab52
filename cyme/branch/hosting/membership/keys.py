"""Opens a branch's keyring, and keeps its sockets and files in step with it."""

from __future__ import annotations

import logging
import random
import time
from collections.abc import Callable
from pathlib import Path

from cyme.base.greenlets.gather import for_all
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.base.greenlets.threads import in_thread
from cyme.branch.directory import AUTHORITY_FILE, KEYRING_FILE, SECRET_FILE
from cyme.branch.settings import Settings, shared_dir
from cyme.errors import AddressUnavailable, StartupError
from cyme.hosting.cluster.keyring import Keyring
from cyme.hosting.cluster.secret import ensure_secret, read_secret
from cyme.hosting.cluster.sockets.links import ZmqLinks
from cyme.hosting.rotation.rules import SecretOffer
from cyme.store.files import replace_file

logger = logging.getLogger(__name__)

#: The key of an offer is tried at its proposer and at this many others, for this many seconds.
TRIED_MAX = 7
KEY_TRIAL_S = 1.5
#: The trials follow each other at once for this long after a change, and then with this pause.
EAGER_S = 30.0
TRIAL_PAUSE_S = 3.0
#: The first trial waits this long, because a branch without the offer would log it as a stranger.
SPREADING_S = 0.3


def open_keyring(settings: Settings, directory: Path, *, owner: int | None = None) -> Keyring:
    """Return the keyring. For a cluster on one machine, create the secret if necessary."""
    if settings.cluster_secret is None:
        file = shared_dir(settings) / f"{settings.cluster}.secret"
        secret = ensure_secret(file)
        own_file = file
    else:
        file = settings.cluster_secret.absolute()
        own_file = directory.resolve() / SECRET_FILE
        secret = read_secret(file, owner=owner)
        file = own_file if file.parent.resolve() / file.name == own_file else file
    keyring = Keyring(directory / KEYRING_FILE, settings.cluster, secret, file, own_file)
    keyring.load()
    return keyring


class KeyFollower:
    """Follows a branch that has switched to an offer, and applies each switch of this branch.

    ``directory`` gets the authority's certificate; it is None for a branch without TLS.
    """

    def __init__(
        self,
        keyring: Keyring,
        links: ZmqLinks,
        directory: Path | None,
        on_halt: Callable[[StartupError], None],
    ) -> None:
        self._keyring = keyring
        self._links = links
        self._directory = directory
        self._on_halt = on_halt
        self._applied = keyring.secret
        self._changed_at = time.monotonic()
        # Separate tasks, so that a switch does not wait for the end of a trial.
        self._applying = PeriodicTask(self._apply, period_s=None, what="using the new secret")
        self._trying = PeriodicTask(
            self._try, period_s=self._pause_s, what="trying a new secret", gather_s=SPREADING_S
        )

    def start(self) -> None:
        self._keyring.listen(self._changed)
        self._keyring.update_secret_file()
        self._publish()
        self._apply()
        self._applying.start()
        self._trying.start()

    def stop(self, timeout_s: float) -> None:
        self._trying.stop(timeout_s)
        self._applying.stop(timeout_s)

    def _changed(self) -> None:
        self._changed_at = time.monotonic()
        self._links.expect_other_keys(EAGER_S)
        self._applying.wake()
        self._trying.wake()

    def _pause_s(self) -> float | None:
        if not self._keyring.offers:
            return None
        return 0.01 if time.monotonic() < self._changed_at + EAGER_S else TRIAL_PAUSE_S

    def _try(self) -> None:
        for_all(self._keyring.offers, self._try_offer, timeout_s=EAGER_S)

    def _try_offer(self, offer: SecretOffer) -> None:
        self._links.expect_other_keys(EAGER_S)
        others = offer.endpoints[1:]
        tried = (*offer.endpoints[:1], *random.sample(others, min(len(others), TRIED_MAX)))
        if self._links.finds_secret(offer.secret.encode(), tried, KEY_TRIAL_S):
            self._keyring.follow(offer)

    def _apply(self) -> None:
        if self._applied == self._keyring.secret:
            return
        self._applied = self._keyring.secret
        self._publish()
        try:
            self._links.change_secret(self._applied)
        except AddressUnavailable as exc:
            self._on_halt(exc)
        else:
            logger.info("the branch uses the new secret of its cluster")

    def _publish(self) -> None:
        if self._directory is None:
            return
        path = self._directory / AUTHORITY_FILE
        certificate = self._keyring.authority.certificate
        try:
            in_thread(lambda: replace_file(path, certificate))
        except OSError as exc:  # an earlier start has usually written the same
            logger.warning("%s cannot be written: %s", path, exc.strerror)
