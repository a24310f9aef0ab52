"""The secret that a branch uses, the offers of a rotation, and the chain of its authorities.

All of them are in one file, so a switch is one atomic write. The file exists once a rotation has
reached the branch. It takes precedence over a secret file whose secret it has replaced: that file
may be read-only, or a tool may put it back. Any other secret there is the user's own choice, and
wins.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from hashlib import sha256
from itertools import pairwise
from pathlib import Path

import msgspec
from gevent.lock import RLock
from msgspec import Struct

from cyme.base.greenlets.threads import in_thread
from cyme.errors import Conflict, SettingsError, StorageUnavailable
from cyme.hosting.cluster.authority import Authority, is_successor
from cyme.hosting.rotation.rules import SecretOffer, Succession, with_offer
from cyme.models.records import BranchId
from cyme.store.files import replace_file
from cyme.values import replace, repr_without

logger = logging.getLogger(__name__)

#: A client may be this many authorities behind. Each adds 500 bytes to a handshake.
CHAIN_MAX = 48
RETIRED_MAX = 1000


class _Stored(Struct, frozen=True, kw_only=True):
    secret: bytes
    retired: tuple[str, ...] = ()  # the digests of the secrets before it
    chain: tuple[Succession, ...] = ()
    offers: tuple[SecretOffer, ...] = ()

    __repr__ = repr_without("secret")


class Keyring:
    """Implements ``cyme.hosting.rotation.interfaces.Secrets``.

    Args:
        configured: The secret in ``secret_file``.
        own_file: The file that gets each new secret. It is not ``secret_file`` if that is the
            user's, which may be shared with a machine that must not get the new secret.
    """

    def __init__(
        self, path: Path, cluster: str, configured: bytes, secret_file: Path, own_file: Path
    ) -> None:
        self._path = path
        self._cluster = cluster
        self._configured = configured
        self._secret_file = secret_file
        self._own_file = own_file
        self._stored = _Stored(secret=configured)
        self._authority: tuple[bytes, Authority] | None = None
        self._writing = RLock()
        self._listeners: list[Callable[[], None]] = []

    def load(self) -> None:
        """Read the file; raise ``SettingsError`` if it is damaged."""
        try:
            stored = msgspec.json.decode(self._path.read_bytes(), type=_Stored)
        except FileNotFoundError:
            return
        except (OSError, UnicodeError, msgspec.DecodeError) as exc:
            why = exc.strerror if isinstance(exc, OSError) else "it is damaged"
            raise SettingsError(
                f"{self._path} cannot be read: {why}. Copy it from another branch, or remove it."
            ) from None
        if self._configured == stored.secret or _digest(self._configured) in stored.retired:
            self._stored = stored

    def listen(self, listener: Callable[[], None]) -> None:
        """Register a callback for every change."""
        self._listeners.append(listener)

    @property
    def secret(self) -> bytes:
        return self._stored.secret

    @property
    def authority(self) -> Authority:
        if self._authority is None or self._authority[0] != self.secret:
            self._authority = self.secret, Authority(self.secret, self._cluster)
        return self._authority[1]

    @property
    def fingerprint(self) -> str:
        return self.authority.fingerprint

    @property
    def offers(self) -> tuple[SecretOffer, ...]:
        return self._stored.offers

    @property
    def chain(self) -> tuple[Succession, ...]:
        return self._stored.chain

    @property
    def lacks_chain(self) -> bool:
        return is_successor(self.secret) and not self.chain

    @property
    def stale_file(self) -> str:
        with self._writing:  # a switch may be about to update the file
            return "" if self._configured == self.secret else str(self._secret_file)

    def offer_of(self, fingerprint: str) -> SecretOffer | None:
        """Return the offer whose authority has a fingerprint."""
        return next((it for it in self.offers if self._of(it).fingerprint == fingerprint), None)

    def propose(self, proposer: BranchId, endpoints: Sequence[str]) -> SecretOffer:
        with self._writing:
            secret = self.authority.next_secret()
            unfinished = (self._of(each) for each in self.offers if each.proposer != proposer)
            line = (self.authority, *unfinished, Authority(secret, self._cluster))
            added = (Succession(old.certificate, old.endorse(new)) for old, new in pairwise(line))
            offer = SecretOffer(
                number=1 + max((each.number for each in self.offers), default=0),
                proposer=proposer,
                replaces=self.fingerprint,
                secret=secret.decode(),
                chain=(*self.chain, *added)[-CHAIN_MAX:],
                endpoints=tuple(endpoints),
            )
            self.store(offer)
            return offer

    def store(self, offer: SecretOffer) -> None:
        with self._writing:
            if offer.replaces != self.fingerprint:
                raise Conflict("The cluster's secret has changed meanwhile.")
            self._write(replace(self._stored, offers=with_offer(self.offers, offer)))

    def decide(self, offer: SecretOffer) -> bool:
        with self._writing:
            is_last = self.offers[-1:] == (offer,)
            if is_last:
                self.switch(offer.secret.encode(), offer.chain)
            return is_last

    def follow(self, offer: SecretOffer) -> None:
        """Switch to an offer that another branch uses, even on a full disk."""
        with self._writing:
            if offer not in self.offers:
                return
            try:
                self.switch(offer.secret.encode(), offer.chain)
            except StorageUnavailable as exc:  # the file has the offer, so a restart follows again
                logger.warning("%s", exc.detail)
                self._use(self._switched(offer.secret.encode(), offer.chain))

    def switch(self, secret: bytes, chain: tuple[Succession, ...] = ()) -> None:
        """Replace the secret, and forget the offers."""
        with self._writing:
            self._write(self._switched(secret, chain))
            self.update_secret_file()

    def update_secret_file(self) -> None:
        """Copy the secret in use into the branch's own file, for those who read only that."""
        if self._configured == self.secret:
            return
        try:
            in_thread(lambda: replace_file(self._own_file, self.secret))
        except OSError as exc:
            logger.warning("%s cannot be written: %s", self._own_file, exc.strerror)
        else:
            if self._own_file == self._secret_file:
                self._configured = self.secret

    def learn_chain(self, chain: tuple[Succession, ...]) -> None:
        with self._writing:
            if self.lacks_chain:
                self._write(replace(self._stored, chain=chain))

    def _of(self, offer: SecretOffer) -> Authority:
        return Authority(offer.secret.encode(), self._cluster)

    def _switched(self, secret: bytes, chain: tuple[Succession, ...]) -> _Stored:
        retired = (_digest(self._configured), _digest(self.secret), *self._stored.retired)
        return _Stored(
            secret=secret, retired=tuple(dict.fromkeys(retired))[:RETIRED_MAX], chain=chain
        )

    def _write(self, stored: _Stored) -> None:
        if stored == self._stored:
            return
        try:
            in_thread(lambda: replace_file(self._path, msgspec.json.encode(stored)))
        except OSError as exc:
            raise StorageUnavailable(f"{self._path} cannot be written: {exc.strerror}.") from exc
        self._use(stored)

    def _use(self, stored: _Stored) -> None:
        self._stored = stored
        for listener in self._listeners:
            listener()


def _digest(secret: bytes) -> str:
    return sha256(secret).hexdigest()
