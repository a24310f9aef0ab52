"""Reads, writes and destroys the rules at a real broker."""

import time

from kombu import Connection

from cyme.brokers.queues.stored_rules import open_rules
from cyme.models.records import Broker
from cyme.worker_protocol.stored_rules.documents import (
    CANCELLED_DOCUMENT,
    limits_document,
    merged_ids,
    merged_limits,
    merged_pauses,
    packed,
    pauses_document,
    unpacked,
)


def open_store(url):
    return open_rules("test", Broker(url), 120)


def stored_limits(url, app="watched"):
    with open_store(url) as store:
        return merged_limits(unpacked(store.read(limits_document(app))))


def stored_ids(url):
    with open_store(url) as store:
        return merged_ids(unpacked(store.read(CANCELLED_DOCUMENT)))


def store_limit(url, app, task, **numbers):
    with open_store(url) as store:
        entry = {"at": time.time_ns() // 10**6, **numbers}
        store.replace(limits_document(app), (), packed({task: entry}))


def stored_pauses(url, app):
    with open_store(url) as store:
        return merged_pauses(unpacked(store.read(pauses_document(app))))


def store_pause(url, app, queue, *, is_paused):
    with open_store(url) as store:
        entry = {"at": time.time_ns() // 10**6, "revision": 0, "is_paused": is_paused}
        store.replace(pauses_document(app), (), packed({queue: entry}))


def lose_rules(url, app="watched"):
    with Connection(url) as connection:
        channel = connection.default_channel
        delete = channel.queue_delete if url.startswith("amqp") else channel.client.delete
        delete(limits_document(app))
        delete(pauses_document(app))
        delete(CANCELLED_DOCUMENT)
