"""Users of a broker whose password a test changes."""

from contextlib import contextmanager, suppress
from urllib.parse import unquote, urlsplit
from uuid import uuid4

import pymysql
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


class MySQLUser(User):
    """The database is a broker through SQLAlchemy."""

    def __init__(self, url, vault):
        super().__init__(url.replace("mysql:", "sqla+mysql+pymysql:", 1), vault)
        # An anonymous account of localhost would take precedence over one for any host.
        self._accounts = [f"'{self.name}'@'{host}'" for host in ("%", "localhost")]

    def _execute(self, statement):
        parts = self._parts
        login = {"user": unquote(parts.username), "password": unquote(parts.password or "")}
        connection = pymysql.connect(host=parts.hostname, port=parts.port or 3306, **login)
        with connection, connection.cursor() as cursor:
            cursor.execute(statement)
            return cursor.fetchall()

    def create(self):
        for account in self._accounts:
            self._execute(f"CREATE USER {account} IDENTIFIED BY '{uuid4().hex}'")
            self._execute(f"GRANT ALL ON `{self._parts.path[1:]}`.* TO {account}")

    def set_password(self, password, *, disconnects=True):
        for account in self._accounts:
            self._execute(f"ALTER USER {account} IDENTIFIED BY '{password}'")
        own = f"SELECT id FROM information_schema.processlist WHERE user = '{self.name}'"
        for (connection,) in self._execute(own) if disconnects else ():
            with suppress(pymysql.OperationalError):  # it has ended meanwhile
                self._execute(f"KILL {connection}")

    def delete(self):
        self.set_password(uuid4().hex)
        self._execute(f"DROP USER {', '.join(self._accounts)}")


@contextmanager
def user_of(url, vault):
    """Yield a new user with the password ``first-secret``."""
    user = {"redis": RedisUser, "mysql": MySQLUser}.get(urlsplit(url).scheme, RabbitMQUser)(
        url, vault
    )
    try:
        user.create()
        user.rotate("first-secret", disconnects=False)
        yield user
    finally:
        user.delete()
