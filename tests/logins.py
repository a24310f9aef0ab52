"""Users of a broker whose password a test changes."""

from contextlib import contextmanager
from urllib.parse import urlsplit
from uuid import uuid4

import redis

from tests import servers
from tests.waiting import eventually


class User:
    """A user of the broker at ``url``, whose own URL is in the file ``vault``."""

    def __init__(self, url, vault):
        self.name, self.vault = f"cyme-test-{uuid4().hex[:8]}", vault
        self._url, self._parts = url, urlsplit(url)

    def rotate(self, password, *, disconnects=True):
        """Store a new password, and make the broker accept only that one."""
        address = self._parts.netloc.rpartition("@")[2]
        written = self.vault.with_name("next-vault")
        written.write_text(
            self._parts._replace(netloc=f"{self.name}:{password}@{address}").geturl()
        )
        written.replace(self.vault)
        self.set_password(password, disconnects=disconnects)


class RedisUser(User):
    def create(self):
        self.set_password(uuid4().hex, disconnects=False)

    def set_password(self, password, *, disconnects=True):
        rules = ("on", "resetpass", f">{password}", "~*", "&*", "+@all")
        with redis.Redis.from_url(self._url) as client:
            client.execute_command("ACL", "SETUSER", self.name, *rules)
            if disconnects:
                client.client_kill_filter(user=self.name)

    def delete(self):
        with redis.Redis.from_url(self._url) as client:
            client.acl_deluser(self.name)


class RabbitMQUser(User):
    def create(self):
        if not servers.rabbitmqctl("add_user", self.name, uuid4().hex):
            servers.unavailable("rabbitmq", "rabbitmqctl cannot add a user")
        host = self._parts.path[1:]
        assert servers.rabbitmqctl("set_permissions", "-p", host, self.name, ".*", ".*", ".*")

    def set_password(self, password, *, disconnects=True):
        assert servers.rabbitmqctl("change_password", self.name, password)
        if disconnects:
            # The command sometimes fails while connections come and go.
            eventually(lambda: servers.rabbitmqctl("close_all_user_connections", self.name, "test"))

    def delete(self):
        servers.rabbitmqctl("delete_user", self.name)


@contextmanager
def user_of(url, vault):
    """Yield a new user with the password ``first-secret``."""
    user = (RedisUser if url.startswith("redis") else RabbitMQUser)(url, vault)
    try:
        user.create()
        user.rotate("first-secret", disconnects=False)
        yield user
    finally:
        user.delete()
