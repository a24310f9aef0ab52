"""Arguments for Cyme's queues on RabbitMQ, which win over the policies of a host.

No argument wins over a policy's ``max-length`` or ``message-ttl``, because the lower value counts.
"""

from __future__ import annotations

from typing import Final

#: The default type of a virtual host may be quorum, whose counts are not exact.
CLASSIC: Final = {"x-queue-type": "classic"}

#: For a queue whose messages are meant to expire. They become dead letters for a queue that does
#: not exist, so RabbitMQ drops them. A full queue refuses a message, so that its sender knows.
EXPIRING: Final = {
    **CLASSIC,
    "x-dead-letter-exchange": "",
    "x-dead-letter-routing-key": "cyme.nowhere",
    "x-overflow": "reject-publish",
}
