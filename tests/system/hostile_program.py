"""A member of a cluster that keeps to no rule: it has the secret, joins, and then attacks.

Run as ``python -m tests.system.hostile_program SECRET_FILE CLUSTER SECONDS ATTACKS ENDPOINT...``;
``ATTACKS`` are names of ``Attacks`` separated by commas, each of which has its turn again and
again until the time is over. The endpoints are those of the ROUTER sockets of its victims.
"""

import random
import secrets
import sys
import time
from pathlib import Path

import msgpack
import zmq

from cyme.hosting.cluster.codec import wire
from cyme.hosting.cluster.protocol.messages import (
    Answer,
    Buckets,
    Call,
    Digest,
    Gossip,
    GossipItem,
    Heartbeat,
    Hello,
    Items,
    PingRequest,
    Sender,
)
from cyme.hosting.cluster.sockets.curve import Keys
from cyme.models.branches import BranchState
from cyme.models.member import Profile, Statement
from cyme.models.records import App, AppName, BranchId, Instance, InstanceName, Stamp, WorkerSpec
from cyme.models.records.sync_items import StatusUpdate
from cyme.models.status import InstanceState
from cyme.values import replace

NAME = BranchId("intruder")
BOOT = 7
TURN_S = 0.25
JOINING_S = 1.5
KINDS = b"brhwpoqmdusica"
VICTIMS = ("branch1", "branch2")
GIANT_BYTES = 200 * 1024 * 1024


class Intruder:
    """The sockets of the hostile member, and what it can say."""

    def __init__(self, secret, cluster, victims):
        self.tag = wire.cluster_tag(cluster)
        self.random = random.Random(7)
        self._keys = Keys.derived(secret, cluster)
        self._context = zmq.Context()
        self._published, heartbeats_at = self._server(zmq.PUB)
        self._router, calls_at = self._server(zmq.ROUTER)
        self._dealers = [self._dealer(victim) for victim in victims]
        self._number = 0
        self.profile = Profile(
            calls_at=calls_at, heartbeats_at=heartbeats_at, nonce=secrets.token_hex(8)
        )

    def join(self):
        """Come into the cluster as any branch does."""
        self.say(self.hello(NAME))
        ends = time.monotonic() + JOINING_S
        while time.monotonic() < ends:
            self.beat()
            time.sleep(0.1)
        self.take_answers()

    def hello(self, name):
        return Hello(sender=Sender(BranchId(name), BOOT, 0), profile=self.profile, checked=True)

    def beat(self, head=None):
        head = self._number if head is None else head
        self.publish(Heartbeat(sender=self.sender, head=head, digest=0, lag_ms=0))

    def gossip_item(self, *items):
        """Publish items as gossip that nobody has seen."""
        self._number += 1
        first = self._number * 1000
        gossip_items = (
            GossipItem(NAME, BOOT, first + place, item) for place, item in enumerate(items)
        )
        self.publish(
            Gossip(sender=self.sender, number=self._number, gossip_items=tuple(gossip_items))
        )

    @property
    def sender(self):
        return Sender(NAME, BOOT, 0)

    def say(self, message):
        self.send(wire.pack(message, cluster=self.tag))

    def send(self, frames):
        for dealer in self._dealers:
            try:
                dealer.send_multipart(frames, zmq.NOBLOCK)
            except zmq.Again:
                time.sleep(0.002)

    def publish(self, message):
        self.publish_frames(wire.pack(message, cluster=self.tag))

    def publish_frames(self, frames):
        self._published.send_multipart(frames)

    def take_answers(self):
        for socket in (*self._dealers, self._router):
            while socket.poll(0):
                socket.recv_multipart()

    def _server(self, kind):
        socket = self._context.socket(kind)
        socket.linger = 0
        self._keys.secure(socket)
        socket.curve_server = True
        port = socket.bind_to_random_port("tcp://127.0.0.1")
        return socket, f"tcp://127.0.0.1:{port}"

    def _dealer(self, endpoint):
        socket = self._context.socket(zmq.DEALER)
        socket.linger = 0
        self._keys.secure_client(socket)
        socket.connect(endpoint)
        return socket


