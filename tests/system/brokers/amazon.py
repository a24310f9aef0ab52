"""The rules of Amazon's reference for SQS that moto does not apply, in its protocol of JSON."""

import re
import time
from dataclasses import dataclass

OF_FIFO = {"ContentBasedDeduplication", "DeduplicationScope", "FifoThroughputLimit"}
BATCH_MAX = 10
HIDDEN_S_MAX = 12 * 3600
PURGE_S = 60


def error(code, status=400):
    return status, {"__type": f"com.amazonaws.sqs#{code}", "message": code}


@dataclass
class Delivery:
    receipt: str
    received_at: float
    until: float


class Amazon:
    """``moto(action, body)`` returns the status and the body of moto's answer."""

    def __init__(self, moto):
        self._moto = moto
        self._ids = {}  # of the messages, by every receipt handle that they have had
        self._latest = {}  # delivery, by id
        self._purged_at = {}
        self.refused = []  # the code of each refusal

    def answer(self, action, body):
        own = getattr(self, f"_{re.sub('(?<=.)(?=[A-Z])', '_', action).lower()}", None)
        return own(body) if own else self._moto(action, body)

    def _refuse(self, code, status=400):
        self.refused.append(code)
        return error(code, status)

    def _create_queue(self, body):
        name, attributes = body["QueueName"], body.get("Attributes", {})
        if len(name) > 80 or not re.fullmatch(r"[\w-]+(\.fifo)?", name, re.ASCII):
            return self._refuse("InvalidParameterValue")
        if not name.endswith(".fifo"):
            if not OF_FIFO.isdisjoint(attributes):
                return self._refuse("InvalidAttributeName")
            if attributes.get("FifoQueue") or ".fifo" in attributes.get("RedrivePolicy", ""):
                return self._refuse("InvalidParameterValue")
        return self._moto("CreateQueue", body)

    def _purge_queue(self, body):
        if time.monotonic() < self._purged_at.get(body["QueueUrl"], -PURGE_S) + PURGE_S:
            return self._refuse("PurgeQueueInProgress", 403)
        self._purged_at[body["QueueUrl"]] = time.monotonic()
        return self._moto("PurgeQueue", body)

    def _receive_message(self, body):
        status, answer = self._moto("ReceiveMessage", body)
        if answer.get("Messages"):
            now = time.monotonic()
            asked = {"QueueUrl": body["QueueUrl"], "AttributeNames": ["VisibilityTimeout"]}
            attributes = self._moto("GetQueueAttributes", asked)[1]["Attributes"]
            until = now + int(attributes["VisibilityTimeout"])
            for each in answer["Messages"]:
                self._ids[each["ReceiptHandle"]] = each["MessageId"]
                self._latest[each["MessageId"]] = Delivery(each["ReceiptHandle"], now, until)
        return status, answer

    def _delete_message(self, body):
        """With an earlier handle, the request succeeds and the message may stay."""
        latest = self._latest.get(self._ids.get(body["ReceiptHandle"]))
        if latest and latest.receipt != body["ReceiptHandle"]:
            return 200, {}
        return self._moto("DeleteMessage", body)

    def _change_message_visibility(self, body):
        now, seconds = time.monotonic(), body["VisibilityTimeout"]
        latest = self._latest.get(self._ids.get(body["ReceiptHandle"]))
        if latest:
            if latest.receipt != body["ReceiptHandle"] or latest.until <= now:
                return self._refuse("MessageNotInflight")
            if now + seconds > latest.received_at + HIDDEN_S_MAX:
                return self._refuse("InvalidParameterValue")
            latest.until = now + seconds
        return self._moto("ChangeMessageVisibility", body)

    def _change_message_visibility_batch(self, body):
        entries = {each["Id"]: each for each in body["Entries"]}
        if not entries:
            return self._refuse("EmptyBatchRequest")
        if len(body["Entries"]) > BATCH_MAX:
            return self._refuse("TooManyEntriesInBatchRequest")
        if len(entries) < len(body["Entries"]):
            return self._refuse("BatchEntryIdsNotDistinct")
        answer = {"Successful": [], "Failed": []}
        for key, entry in entries.items():
            status, one = self._change_message_visibility({"QueueUrl": body["QueueUrl"], **entry})
            if status == 200:
                answer["Successful"].append({"Id": key})
            else:
                code = one["__type"].rpartition("#")[2]
                answer["Failed"].append({"Id": key, "SenderFault": True, "Code": code})
        return 200, answer
