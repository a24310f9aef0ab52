"""A relay to branches whose files and answers a test sets."""

from collections import defaultdict

from cyme.models.records import Broker, BrokerOptions

SQS = Broker("sqs://127.0.0.1:1", BrokerOptions(app="shop"))
#: Only its application can log in, so it is relayed. Unlike SQS, it has limits.
RELAYED_REDIS = Broker("redis://127.0.0.1:1/0", BrokerOptions(has_credential_provider=True))


class Relay:
    """The ``Relay`` port.

    Attributes:
        answers: What the application answers to each action, or the error that it raises.
        workers: The answers of each worker, by command.
        files: The contents by name, for each branch and folder.
        failures: The error of each call to a branch, by the method and the branch.
        asked: Each action with its subject, and each call to a branch.
    """

    def __init__(self):
        self.present = {"here": True, "there": True}
        self.answers = {}
        self.workers = {}
        self.files = defaultdict(dict)
        self.failures = {}
        self.asked = []

    def ask_workers(self, _broker, nodes, commands, _wait_s):
        return {
            node: [answers.get(name) for name, _ in commands]
            for node, answers in self.workers.items()
            if nodes is None or node in nodes
        }

    def at_broker(self, _broker, action, of, *, timeout_s):
        self.asked.append((action, of))
        if isinstance(self.answers[action], Exception):
            raise self.answers[action]
        return self.answers[action]

    def branches(self, _broker):
        return self.present

    def names(self, _broker, branch, folder):
        return sorted(self._folder("names", branch, folder))

    def read(self, _broker, branch, folder, names=None):
        files = self._folder("read", branch, folder)
        return {name: data for name, data in files.items() if names is None or name in names}

    def remove(self, _broker, branch, folder, names):
        files = self._folder("remove", branch, folder)
        for name in names:
            files.pop(name, None)

    def _folder(self, method, branch, folder):
        self.asked.append((method, branch))
        if (method, branch) in self.failures:
            raise self.failures[method, branch]
        return self.files[branch, folder]
