"""A producer and a consumer that send one request at a time, and check each response."""

import sys
from collections import Counter
from collections.abc import Iterable

from . import wire
from .batches import Batches
from .cluster import Cluster, has_response

MAX_FETCHES = 20


class Producer:
    def __init__(
        self, cluster: Cluster, topic_id: bytes, batches: Batches, is_idempotent: bool
    ) -> None:
        self.cluster, self.topic_id, self.batches = cluster, topic_id, batches
        self.end_offsets: Counter[int] = Counter()
        self.id = None
        if is_idempotent:
            (self.id,) = cluster.run_until("the producer has an id", self.request_id)

    def request_id(self) -> tuple[int] | None:
        _, error, producer_id = self.cluster.call(0, wire.PRODUCER_ID_REQUEST).take("ihq")
        return None if error else (producer_id,)

    def produce(self, leader: int, partitions: Iterable[int]) -> None:
        """Appends a batch to each partition, with acks=all."""
        now_ms, connection = self.cluster.wall_clock_ms(), self.cluster.connections[leader]
        offsets = {index: self.end_offsets[index] for index in partitions}
        batches = {index: self.batches.encode(now_ms, self.id, it) for index, it in offsets.items()}
        self.cluster.send(connection, wire.produce_request(self.topic_id, batches))
        if wire.decode_produce(self.cluster.receive(connection)) != offsets:
            sys.exit("failed: a batch has an unexpected offset")
        self.end_offsets.update(dict.fromkeys(offsets, self.batches.count))


class FetchSession:
    """A consumer's session with one leader. It always has a fetch pending."""

    def __init__(self, cluster: Cluster, topic_id: bytes, leader: int, partitions: range) -> None:
        self.cluster, self.topic_id, self.connection = cluster, topic_id, cluster.connect(leader)
        self.epoch, self.offsets = 0, dict.fromkeys(partitions, 0)
        cluster.send(self.connection, wire.fetch_request(topic_id, 0, 0, self.offsets))

    def read_to(self, end_offsets: Counter[int]) -> None:
        for _ in range(MAX_FETCHES):
            is_behind = any(it < end_offsets[index] for index, it in self.offsets.items())
            if not is_behind and not has_response(self.connection):
                return
            session, changed = wire.decode_fetch(self.cluster.receive(self.connection))
            self.epoch += 1
            self.offsets |= changed
            request = wire.fetch_request(self.topic_id, session, self.epoch, changed)
            self.cluster.send(self.connection, request)
        sys.exit("failed: the consumer does not reach the end of its partitions")