class Attacks:
    """The actions, by name; each is one blow of many."""

    def __init__(self, intruder):
        self._it = intruder
        self._random = intruder.random
        self._count = 0

    # --- bytes ----------------------------------------------------------------------------------

    def noise(self):
        for send in (self._it.send, self._it.publish_frames):
            send([self._bytes(200) for _ in range(self._random.randint(1, 10))])

    def noise_in_the_name_of_the_cluster(self):
        self._takeovers(self._bytes(100))

    def nested_deeply(self):
        self._takeovers(b"\x91" * 500_000)

    def huge_claims(self):
        self._takeovers(b"\x99\xdd\xff\xff\xff\xff")
        self._takeovers(b"\xdc\x27\x10" + (b"\x99" + b"\x80" * 9) * 10_000)

    def as_many_elements_as_may_be(self):
        data = msgpack.packb([[[0] * 9_999]] * 9)
        self._takeovers(data)

    def many_parts(self):
        self._it.send([b"x"] * 200_000)

    def one_giant_frame(self):
        self._it.send([bytes(GIANT_BYTES)])
        time.sleep(TURN_S)

    # --- what others are told -------------------------------------------------------------------

    def news_of_nothing(self):
        reason = "x" * self._random.choice((500, 2_000, 8_000))
        self._it.gossip_item(*(self._news(reason) for _ in range(25)))

    def items_of_nothing(self):
        items = tuple(self._news("x" * 500) for _ in range(100))
        self._it.say(Items(sender=self._it.sender, items=items))

    def replayed_records(self):
        self._it.gossip_item(*([_app("old", 1000)] * 100))

    def ends_of_all_numbers(self):
        end = 2**53 - 1
        instance = InstanceName("w1")
        for epoch in (2**63, end, 10**6):
            self._it.gossip_item(_instance(instance, epoch=epoch))
        self._it.gossip_item(
            _instance(instance, generation=end),
            replace(_app("foo", 1000), version=end),
            _app("ahead", 2**47),
            StatusUpdate(
                instance=instance,
                branch=NAME,
                epoch=end,
                boot=end,
                seq=end,
                state=InstanceState.UNKNOWN,
                reason="",
            ),
        )
        self._it.beat(head=end)

    def accusations(self):
        for victim in VICTIMS:
            for boot, incarnation in ((1, 0), (1, 5), (1, 2**53 - 1), (2**53 - 1, 0)):
                self._it.gossip_item(
                    self._word(victim, BranchState.FAILED, boot=boot, incarnation=incarnation)
                )
        time.sleep(0.05)

    def a_branch_that_comes_and_goes(self):
        self._count += 1
        for turn, state in enumerate((BranchState.ALIVE, BranchState.LEAVING)):
            self._it.gossip_item(self._word("flapper", state, incarnation=2 * self._count + turn))

    # --- questions ------------------------------------------------------------------------------

    def pings_of_anybody(self):
        profile = replace(self._it.profile, calls_at=f"tcp://127.0.0.1:{self._port()}")
        word = replace(self._word("anybody", BranchState.ALIVE), profile=profile)
        self._it.say(PingRequest(sender=self._it.sender, number=1, about=word))

    def comparisons(self):
        sender = self._it.sender
        self._it.say(Digest(sender=sender, digest=self._random.getrandbits(64)))
        self._it.say(Buckets(sender=sender, digests=(0,) * 64))

    def calls(self):
        for method, arguments, budget_s in (
            ("no_such_call", b"x" * 1000, 5.0),
            ("vitals_here", b"x" * 700_000, 5.0),
            ("vitals_here", b"\x80", 1e9),
            ("delete_instance_here", b"\x80", 5.0),
            ("move_instance_here", b"\x80", -5.0),
        ):
            self._it.say(self._call(method, arguments, budget_s))
        time.sleep(0.005)

    def answers_to_nothing(self):
        sender = Sender(BranchId(VICTIMS[0]), 1, 0)
        id_ = secrets.token_hex(16)
        self._it.say(Answer(sender=sender, id=id_, ok=True, value=b"x" * 10_000))

    def publishers_of_any_name(self):
        sender = Sender(BranchId(f"any{self._random.randrange(10_000)}"), 1, 0)
        number = self._random.randrange(10**6)
        self._it.say(Gossip(sender=sender, number=number, gossip_items=()))

    def greetings_of_the_invented(self):
        self._count += 1
        self._it.say(self._it.hello(f"invented{self._count % 10_000}"))

    # --- parts of these -------------------------------------------------------------------------

    def _takeovers(self, data):
        kind = bytes([self._random.choice(KINDS)])
        self._it.send([wire.MAGIC + self._it.tag + kind, data])

    def _bytes(self, most):
        return self._random.randbytes(self._random.randint(0, most))

    def _port(self):
        return self._random.randint(20_000, 30_000)

    def _news(self, reason):
        return StatusUpdate(
            instance=InstanceName(f"n{secrets.token_hex(8)}"),
            branch=NAME,
            epoch=1,
            boot=1,
            seq=1,
            state=InstanceState.RUNNING,
            reason=reason,
        )

    def _word(self, branch, state, *, boot=1, incarnation=0):
        return Statement(
            branch=BranchId(branch),
            boot=boot,
            incarnation=incarnation,
            state=state,
            by=NAME,
            profile=self._it.profile,
        )

    def _call(self, method, arguments, budget_s):
        return Call(
            sender=self._it.sender,
            id=secrets.token_hex(16),
            method=method,
            arguments=arguments,
            budget_s=budget_s,
            hops=self._random.choice((0, 2, 200)),
            target=BranchId(self._random.choice(VICTIMS)),
            target_boot=0,
        )


def _app(name, time_ms):
    return App(name=AppName(name), spec=WorkerSpec(), stamp=Stamp(time_ms, 0, NAME))


def _instance(name, *, epoch=1, generation=1):
    return Instance(
        name=name,
        app=AppName("foo"),
        home=NAME,
        owner=NAME,
        epoch=epoch,
        generation=generation,
        spec=WorkerSpec(),
    )


def main():
    secret_file, cluster, seconds, names, *victims = sys.argv[1:]
    intruder = Intruder(Path(secret_file).read_bytes().strip(), cluster, victims)
    intruder.join()
    attacks = Attacks(intruder)
    ends = time.monotonic() + float(seconds)
    turn = 0
    chosen = names.split(",")
    while time.monotonic() < ends:
        strike = getattr(attacks, chosen[turn % len(chosen)])
        turn_ends = time.monotonic() + TURN_S
        while time.monotonic() < turn_ends:
            strike()
        turn += 1
        intruder.beat()
        intruder.take_answers()


if __name__ == "__main__":
    main()
