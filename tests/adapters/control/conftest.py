"""Workers that answer remote control on the brokers in memory."""

import base64
import json

import pytest

from tests.adapters.rabbitmq import Stored


class Workers:
    """The workers of a broker.

    Attributes:
        answers: What each node answers to each command. It is silent about any other.
        questions: The commands that have reached the workers.
        reply_suffix: What they add to the name of the list for replies on Redis.
        write: Returns the body of a reply, which has ``content_type`` and the further ``headers``.
    """

    def __init__(self):
        self.answers = {}
        self.questions = []
        self.content_type = "application/json"
        self.headers = {}
        self.reply_suffix = ""
        self.write = lambda reply: json.dumps(reply).encode()

    def replies_to(self, body):
        """Yield the queue, the headers and the body of each reply."""
        question = json.loads(body)
        self.questions.append(question)
        for node, answers in self.answers.items():
            is_meant = node in (question["destination"] or [node])
            if is_meant and question["reply_to"] and question["method"] in answers:
                headers = {"ticket": question["ticket"], **self.headers}
                reply = self.write({node: answers[question["method"]]})
                yield question["reply_to"]["routing_key"], headers, reply


@pytest.fixture
def workers(rabbitmq, redis):
    workers = Workers()

    def on_rabbitmq(message):
        for queue, headers, body in workers.replies_to(message.body):
            properties = {"content_type": workers.content_type, "application_headers": headers}
            rabbitmq.route(Stored(body, properties, key=queue))

    def on_redis(_topic, text):
        for queue, headers, body in workers.replies_to(base64.b64decode(json.loads(text)["body"])):
            reply = {
                "body": body.decode(),
                "content-type": workers.content_type,
                "headers": headers,
                "properties": {"delivery_tag": "1"},
            }
            redis.keys.setdefault(queue + workers.reply_suffix, []).insert(0, json.dumps(reply))
        return len(workers.answers)

    rabbitmq.on_publish["celery.pidbox"] = on_rabbitmq
    redis.replies["PUBLISH"] = on_redis
    return workers
