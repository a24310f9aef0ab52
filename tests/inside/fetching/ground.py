"""What the tests of the reliable fetch share."""

from cyme.worker_protocol.sessions.store import SessionStore

#: Kombu's own timers wait for Redis in the consumer's loop, as they do in a plain worker.
WITHOUT_KOMBU_TIMERS = """
from kombu.transport.redis import QoS
QoS.restore_visible = lambda *_, **__: None
app.conf.worker_enable_remote_control = False
"""

BLOCKING = """
@app.task(name="block")
def block():
    note("start", "block")
    while not Path("open-None").exists():  # no other greenlet runs meanwhile
        os.system("sleep 0.1")
"""


def store_of(shop):
    channel = shop.celery.connection_for_read().default_channel
    return SessionStore(channel, channel.pool)


def sessions_of(shop):
    return store_of(shop).sessions("@")


def is_settled(client):
    return not client.exists("unacked", "unacked_index") and not client.keys("unacked.cyme.*-[0-9]")
