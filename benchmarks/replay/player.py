"""A program that publishes a recording in the names of many workers, again and again.

Each worker plays it at about its real pace, with new ids and times. The arguments are the file, the
tasks a second and the seconds. It prints how often it has played the recording, and in what time.
"""

from __future__ import annotations

import heapq
import os
import sys
import time
from base64 import b64encode
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from uuid import uuid4

import msgspec
from celery.events.event import get_exchange
from kombu import Connection

from benchmarks.replay.recording import LENGTH_S, Message, count

#: The player sends what is due this often, in seconds.
TICK_S = 0.005

#: When a message is due, its routing key and its body.
Due = tuple[float, str, bytes]


def as_worker(
    messages: list[Message], number: int, began: float, round_s: float, rounds: int
) -> Iterator[Due]:
    times = [event["timestamp"] for each in messages for event in each.events]
    first = min(times)
    pace = round_s / (max(times) - min(times))
    clock = 0
    for turn in range(rounds):
        ids: dict[str, str] = defaultdict(lambda: str(uuid4()))
        for message in messages:
            events = [dict(each) for each in message.events]
            for event in events:
                event["clock"] = clock = clock + 1
                event["hostname"] += f"-{number}"
                at = began + turn * round_s + (event["timestamp"] - first) * pace
                event["timestamp"] = at
                for field in ("uuid", "root_id"):
                    if field in event:
                        event[field] = ids[event[field]]
            body = events if isinstance(message.body, list) else events[0]
            yield at, message.routing_key, msgspec.json.encode(body)


def publish(connection: Any, due: list[Due]) -> None:
    """Publish as kombu's producer does, which is too slow for a whole fleet."""
    channel = connection.default_channel
    if connection.transport.driver_type != "redis":
        for _, key, body in due:
            message = channel.prepare_message(body, 0, "application/json", "utf-8", {}, {})
            channel.basic_publish(message, "celeryev", key)
        return
    with channel.client.pipeline(transaction=False) as pipeline:
        for at, key, body in due:
            text = b64encode(body).decode()
            envelope = channel.prepare_message(text, 0, "application/json", "utf-8")
            envelope["properties"].update(
                body_encoding="base64",
                delivery_tag=str(at),
                delivery_info={"exchange": "celeryev", "routing_key": key},
            )
            topic = f"{channel.keyprefix_fanout}celeryev/{key}"
            pipeline.publish(topic, msgspec.json.encode(envelope))
        pipeline.execute()


def play(messages: list[Message], rate: float, length_s: float) -> tuple[int, float]:
    tasks = count(messages, "task-received")
    workers = max(1, round(rate * LENGTH_S / tasks))
    round_s = tasks * workers / rate
    rounds = max(1, round(length_s / round_s))
    with Connection(os.environ["CELERY_BROKER_URL"]) as connection:
        get_exchange(connection)(connection.default_channel).declare()
        began = time.time()
        # Real workers do not send their batches at the same moment.
        fleet = (
            as_worker(messages, number, began + 0.1 * number / workers, round_s, rounds)
            for number in range(workers)
        )
        due: list[Due] = []
        for each in heapq.merge(*fleet):
            if due and each[0] > due[0][0] + TICK_S:
                time.sleep(max(0.0, due[-1][0] - time.time()))
                publish(connection, due)
                due = []
            due.append(each)
        publish(connection, due)
    return workers * rounds, time.time() - began


if __name__ == "__main__":
    recorded = msgspec.json.decode(Path(sys.argv[1]).read_bytes(), type=list[Message])
    sys.stdout.write("{} {}\n".format(*play(recorded, *map(float, sys.argv[2:]))))
